//! Reads the extended attributes of a file, without following a link.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use pontoon_proto::volumes::Raw;
use rustix::fs::{lgetxattr, llistxattr};
use rustix::io::Errno;

/// Linux allows no longer value of an extended attribute, and no longer list of names.
const MAX_ATTRIBUTE: usize = 64 * 1024;
/// Each host labels files in its own way.
const SELINUX: &[u8] = b"security.selinux";

/// Sorted by name.
pub(crate) fn extended_attributes(path: &Path) -> Result<Vec<(Raw, Raw)>, Errno> {
    if matches!(llistxattr(path, &mut [0_u8; 64][..]), Ok(0) | Err(Errno::NOTSUP)) {
        return Ok(Vec::new());
    }
    let (mut names, mut value) = (vec![0_u8; MAX_ATTRIBUTE], vec![0_u8; MAX_ATTRIBUTE]);
    let length = llistxattr(path, &mut names[..])?;
    let mut names: Vec<_> = names[..length].split(|byte| *byte == 0).collect();
    names.retain(|name| !name.is_empty() && *name != SELINUX);
    names.sort_unstable();
    let attribute = |name: &[u8]| {
        let length = lgetxattr(path, name, &mut value[..])?;
        Ok((OsStr::from_bytes(name).into(), OsStr::from_bytes(&value[..length]).into()))
    };
    names.into_iter().map(attribute).collect()
}
