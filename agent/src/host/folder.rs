//! An open folder whose content a servo controls. No link in it is followed: the agent is root, and a link could lead
//! to the files of the host.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, openat};

/// Each level of a walk takes a stack frame and a file descriptor.
const MOST_DEPTH: usize = 64;

pub(crate) struct Folder(File);

impl Folder {
    /// `path` itself is trusted.
    pub(crate) fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        File::open(path).map(Self)
    }

    /// A path of an entry that stays in this folder, whatever is renamed.
    pub(crate) fn entry(&self, name: impl AsRef<Path>) -> PathBuf {
        path_of(&self.0).join(name)
    }

    pub(crate) fn metadata(&self) -> io::Result<Metadata> {
        self.0.metadata()
    }

    /// Without those that are deleted meanwhile.
    pub(crate) fn entries(&self) -> io::Result<impl Iterator<Item = io::Result<(OsString, Metadata)>>> {
        let describe = |entry: fs::DirEntry| Ok((entry.file_name(), entry.metadata()?));
        let all = fs::read_dir(path_of(&self.0))?.map(move |entry| entry.and_then(describe));
        Ok(all.filter(|entry| !matches!(entry, Err(error) if error.kind() == io::ErrorKind::NotFound)))
    }

    /// An absolute `path` begins at this folder, too.
    pub(crate) fn below(&self, path: impl AsRef<Path>) -> io::Result<Self> {
        let mut names = path.as_ref().iter().filter(|name| *name != "/");
        names.try_fold(Self(self.0.try_clone()?), |folder, name| folder.open_entry(name, OFlags::DIRECTORY).map(Self))
    }

    fn open_entry(&self, name: &OsStr, flags: OFlags) -> io::Result<File> {
        if name == ".." {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        Ok(openat(&self.0, name, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?.into())
    }

    /// A handle that cannot read. Opening a device or a pipe would have effects.
    fn handle(&self, path: &Path) -> io::Result<File> {
        self.below(path.parent().unwrap_or(path))?.open_entry(path.file_name().unwrap_or_default(), OFlags::PATH)
    }

    pub(crate) fn has(&self, path: impl AsRef<Path>) -> bool {
        self.handle(path.as_ref()).is_ok()
    }

    /// Opens a regular file for reading.
    pub(crate) fn file(&self, path: &Path) -> io::Result<File> {
        let handle = self.handle(path)?;
        if !handle.metadata()?.is_file() {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        File::open(path_of(&handle))
    }

    /// Creates what is missing of `path`, for the owner of `like`.
    pub(crate) fn create_below(&self, path: &Path, like: &Metadata) -> io::Result<Self> {
        let mut folder = self.below("")?;
        for name in path.iter().filter(|name| *name != "/") {
            if folder.has(name) {
                folder = folder.below(name)?;
                continue;
            }
            fs::create_dir(folder.entry(name))?;
            folder = folder.below(name)?;
            copy_rights(like, &folder.0)?;
        }
        Ok(folder)
    }

    /// Copies a file of another folder to `to` in this one, with its owner, mode and time. It appears whole.
    pub(crate) fn copy_from(&self, other: &Self, from: &Path, to: &Path) -> io::Result<()> {
        let (mut source, parent) = (other.file(from)?, other.below(from.parent().unwrap_or(from))?);
        let folder = self.create_below(to.parent().unwrap_or(to), &parent.metadata()?)?;
        let (mut copy, found) = (tempfile::NamedTempFile::new_in(path_of(&folder.0))?, source.metadata()?);
        io::copy(&mut source, copy.as_file_mut())?;
        copy_rights(&found, copy.as_file())?;
        copy.as_file().set_modified(found.modified()?)?;
        Ok(copy.persist(folder.entry(to.file_name().unwrap_or_default())).map(drop)?)
    }

    /// Creates the folders among the first `most` entries of another one. Apps count on the empty ones, too.
    pub(crate) fn copy_folders_from(&self, other: &Self, most: usize) {
        let copy = |path: &Path| self.create_below(path, &other.below(path)?.metadata()?);
        other.files("".as_ref(), most, &|path| copy(path).is_ok());
    }

    pub(crate) fn sync_disk(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(&self.0)?)
    }

    /// The regular files among the first `most` entries, with this folder as `path`. Those of a folder come before
    /// those below it.
    pub(crate) fn files(&self, path: &Path, most: usize, enters: &dyn Fn(&Path) -> bool) -> Vec<Listed> {
        self.walk(path, most, enters).files
    }

    /// Like [`Self::files`].
    pub(crate) fn walk(&self, path: &Path, most: usize, enters: &dyn Fn(&Path) -> bool) -> Walk {
        let mut walk = Walk { files: Vec::new(), is_incomplete: false, entries_left: most };
        self.collect(path, enters, &mut walk);
        walk
    }

    fn collect(&self, path: &Path, enters: &dyn Fn(&Path) -> bool, walk: &mut Walk) {
        let listed = self.entries().map_or_else(|error| vec![Err(error)], |all| all.take(walk.entries_left).collect());
        walk.entries_left = walk.entries_left.saturating_sub(listed.len());
        walk.is_incomplete |= walk.entries_left == 0 || listed.iter().any(Result::is_err);
        let mut entries = Vec::from_iter(listed.into_iter().flatten());
        entries.sort_by(|(a, of_a), (b, of_b)| (of_a.is_dir(), a).cmp(&(of_b.is_dir(), b)));
        for (name, metadata) in entries {
            let path = path.join(&name);
            if metadata.is_file() {
                walk.files.push(Listed { path, metadata });
            } else if metadata.is_dir() && enters(&path) {
                match self.below(name) {
                    Ok(inner) if path.iter().count() < MOST_DEPTH => inner.collect(&path, enters, walk),
                    _ => walk.is_incomplete = true,
                }
            }
        }
    }
}

pub(crate) struct Walk {
    pub(crate) files: Vec<Listed>,
    /// It has reached a limit, or something that cannot be read.
    pub(crate) is_incomplete: bool,
    entries_left: usize,
}

pub(crate) struct Listed {
    pub(crate) path: PathBuf,
    pub(crate) metadata: Metadata,
}

pub(crate) fn path_of(handle: &File) -> PathBuf {
    format!("/proc/self/fd/{}", handle.as_raw_fd()).into()
}

/// Without setuid and setgid.
fn copy_rights(like: &Metadata, to: &File) -> io::Result<()> {
    fchown(to, Some(like.uid()), Some(like.gid()))?;
    to.set_permissions(fs::Permissions::from_mode(like.mode() & 0o777))
}
