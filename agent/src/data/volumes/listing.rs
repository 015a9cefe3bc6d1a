//! Lists the snapshots and WAL that this host keeps, so that the leader finds those that are missing.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use pontoon_model::{AppName, Location};

/// See [`pontoon_proto::Transfer::ListCopies`]. The paths are relative to `root`.
pub(super) fn write_copies(root: &Path, app: &AppName, out: &mut impl Write) -> io::Result<()> {
    for name in names(&root.join(app.as_str()))? {
        if name.starts_with(Location::REPOSITORY) {
            write_files(root, &format!("{app}/{name}"), out)?;
        } else if name.starts_with(Location::SNAPSHOT) || name.starts_with(Location::WAL) {
            writeln!(out, "{app}/{name}")?;
        }
    }
    Ok(())
}

fn write_files(root: &Path, path: &str, out: &mut impl Write) -> io::Result<()> {
    if !root.join(path).is_dir() {
        return writeln!(out, "{path}");
    }
    names(&root.join(path))?.iter().try_for_each(|name| write_files(root, &format!("{path}/{name}"), out))
}

fn names(folder: &Path) -> io::Result<Vec<String>> {
    match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        found => found?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect(),
    }
}
