//! A file system over the folder of a volume, which it hides. So nobody on the host can change the files unseen.
//!
//! The process that serves it must never use it: killed during such a request, it would wait for itself for ever.

mod cache;
mod nodes;
mod requests;
mod table;
mod volume;

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fuser::{Config, Session, SessionACL};
use rustix::fs::StatVfsMountFlags;
use rustix::io::Errno;
use rustix::mount::{self, MountFlags, UnmountFlags};

use crate::log::Log;
use cache::Cache;
use volume::Volume;

/// Its type in the table of mounts.
pub const FILE_SYSTEM: &str = "fuse.pontoon";
/// So that reads and writes go on while others sync.
const THREADS: usize = 4;

/// Is unmounted when it is dropped. Whoever still uses it can go on.
pub struct Mount {
    path: PathBuf,
    pub volume: Volume,
}

impl Mount {
    pub fn new(name: &str, path: &Path, log: Arc<Log>) -> io::Result<Self> {
        let root = Arc::new(File::open(path)?);
        log.add_folder(&root)?;
        let device = File::options().read(true).write(true).open("/dev/fuse");
        let device = device.map_err(|error| io::Error::new(error.kind(), format!("cannot open /dev/fuse: {error}")))?;
        let options =
            format!("fd={},rootmode=40000,user_id=0,group_id=0,allow_other,default_permissions", device.as_raw_fd());
        mount::mount("pontoon", path, FILE_SYSTEM, restrictions(&root)?, &*CString::new(options)?)?;
        let (cache, orders) = Cache::new();
        let mounted = Self { path: path.to_owned(), volume: Volume::new(name, root, log, cache) };
        let mut config = Config::default();
        (config.acl, config.n_threads) = (SessionACL::All, Some(THREADS));
        let session = Session::from_fd(mounted.volume.clone(), device.into(), SessionACL::All, config)?;
        let kernel = session.notifier();
        std::thread::Builder::new()
            .spawn(move || cache::drop_pages(&kernel, orders).unwrap_or_else(|error| crate::process::fail(&error)))?;
        std::thread::Builder::new()
            .spawn(move || session.run().unwrap_or_else(|error| crate::process::fail(&error)))?;
        Ok(mounted)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // Fails only if somebody else has unmounted it.
        let _ = mount::unmount(&self.path, UnmountFlags::DETACH);
    }
}

/// Those of the disk below hold for the mount too.
fn restrictions(root: &File) -> io::Result<MountFlags> {
    let found = rustix::fs::fstatvfs(root)?.f_flag;
    let pairs = [
        (StatVfsMountFlags::NOSUID, MountFlags::NOSUID),
        (StatVfsMountFlags::NODEV, MountFlags::NODEV),
        (StatVfsMountFlags::NOEXEC, MountFlags::NOEXEC),
    ];
    Ok(pairs.into_iter().filter(|(flag, _)| found.contains(*flag)).map(|(_, flag)| flag).collect())
}

/// Removes the mounts that a mirror which has died has left on the folders in `parent`.
pub fn unmount_dead(parent: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(parent)? {
        let path = entry?.path();
        while rustix::fs::statfs(&path).is_err_and(|error| error == Errno::NOTCONN) {
            mount::unmount(&path, UnmountFlags::DETACH)?;
        }
    }
    Ok(())
}
