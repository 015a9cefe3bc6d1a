//! The files that `pontoon upgrade` installs: programs, and Debian packages.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use pontoon_model::InstallKind;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    pub path: PathBuf,
    pub kind: InstallKind,
    /// As `uname -m` says it.
    pub architecture: &'static str,
}

/// The first bytes of a file, and its name: a package has its architecture there only.
pub fn open(path: &Path) -> anyhow::Result<Release> {
    let mut head = Vec::new();
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    file.take(20).read_to_end(&mut head).with_context(|| format!("cannot read {}", path.display()))?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let (kind, architecture) = recognize(&head, &name).with_context(|| format!("cannot use {}", path.display()))?;
    Ok(Release { path: path.to_owned(), kind, architecture })
}

fn recognize(head: &[u8], name: &str) -> anyhow::Result<(InstallKind, &'static str)> {
    match head {
        [0x7f, b'E', b'L', b'F', .., low, high] if head.len() == 20 => match u16::from_le_bytes([*low, *high]) {
            62 => Ok((InstallKind::Program, "x86_64")),
            183 => Ok((InstallKind::Program, "aarch64")),
            _ => bail!("it is a binary for another architecture; only amd64 and arm64 are supported"),
        },
        [b'!', b'<', b'a', b'r', b'c', b'h', b'>', ..] => match name.trim_end_matches(".deb").rsplit_once('_') {
            Some((_, "amd64")) => Ok((InstallKind::Package, "x86_64")),
            Some((_, "arm64")) => Ok((InstallKind::Package, "aarch64")),
            _ => bail!("the name of a package must end with _amd64.deb or _arm64.deb"),
        },
        [0x1f, 0x8b, ..] => bail!("it is an archive: unpack it, and pass its bin/pontoon"),
        _ => bail!("it is neither a Debian package nor a Linux binary"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_and_packages_are_recognized() {
        let program = |machine: u8| {
            let mut head = b"\x7fELF\x02\x01\x01".to_vec();
            head.resize(18, 0);
            head.extend([machine, 0]);
            head
        };
        let package = b"!<arch>\ndebian-binary".as_slice();
        let recognized = |head: &[u8], name: &str| recognize(head, name).map_err(|error| error.to_string());
        assert_eq!(recognized(&program(62), "pontoon"), Ok((InstallKind::Program, "x86_64")));
        assert_eq!(recognized(&program(183), "pontoon"), Ok((InstallKind::Program, "aarch64")));
        assert_eq!(recognized(package, "pontoon_0.2.0-1_arm64.deb"), Ok((InstallKind::Package, "aarch64")));
        for (head, name, why) in [
            (&program(40)[..], "pontoon", "another architecture"),
            (&program(62)[..12], "pontoon", "neither"),
            (package, "download", "must end with _amd64.deb"),
            (b"\x1f\x8b\x08\x00", "pontoon-0.2.0-linux-amd64.tar.gz", "unpack it"),
            (b"", "empty", "neither"),
        ] {
            assert!(recognized(head, name).is_err_and(|error| error.contains(why)), "{name}: {why}");
        }
    }
}
