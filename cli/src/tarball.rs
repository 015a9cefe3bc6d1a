//! Packs and unpacks files as they are, for volumes and `pontoon cp`.

use std::fs;
use std::io::{self, Read, Write};
use std::path::Path;

use tar::{Archive, Builder};
use tempfile::TempDir;

use crate::output;

pub(crate) fn builder<W: Write>(to: W) -> Builder<W> {
    let mut builder = Builder::new(to);
    builder.follow_symlinks(false);
    builder
}

/// Adds a file, or a folder with all that is in it, under `name`. Says which sockets, pipes and devices it leaves out.
pub(crate) fn add(archive: &mut Builder<impl Write>, name: &Path, path: &Path) -> io::Result<()> {
    let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let kind = fs::symlink_metadata(path).map_err(named)?.file_type();
    if !kind.is_dir() && !kind.is_file() && !kind.is_symlink() {
        output::note(&format!("leaving out {}, which is a socket, a pipe or a device", path.display()));
        return Ok(());
    }
    archive.append_path_with_name(path, name).map_err(named)?;
    for child in kind.is_dir().then(|| fs::read_dir(path)).transpose().map_err(named)?.into_iter().flatten() {
        let child = child?;
        add(archive, &name.join(child.file_name()), &child.path())?;
    }
    Ok(())
}

pub(crate) fn parent(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Unpacks into a temporary folder beside `destination`. The files belong to this user, and nothing is written through a link.
pub(crate) fn unpack_beside(tar: impl Read, destination: &Path) -> io::Result<TempDir> {
    let (folder, mut archive) = (tempfile::tempdir_in(parent(destination))?, Archive::new(tar));
    archive.unpack(folder.path())?;
    // A decompressor finds at its end whether all has arrived.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    Ok(folder)
}
