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
pub(crate) const MOST_DEPTH: usize = 128;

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

    pub(crate) fn read(&self) -> io::Result<fs::ReadDir> {
        fs::read_dir(path_of(&self.0))
    }

    /// Of one entry, if it exists.
    pub(crate) fn describe(&self, name: &OsStr) -> Option<Metadata> {
        fs::symlink_metadata(self.entry(name)).ok()
    }

    /// In a container's layer: whether an entry began as a file of the image.
    pub(crate) fn is_copied_up(&self, name: &OsStr) -> bool {
        rustix::fs::lgetxattr(self.entry(name), "trusted.overlay.origin", &mut [0_u8; 0][..]).is_ok()
    }

    /// Without those that are deleted meanwhile.
    pub(crate) fn entries(&self) -> io::Result<impl Iterator<Item = io::Result<(OsString, Metadata)>>> {
        let describe = |entry: fs::DirEntry| Ok((entry.file_name(), entry.metadata()?));
        let all = self.read()?.map(move |entry| entry.and_then(describe));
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
        Ok(openat(&self.0, name, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)?.into())
    }

    /// A handle that cannot read. Opening a device or a pipe would have effects.
    pub(crate) fn handle(&self, path: &Path) -> io::Result<File> {
        let (parent, name) = (path.parent().unwrap_or(path), path.file_name().unwrap_or_default());
        if parent.as_os_str().is_empty() {
            return self.open_entry(name, OFlags::PATH);
        }
        self.below(parent)?.open_entry(name, OFlags::PATH)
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

    /// Opens a file for reading and writing, and creates it if it is missing. Only for folders that no servo has.
    pub(crate) fn open_to_write(&self, name: &OsStr) -> io::Result<File> {
        self.open_entry(name, OFlags::RDWR | OFlags::CREATE)
    }

    /// Creates what is missing of `path`. Each new folder gets the rights that `like` has for its path.
    pub(crate) fn create_below(&self, path: &Path, like: &dyn Fn(&Path) -> Option<Metadata>) -> io::Result<Self> {
        let (mut folder, mut reached) = (self.below("")?, PathBuf::new());
        for name in path {
            reached.push(name);
            let is_missing = name != "/" && !folder.has(name);
            if is_missing {
                fs::create_dir(folder.entry(name))?;
            }
            folder = folder.below(name)?;
            if let Some(like) = is_missing.then(|| like(&reached)).flatten() {
                folder.copy_rights_from(&like)?;
            }
        }
        Ok(folder)
    }

    pub(crate) fn copy_rights_from(&self, like: &Metadata) -> io::Result<()> {
        copy_rights(like, &self.0)
    }

    /// Its entries, without their content.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    pub(crate) fn sync_disk(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(&self.0)?)
    }

    /// The regular files among the first `most` entries, with this folder as `path`. Those of a folder come before
    /// those below it.
    pub(crate) fn files(&self, path: &Path, most: usize, enters: &dyn Fn(&Path) -> bool) -> Vec<Listed> {
        self.walk(path, most, enters).files
    }

    /// Fails unless it has seen all.
    pub(crate) fn all_files(&self, path: &Path) -> io::Result<Vec<Listed>> {
        let walk = self.walk(path, usize::MAX, &|_| true);
        if walk.is_incomplete { Err(io::Error::other("some folders cannot be read")) } else { Ok(walk.files) }
    }

    fn walk(&self, path: &Path, most: usize, enters: &dyn Fn(&Path) -> bool) -> Walk {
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
                    Ok(inner) if path.iter().count() <= MOST_DEPTH => inner.collect(&path, enters, walk),
                    _ => walk.is_incomplete = true,
                }
            }
        }
    }
}

struct Walk {
    files: Vec<Listed>,
    /// It has reached a limit, or something that cannot be read.
    is_incomplete: bool,
    entries_left: usize,
}

pub(crate) struct Listed {
    pub(crate) path: PathBuf,
    pub(crate) metadata: Metadata,
}

pub(crate) fn path_of(handle: &File) -> PathBuf {
    format!("/proc/self/fd/{}", handle.as_raw_fd()).into()
}

/// A file loses setuid and setgid.
pub(crate) fn copy_rights(like: &Metadata, to: &File) -> io::Result<()> {
    fchown(to, Some(like.uid()), Some(like.gid()))?;
    to.set_permissions(fs::Permissions::from_mode(like.mode() & if like.is_dir() { 0o3777 } else { 0o777 }))
}
