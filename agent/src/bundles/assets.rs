//! Takes the hashed assets out of a bundle, for the next build of its app (`images/steps/assets.sh`).

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use tar::{Archive, Builder};

use super::archive::{self, APP_FOLDER, APP_ID, ArchiveError};

const LIST: &str = ".pontoon/assets";
/// About 100,000 files.
const MOST_LIST_BYTES: u64 = 8 << 20;

fn open(bundle: &Path) -> io::Result<Archive<impl Read>> {
    Ok(Archive::new(zstd::Decoder::new(File::open(bundle)?)?))
}

fn listed(bundle: &Path) -> io::Result<HashSet<PathBuf>> {
    let list = Path::new(APP_FOLDER).join(LIST);
    for entry in open(bundle)?.entries()? {
        let entry = entry?;
        if entry.path()? == list {
            return BufReader::new(entry.take(MOST_LIST_BYTES)).lines().map(|line| line.map(PathBuf::from)).collect();
        }
    }
    Ok(HashSet::new())
}

/// Writes an archive that has them below `previous/`. Returns whether there are any.
pub(crate) fn copy(bundle: &Path, to: impl Write) -> Result<bool, ArchiveError> {
    let (wanted, mut copy) = (listed(bundle)?, Builder::new(to));
    if wanted.is_empty() {
        return Ok(false);
    }
    for entry in open(bundle)?.entries()? {
        let mut entry = entry?;
        let Some(name) = archive::inner_name(&entry.path()?, Some(APP_FOLDER))? else { continue };
        if wanted.contains(&name) && entry.header().entry_type().is_file() {
            let date = entry.header().mtime()?;
            archive::append(&mut copy, &mut entry, &Path::new("previous").join(name), None, APP_ID, date)?;
        }
    }
    copy.into_inner()?.flush()?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use tar::EntryType::{Regular, Symlink};

    use super::super::layers::tests::built;
    use super::*;

    #[test]
    fn only_listed_files_are_copied() {
        let entries = [
            ("app/assets/own.js", Regular, "a"),
            ("app/.pontoon/assets", Regular, "assets/own.js\nassets/link.js\n../etc/passwd\n"),
            ("app/assets/carried.js", Regular, "b"),
            ("app/assets/link.js", Symlink, "/etc/passwd"),
        ];
        let (bundle, mut copied) = (tempfile::NamedTempFile::new().unwrap(), Vec::new());
        zstd::stream::copy_encode(&built(1, &entries)[..], &bundle, 0).unwrap();
        assert!(copy(bundle.path(), &mut copied).unwrap());
        let mut archive = Archive::new(&copied[..]);
        let names = Vec::from_iter(archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().into_owned()));
        assert_eq!(names, [Path::new("previous/assets/own.js")]);
    }
}
