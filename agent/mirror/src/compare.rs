//! Compares the copies while the app runs. Each fingerprint takes its place in the stream, so the replica reads the
//! same state, also of a file that changes all the time.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use crate::disk::{is_streamed, path_of};

/// Of a file, for one fingerprint. No change can be made while it is read.
pub const BLOCK_BYTES: u64 = 1 << 20;

/// The copy differs at this path.
#[derive(Debug, thiserror::Error)]
#[error("the replica differs from the volume at {0:?}, and gets an update")]
pub struct Difference(pub PathBuf);

/// Of its kind, mode and owner, and of its names, its target, or its size and its block at `offset`.
pub fn fingerprint(file: &File, offset: u64) -> io::Result<u32> {
    let found = file.metadata()?;
    let content = if found.is_dir() {
        // Each disk has an order of its own.
        names(file)?.try_fold(0, |sum, name| name.map(|name| sum ^ crc32c::crc32c(name.as_bytes())))?
    } else if found.is_symlink() {
        crc32c::crc32c(rustix::fs::readlinkat(file, "", Vec::new())?.as_bytes())
    } else {
        let (mut reader, mut block) = (file, found.len().to_be_bytes().to_vec());
        reader.seek(SeekFrom::Start(offset))?;
        reader.take(BLOCK_BYTES).read_to_end(&mut block)?;
        crc32c::crc32c(&block)
    };
    Ok(crc32c::crc32c([found.mode(), found.uid(), found.gid(), content].map(u32::to_be_bytes).as_flattened()))
}

/// Those that a replica has too.
pub fn names(folder: &File) -> io::Result<impl Iterator<Item = io::Result<OsString>> + use<>> {
    let name = |entry: fs::DirEntry| Ok(is_streamed(entry.file_type()?).then(|| entry.file_name()));
    Ok(fs::read_dir(path_of(folder))?.filter_map(move |entry| entry.and_then(name).transpose()))
}
