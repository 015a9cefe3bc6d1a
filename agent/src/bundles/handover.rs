//! Reads what a build script has left in [`FOLDER`] (images/README.md). The app's own code could have written it.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::Path;

use pontoon_model::ScriptReport;
use tar::Archive;

use super::archive::ArchiveError;
use super::layers::{self, Split};

pub(crate) const FOLDER: &str = "/tmp/release";
/// The name of an archive here stands for its content.
const LAYERS: &str = "/cache/layers";
/// Our scripts make three.
const MOST_LAYERS: u8 = 8;
/// Of each list in the report, which is stored with the release.
const MOST_TEXT_BYTES: u64 = 2048;

#[derive(Default)]
pub(crate) struct Handover {
    /// `None` if all of `/app` ships.
    pub(crate) files: Option<Split>,
    /// The paths of archives, by their position from below.
    pub(crate) layers: BTreeMap<u8, String>,
    pub(crate) report: ScriptReport,
}

/// `folders` and `to` are as for [`layers::split`].
pub(crate) fn read(from: impl Read, folders: &[&'static str], to: &Path) -> Result<Handover, ArchiveError> {
    let mut found = Handover::default();
    for entry in Archive::new(from).entries()? {
        let entry = entry?;
        let name = entry.path()?.file_name().unwrap_or_default().to_string_lossy().into_owned();
        match (name.as_str(), name.strip_prefix("layer-")) {
            ("app.tar", _) => {
                let split = layers::split(entry, None, "", folders, to)?;
                found.files = Some(split.ok_or_else(|| io::Error::other("its hard links cannot be stored"))?);
            }
            ("toolchains", _) => found.report.toolchains = text(entry)?.lines().map(str::to_owned).collect(),
            ("variables", _) => found.report.built_in = text(entry)?.split_whitespace().map(str::to_owned).collect(),
            (_, Some(position)) => {
                let position = position.parse().ok().filter(|position| *position <= MOST_LAYERS);
                let target = entry.link_name()?.filter(|target| target.parent() == Some(Path::new(LAYERS)));
                let (position, target) = position.zip(target).ok_or(ArchiveError::Outside(name))?;
                found.layers.insert(position, target.to_string_lossy().into_owned());
            }
            _ => {}
        }
    }
    Ok(found)
}

fn text(file: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.take(MOST_TEXT_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes.into_iter().filter(|byte| matches!(byte, b' '..=b'~' | b'\n')).map(char::from).collect())
}

#[cfg(test)]
mod tests {
    use tar::EntryType::{Regular, Symlink};

    use super::super::layers::tests::built;
    use super::*;

    #[test]
    fn only_layers_in_the_cache_and_plain_text_are_taken() {
        let folder = tempfile::tempdir().unwrap();
        let read = |entries: &[_]| read(&built(1, entries)[..], &[], folder.path());
        let found = read(&[
            ("release/layer-2", Symlink, "/cache/layers/a.tar"),
            ("release/layer-1", Symlink, "/cache/layers/b.tar"),
            ("release/toolchains", Regular, "Go\u{1b} 1.26\n"),
        ]);
        let Handover { layers, report, .. } = found.unwrap();
        assert_eq!(Vec::from_iter(layers.values()), ["/cache/layers/b.tar", "/cache/layers/a.tar"]);
        assert_eq!(report.toolchains, ["Go 1.26"]);
        assert!(read(&[("release/layer-1", Symlink, "/etc/shadow")]).is_err());
        assert!(read(&[("release/layer-99", Symlink, "/cache/layers/a.tar")]).is_err());
    }
}
