//! Answers the kernel. Every change passes through it, so it may cache names, attributes and content for as long as it
//! likes. It also checks permissions and keeps locks, and opens files without asking.

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::{self, Seek, SeekFrom};
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::{Duration, SystemTime};

use fuser::{
    Errno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, InitFlags,
    KernelConfig, LockOwner, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory,
    ReplyEmpty, ReplyEntry, ReplyLseek, ReplyOpen, ReplyStatfs, ReplyWrite, ReplyXattr, Request, SecurityContext,
    SetAttr, TimeOrNow, Whence, WriteFlags, XattrFlags,
};
use pontoon_proto::mirror::{Edit, NewFile, NewKind};
use rustix::fs::{self, Timespec, Timestamps, UTIME_NOW, UTIME_OMIT};

use super::volume::Volume;
use crate::disk::{self, path_of};

const CACHED: Duration = Duration::from_secs(24 * 3600);
const MOST_WRITTEN: u32 = 1 << 20;
const SET_UID: u32 = 0o4000;
const SET_GID: u32 = 0o2000;
const GROUP_EXECUTES: u32 = 0o010;

impl Volume {
    fn attributes(&self, node: INodeNo) -> io::Result<FileAttr> {
        Ok(FileAttr { ino: node, ..FileAttr::try_from(&self.file(node.0)?.metadata()?)? })
    }

    /// What a write by an unprivileged user does. The disk below sees only root.
    fn clear_set_id(&self, node: INodeNo) -> io::Result<()> {
        let found = self.file(node.0)?.metadata()?;
        let cleared = SET_UID | if found.mode() & GROUP_EXECUTES == 0 { 0 } else { SET_GID };
        if !found.is_file() || found.mode() & cleared == 0 {
            return Ok(());
        }
        self.edit(node.0, None, Edit::Mode(found.mode() & 0o7777 & !cleared))
    }

    fn set_attributes(&self, node: INodeNo, uid: Option<u32>, changes: SetAttr, clears_set_id: bool) -> io::Result<()> {
        if clears_set_id {
            self.clear_set_id(node)?;
        }
        let has_owner = changes.uid.is_some() || changes.gid.is_some();
        let owner = has_owner.then_some(Edit::Owner { uid: changes.uid, gid: changes.gid });
        let mode = changes.mode.map(|mode| Edit::Mode(mode.bits().into()));
        let mut edits = [owner, mode, changes.size.map(Edit::Resize)].into_iter().flatten();
        edits.try_for_each(|edit| self.edit(node.0, uid, edit))?;
        if changes.atime.is_none() && changes.mtime.is_none() {
            return Ok(());
        }
        let times = Timestamps { last_access: timespec(changes.atime), last_modification: timespec(changes.mtime) };
        self.edit_with(node.0, Edit::Touch, |file| disk::set_times(file, &times))
    }

    fn list(&self, node: INodeNo, offset: u64, reply: &mut ReplyDirectory) -> io::Result<()> {
        // With a position of its own.
        let mut folder = disk::open_in(&*self.file(node.0)?, ".".as_ref())?;
        folder.seek(SeekFrom::Start(offset))?;
        let mut buffer = [MaybeUninit::uninit(); 8192];
        let mut entries = fs::RawDir::new(&folder, &mut buffer);
        while let Some(entry) = entries.next().transpose()? {
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            let kind = match entry.file_type() {
                fs::FileType::RegularFile => Some(FileType::RegularFile),
                fs::FileType::Directory => Some(FileType::Directory),
                _ => kind_of(&folder, name),
            };
            let is_full = |kind| reply.add(INodeNo(entry.ino()), entry.next_entry_cookie(), kind, name);
            if kind.is_some_and(is_full) {
                break;
            }
        }
        Ok(())
    }

    fn read_at(&self, node: INodeNo, offset: u64, size: u32) -> io::Result<Vec<u8>> {
        let (file, mut bytes, mut length) = (self.file(node.0)?, vec![0; size as usize], 0);
        // The kernel takes a short answer for the end of the file.
        while length < bytes.len()
            && let count @ 1.. = file.read_at(&mut bytes[length..], offset + length as u64)?
        {
            length += count;
        }
        bytes.truncate(length);
        Ok(bytes)
    }

    /// `read` fills a buffer of `size`, or with an empty one says how large it must be.
    fn read_extended(
        &self,
        node: INodeNo,
        size: u32,
        reply: ReplyXattr,
        read: impl FnOnce(String, &mut [u8]) -> rustix::io::Result<usize>,
    ) {
        let mut buffer = vec![0; size as usize];
        match self.file(node.0).and_then(|file| Ok(read(path_of(&file), &mut buffer)?)) {
            Ok(length) if size == 0 => reply.size(length as u32),
            Ok(length) => reply.data(&buffer[..length]),
            Err(error) => reply.error(error.into()),
        }
    }
}

/// `None` if it has just been removed.
fn kind_of(folder: &File, name: &OsStr) -> Option<FileType> {
    FileType::from_std(std::fs::symlink_metadata(Path::new(&path_of(folder)).join(name)).ok()?.file_type())
}

fn timespec(time: Option<TimeOrNow>) -> Timespec {
    const SECOND: i128 = 1_000_000_000;
    let time = match time {
        None => return Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
        Some(TimeOrNow::Now) => return Timespec { tv_sec: 0, tv_nsec: UTIME_NOW },
        Some(TimeOrNow::SpecificTime(time)) => time.duration_since(SystemTime::UNIX_EPOCH),
    };
    let nanoseconds =
        time.map_or_else(|before| -(before.duration().as_nanos() as i128), |after| after.as_nanos() as i128);
    Timespec { tv_sec: nanoseconds.div_euclid(SECOND) as _, tv_nsec: nanoseconds.rem_euclid(SECOND) as _ }
}

fn new_file(kind: NewKind, mode: Mode, umask: Mode, Owner { uid, gid, .. }: Owner) -> NewFile {
    NewFile { kind, mode: mode.bits().into(), umask: umask.bits().into(), uid, gid }
}

fn answer_entry(reply: ReplyEntry, found: io::Result<Metadata>) {
    match found.and_then(|found| FileAttr::try_from(&found)) {
        Ok(attributes) => reply.entry(&CACHED, &attributes, Generation(0)),
        Err(error) => reply.error(error.into()),
    }
}

fn answer(reply: ReplyEmpty, result: io::Result<()>) {
    match result {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error.into()),
    }
}

/// The node 0 lets the kernel remember that a name does not exist.
const MISSING: FileAttr = FileAttr {
    ino: INodeNo(0),
    size: 0,
    blocks: 0,
    atime: SystemTime::UNIX_EPOCH,
    mtime: SystemTime::UNIX_EPOCH,
    ctime: SystemTime::UNIX_EPOCH,
    crtime: SystemTime::UNIX_EPOCH,
    kind: FileType::RegularFile,
    perm: 0,
    nlink: 0,
    uid: 0,
    gid: 0,
    rdev: 0,
    blksize: 0,
    flags: 0,
};

impl Filesystem for Volume {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        let needed = InitFlags::FUSE_NO_OPEN_SUPPORT
            | InitFlags::FUSE_NO_OPENDIR_SUPPORT
            | InitFlags::FUSE_POSIX_ACL
            | InitFlags::FUSE_DONT_MASK
            | InitFlags::FUSE_CACHE_SYMLINKS
            | InitFlags::FUSE_PARALLEL_DIROPS
            // Spares each write a request for the file's capabilities.
            | InitFlags::FUSE_HANDLE_KILLPRIV_V2;
        config.add_capabilities(needed).map_err(|_| io::Error::other("it needs Linux 5.11 or later"))?;
        config.set_max_write(MOST_WRITTEN).map_err(|_| io::ErrorKind::InvalidInput)?;
        Ok(())
    }

    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        match self.look_up((parent.0, name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => reply.entry(&CACHED, &MISSING, Generation(0)),
            found => answer_entry(reply, found),
        }
    }

    fn forget(&self, _: &Request, node: INodeNo, count: u64) {
        self.nodes.lock().forget(node.0, count);
    }

    fn getattr(&self, _: &Request, node: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.attributes(node) {
            Ok(attributes) => reply.attr(&CACHED, &attributes),
            Err(error) => reply.error(error.into()),
        }
    }

    fn setattr(
        &self,
        request: &Request,
        node: INodeNo,
        changes: SetAttr,
        handle: Option<FileHandle>,
        clears_set_id: bool,
        reply: ReplyAttr,
    ) {
        match self.set_attributes(node, request.uid(), changes, clears_set_id) {
            Ok(()) => self.getattr(request, node, handle, reply),
            Err(error) => reply.error(error.into()),
        }
    }

    fn readlink(&self, _: &Request, node: INodeNo, reply: ReplyData) {
        match self.file(node.0).and_then(|link| Ok(fs::readlinkat(link, "", Vec::new())?)) {
            Ok(target) => reply.data(target.as_bytes()),
            Err(error) => reply.error(error.into()),
        }
    }

    fn mknod(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        umask: Mode,
        device: u32,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let new = new_file(NewKind::File, mode, umask, owner);
        let kind = match kind {
            FileType::RegularFile => return answer_entry(reply, self.create((parent.0, name), new)),
            FileType::NamedPipe => fs::FileType::Fifo,
            FileType::CharDevice => fs::FileType::CharacterDevice,
            FileType::BlockDevice => fs::FileType::BlockDevice,
            FileType::Socket => fs::FileType::Socket,
            FileType::Directory | FileType::Symlink => return reply.error(Errno::EINVAL),
        };
        let make = |folder: &File| {
            let mode = fs::Mode::from_raw_mode(new.mode);
            disk::as_user(new.uid, new.gid, new.umask, || Ok(fs::mknodat(folder, name, kind, mode, device.into())?))
        };
        answer_entry(reply, self.create_special((parent.0, name), make));
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        answer_entry(reply, self.create((parent.0, name), new_file(NewKind::Folder, mode, umask, owner)));
    }

    fn symlink(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let new = new_file(NewKind::Symlink(target.into()), Mode::empty(), Mode::empty(), owner);
        answer_entry(reply, self.create((parent.0, name), new));
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        _: OpenFlags,
        _: bool,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let created = Volume::create(self, (parent.0, name), new_file(NewKind::File, mode, umask, owner));
        match created.and_then(|found| FileAttr::try_from(&found)) {
            Ok(found) => reply.created(&CACHED, &found, Generation(0), FileHandle(0), FopenFlags::FOPEN_KEEP_CACHE),
            Err(error) => reply.error(error.into()),
        }
    }

    fn link(&self, _: &Request, node: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        answer_entry(reply, Volume::link(self, node.0, (parent.0, name)));
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        answer(reply, self.remove((parent.0, name), false));
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        answer(reply, self.remove((parent.0, name), true));
    }

    fn rename(
        &self,
        _: &Request,
        from: INodeNo,
        old: &OsStr,
        to: INodeNo,
        new: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let flags = fs::RenameFlags::from_bits_retain(flags.bits());
        answer(reply, Volume::rename(self, (from.0, old), (to.0, new), flags));
    }

    /// The kernel then opens files by itself.
    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        reply.error(Errno::ENOSYS);
    }

    fn opendir(&self, _: &Request, _: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        reply.error(Errno::ENOSYS);
    }

    fn read(
        &self,
        _: &Request,
        node: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.read_at(node, offset, size) {
            Ok(bytes) => reply.data(&bytes),
            Err(error) => reply.error(error.into()),
        }
    }

    fn write(
        &self,
        request: &Request,
        node: INodeNo,
        _: FileHandle,
        offset: u64,
        bytes: &[u8],
        flags: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let cleared =
            if flags.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID) { self.clear_set_id(node) } else { Ok(()) };
        let written = cleared.and_then(|()| Volume::write(self, node.0, request.uid(), offset, bytes));
        let refused_from = offset + written.as_ref().map_or(0, |count| u64::from(*count));
        self.cache.forget(node, refused_from..offset + bytes.len() as u64);
        match written {
            Ok(count) => reply.written(count),
            Err(error) => reply.error(error.into()),
        }
    }

    fn fallocate(
        &self,
        request: &Request,
        node: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        answer(reply, self.edit(node.0, request.uid(), Edit::Allocate { offset, length, mode: mode.bits() as u32 }));
    }

    fn lseek(&self, _: &Request, node: INodeNo, _: FileHandle, offset: u64, whence: Whence, reply: ReplyLseek) {
        let to = if whence == Whence::Data { fs::SeekFrom::Data(offset) } else { fs::SeekFrom::Hole(offset) };
        match self.file(node.0).and_then(|file| Ok(fs::seek(file, to)?)) {
            Ok(found) => reply.offset(found),
            Err(error) => reply.error(error.into()),
        }
    }

    fn fsync(&self, _: &Request, node: INodeNo, _: FileHandle, only_data: bool, reply: ReplyEmpty) {
        answer(reply, self.sync(node.0, only_data));
    }

    fn fsyncdir(&self, _: &Request, node: INodeNo, _: FileHandle, only_data: bool, reply: ReplyEmpty) {
        answer(reply, self.sync(node.0, only_data));
    }

    fn readdir(&self, _: &Request, node: INodeNo, _: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        match self.list(node, offset, &mut reply) {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(error.into()),
        }
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        match fs::fstatvfs(&self.nodes.lock().root) {
            Ok(disk) => {
                let [block, name, fragment] = [disk.f_bsize, disk.f_namemax, disk.f_frsize].map(|size| size as u32);
                reply.statfs(
                    disk.f_blocks,
                    disk.f_bfree,
                    disk.f_bavail,
                    disk.f_files,
                    disk.f_ffree,
                    block,
                    name,
                    fragment,
                );
            }
            Err(error) => reply.error(Errno::from_i32(error.raw_os_error())),
        }
    }

    fn setxattr(
        &self,
        _: &Request,
        node: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: XattrFlags,
        _: u32,
        clears_set_gid: bool,
        reply: ReplyEmpty,
    ) {
        let edit = Edit::SetAttribute { name: name.into(), value: OsStr::from_bytes(value).into() };
        let flags = fs::XattrFlags::from_bits_retain(flags.bits() as _);
        let setting = || {
            self.edit_with(node.0, edit, |file| Ok(fs::setxattr(path_of(file), name, value, flags)?))?;
            let mode = self.file(node.0)?.metadata()?.mode() & 0o7777;
            if clears_set_gid { self.edit(node.0, None, Edit::Mode(mode & !SET_GID)) } else { Ok(()) }
        };
        answer(reply, setting());
    }

    fn getxattr(&self, _: &Request, node: INodeNo, name: &OsStr, size: u32, reply: ReplyXattr) {
        self.read_extended(node, size, reply, |path, buffer| fs::getxattr(path, name, buffer));
    }

    fn listxattr(&self, _: &Request, node: INodeNo, size: u32, reply: ReplyXattr) {
        self.read_extended(node, size, reply, |path, buffer| fs::listxattr(path, buffer));
    }

    fn removexattr(&self, request: &Request, node: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        answer(reply, self.edit(node.0, request.uid(), Edit::RemoveAttribute(name.into())));
    }
}
