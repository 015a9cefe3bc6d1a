//! Tar archives of volumes: those that users import and export, and those that hosts send each other.
//!
//! The latter are one or two tar.zst streams, one after the other. The first has all files, each volume in a folder of its name. The second
//! has what changed while the first was written, and ends with the file `.removed`: the paths that are gone, separated by NUL.

mod read;
mod write;

pub(super) use read::{Import, unpack};
pub(super) use write::{Archive, Packer, compressor};

const REMOVED: &str = ".removed";
/// Begins the key of an extended attribute in a PAX header, as with GNU tar.
const EXTENDED: &str = "SCHILY.xattr.";
/// The same with a value in Base64, as with libarchive. The tar library cannot read a value with a line break.
const ENCODED: &str = "LIBARCHIVE.xattr.";
