//! Makes changes in a folder, in the same way for the volume and for its replica. No link is ever followed: this runs
//! as root, and the app or the other host chooses the paths.

use std::cell::Cell;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Component, Path};

use nix::sched::{CloneFlags, unshare};
use nix::unistd::{Gid, Uid, getegid, geteuid, setfsgid, setfsuid};
use pontoon_proto::mirror::{Edit, NewFile, NewKind};
use rustix::fs::{self, AtFlags, CWD, FallocateFlags, FileType, Mode, OFlags, Timestamps, XattrFlags};
use rustix::io::Errno;
use rustix::thread::{self, CapabilitiesSecureBits, CapabilitySet};

/// Sockets, pipes and devices stay on their host, as in an update.
pub fn is_streamed(kind: std::fs::FileType) -> bool {
    kind.is_file() || kind.is_dir() || kind.is_symlink()
}

/// Opens the folder at `path` below `root`, as a handle that cannot read.
pub fn folder(root: &File, path: &Path) -> io::Result<File> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    path.components().try_fold(root.try_clone()?, |parent, part| match part {
        Component::Normal(name) => Ok(fs::openat(parent, name, flags, Mode::empty())?.into()),
        _ => Err(Errno::INVAL.into()),
    })
}

/// The folder that `path` is in, and its name there.
pub fn parent<'a>(root: &File, path: &'a Path) -> io::Result<(File, &'a OsStr)> {
    let (above, name) = path.parent().zip(path.file_name()).ok_or(Errno::INVAL)?;
    Ok((folder(root, above)?, name))
}

/// Opens anything for [`edit`]. An empty path is `root`.
pub fn open(root: &File, path: &Path) -> io::Result<File> {
    if path.as_os_str().is_empty() {
        return open_in(root, ".".as_ref());
    }
    let (parent, name) = parent(root, path)?;
    open_in(&parent, name)
}

pub fn open_in(parent: &File, name: &OsStr) -> io::Result<File> {
    let access = match FileType::from_raw_mode(fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode) {
        FileType::RegularFile => OFlags::RDWR,
        FileType::Directory => OFlags::RDONLY,
        // Opening a device or a pipe would have effects.
        _ => OFlags::PATH,
    };
    Ok(fs::openat(parent, name, access | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?.into())
}

/// Leads to the file itself, also if that is a symbolic link or has no name any more.
pub fn path_of(file: &File) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}

pub fn create(parent: &File, name: &OsStr, new: &NewFile) -> io::Result<()> {
    let mode = Mode::from_raw_mode(new.mode);
    as_user(new.uid, new.gid, new.umask, || match &new.kind {
        NewKind::File => Ok(fs::mknodat(parent, name, FileType::RegularFile, mode, 0)?),
        NewKind::Folder => Ok(fs::mkdirat(parent, name, mode)?),
        NewKind::Symlink(target) => Ok(fs::symlinkat(target.path(), parent, name)?),
    })
}

/// Runs `work` so that new files have their owner from the start, and the blocks that are reserved for root stay so.
/// Permissions are not checked; the kernel has done that.
pub fn as_user<T>(uid: u32, gid: u32, umask: u32, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let own = prepare_thread()?;
    rustix::process::umask(Mode::from_raw_mode(umask));
    let become_user = |(uid, gid)| (setfsuid(uid), setfsgid(gid));
    become_user((Uid::from_raw(uid), Gid::from_raw(gid)));
    let result = work();
    become_user(own);
    result
}

/// Gives this thread an umask of its own, and lets it keep root's capabilities as another user. Returns its own ids.
fn prepare_thread() -> io::Result<(Uid, Gid)> {
    thread_local!(static OWN: Cell<Option<(Uid, Gid)>> = const { Cell::new(None) });
    if let Some(own) = OWN.get() {
        return Ok(own);
    }
    unshare(CloneFlags::CLONE_FS)?;
    if geteuid().is_root() {
        thread::set_capabilities_secure_bits(CapabilitiesSecureBits::NO_SETUID_FIXUP)?;
        let mut capabilities = thread::capabilities(None)?;
        capabilities.effective.remove(CapabilitySet::SYS_RESOURCE);
        thread::set_capabilities(None, capabilities)?;
    }
    OWN.set(Some((geteuid(), getegid())));
    prepare_thread()
}

/// `bytes` are those of a write.
pub fn edit(file: &File, edit: &Edit, bytes: &[u8]) -> io::Result<()> {
    match edit {
        Edit::Write { offset, .. } => file.write_all_at(bytes, *offset),
        Edit::Resize(size) => file.set_len(*size),
        Edit::Allocate { offset, length, mode } => {
            Ok(fs::fallocate(file, FallocateFlags::from_bits_retain(*mode), *offset, *length)?)
        }
        Edit::Owner { uid, gid } => {
            let (uid, gid) = (uid.map(fs::Uid::from_raw_unchecked), gid.map(fs::Gid::from_raw_unchecked));
            Ok(fs::chownat(file, "", uid, gid, AtFlags::EMPTY_PATH)?)
        }
        Edit::Mode(mode) => Ok(fs::chmod(path_of(file), Mode::from_raw_mode(*mode))?),
        Edit::SetAttribute { name, value } => {
            Ok(fs::setxattr(path_of(file), name.0.as_bytes(), value.0.as_bytes(), XattrFlags::empty())?)
        }
        Edit::RemoveAttribute(name) => Ok(fs::removexattr(path_of(file), name.0.as_bytes())?),
        Edit::Touch => Ok(()),
        Edit::Sync { only_data: true } => file.sync_data(),
        Edit::Sync { only_data: false } => file.sync_all(),
    }
}

pub fn set_times(file: &File, times: &Timestamps) -> io::Result<()> {
    match fs::futimens(file, times) {
        // A handle that cannot read.
        Err(Errno::BADF) => Ok(fs::utimensat(CWD, path_of(file), times, AtFlags::empty())?),
        result => Ok(result?),
    }
}
