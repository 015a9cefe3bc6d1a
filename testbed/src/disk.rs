//! A small disk for a test: an ext4 file system in a file, mounted through a loop device. It can be filled, unplugged, and
//! throttled for one process.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use nix::errno::Errno;
use nix::fcntl::posix_fallocate;

/// Control groups that throttle block devices, in the two versions of cgroups.
const CGROUP_V1: &str = "/sys/fs/cgroup/blkio";
const CGROUP_V2: &str = "/sys/fs/cgroup";

/// How far a sync goes. [`Disk::unplug`] drops the same data with both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Syncs {
    /// It takes as long as on this machine's own disk.
    ToDevice,
    /// Into this machine's page cache, which is several times faster.
    ToCache,
}

/// A mounted file system, which is unmounted when dropped: end the processes that use it first.
#[derive(Debug)]
pub struct Disk {
    image: PathBuf,
    mounted: PathBuf,
    device: String,
    syncs: Syncs,
}

impl Disk {
    /// Creates an image of `mib` MiB and mounts it on `folder`, which must exist.
    pub fn mount(image: &Path, mib: u64, folder: &Path, syncs: Syncs) -> Result<Self> {
        fs::File::create(image)?.set_len(mib * 1024 * 1024)?;
        run("mkfs.ext4", &["-q", "-F", "-m", "0", "-E", "lazy_journal_init=1,nodiscard", utf8(image)?])?;
        mount(image, folder, syncs)?;
        // From here on, `drop` unmounts it whatever happens.
        let mut disk = Self { image: image.into(), mounted: folder.into(), device: String::new(), syncs };
        disk.device = run("findmnt", &["-n", "-o", "MAJ:MIN", "--mountpoint", utf8(folder)?])?.trim().to_owned();
        fs::remove_dir(disk.mounted.join("lost+found"))?;
        disk.sync()?;
        Ok(disk)
    }

    /// Drops all that was written but not synced, as a power cut does, and mounts it again. End the processes that use it first.
    pub fn unplug(&self) -> Result<()> {
        run("python3", &["-c", include_str!("unplug.py"), utf8(&self.mounted)?])?;
        self.detach()?;
        mount(&self.image, &self.mounted, self.syncs)
    }

    /// Copies the disk at one instant, as a provider's snapshot does. Writes wait meanwhile.
    pub fn take_snapshot(&self) -> Result<()> {
        run("fsfreeze", &["--freeze", utf8(&self.mounted)?])?;
        let copied = copy(&self.image, &self.snapshot());
        run("fsfreeze", &["--unfreeze", utf8(&self.mounted)?]).and(copied)
    }

    /// Puts the disk back to its last snapshot. End the processes that use it first.
    pub fn restore_snapshot(&self) -> Result<()> {
        self.detach()?;
        copy(&self.snapshot(), &self.image)?;
        mount(&self.image, &self.mounted, self.syncs)
    }

    fn snapshot(&self) -> PathBuf {
        self.image.with_extension("snapshot")
    }

    fn detach(&self) -> Result<()> {
        self.unmount()?;
        // A container that starts has a copy of all mounts for a moment. Until that is gone, `mount` would return the dead file system.
        crate::until("the loop device to be free", Duration::from_secs(30), || {
            let devices = run("losetup", &["--associated", utf8(&self.image)?])?;
            ensure!(devices.is_empty(), "{devices}");
            Ok(())
        })
    }

    fn unmount(&self) -> Result<()> {
        // A process that was just killed may still have files open.
        let unmount = || run("umount", &[utf8(&self.mounted)?]).map(drop);
        crate::until("the disk to be free", Duration::from_secs(30), unmount)
    }

    fn sync(&self) -> Result<()> {
        Ok(fs::File::open(&self.mounted)?.sync_all()?)
    }

    /// Whether a disk can be mounted here; the error says why not.
    pub fn usable() -> Result<()> {
        let folder = tempfile::tempdir()?;
        let (image, mounted) = (folder.path().join("image"), folder.path().join("mounted"));
        fs::create_dir(&mounted)?;
        Self::mount(&image, 8, &mounted, Syncs::ToCache).map(drop)
    }

    fn ballast(&self) -> PathBuf {
        self.mounted.join("ballast")
    }

    /// Takes all free space.
    pub fn fill(&self) -> Result<()> {
        let file = fs::OpenOptions::new().create(true).append(true).open(self.ballast())?;
        for size in [64 << 20, 1 << 20, 4096] {
            loop {
                match posix_fallocate(&file, file.metadata()?.len().try_into()?, size) {
                    Ok(()) => {}
                    Err(Errno::ENOSPC) => break,
                    Err(error) => return Err(error).context("cannot fill the disk"),
                }
            }
        }
        file.sync_all().context("cannot fill the disk")
    }

    /// Frees the space that [`Disk::fill`] took.
    pub fn make_room(&self) -> Result<()> {
        fs::remove_file(self.ballast())?;
        self.sync()
    }

    /// Limits the writes of the process `pid` to this disk to `per_second` requests, with the kernel's throttle. An
    /// fdatasync takes one to three requests.
    pub fn slow(&self, name: &str, pid: u32, per_second: u32) -> Result<Slow> {
        let (parent, file, limit) = if Path::new(CGROUP_V1).is_dir() {
            (CGROUP_V1, "blkio.throttle.write_iops_device", format!("{} {per_second}", self.device))
        } else {
            (CGROUP_V2, "io.max", format!("{} wiops={per_second}", self.device))
        };
        let group = Path::new(parent).join(format!("pontoon-{name}-{pid}"));
        fs::create_dir(&group).with_context(|| format!("cannot make the control group {}", group.display()))?;
        let slow = Slow { group, parent: parent.into() };
        let write = |file: &str, text: &str| {
            fs::write(slow.group.join(file), text).with_context(|| format!("cannot set {file} of a control group"))
        };
        write(file, &limit)?;
        write("cgroup.procs", &pid.to_string())?;
        Ok(slow)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = self.unmount() {
            eprintln!("{} is left mounted: {error:#}", self.mounted.display());
        }
    }
}

/// Throttles the disk of a process until dropped.
#[derive(Debug)]
pub struct Slow {
    group: PathBuf,
    parent: PathBuf,
}

impl Drop for Slow {
    fn drop(&mut self) {
        let inside = fs::read_to_string(self.group.join("cgroup.procs")).unwrap_or_default();
        for pid in inside.lines() {
            let _ = fs::write(self.parent.join("cgroup.procs"), pid);
        }
        if let Err(error) = fs::remove_dir(&self.group) {
            eprintln!("the control group {} is left: {error}", self.group.display());
        }
    }
}

/// Unmounts the disks that a killed test has left directly in `folder`.
pub(crate) fn unmount_all_in(folder: &Path) -> Result<()> {
    let mounted = run("findmnt", &["--list", "--noheadings", "--output=TARGET"])?;
    let mut left = mounted.lines().filter(|path| Path::new(path).parent() == Some(folder));
    left.try_for_each(|path| run("umount", &[path]).map(drop))
}

fn mount(image: &Path, folder: &Path, syncs: Syncs) -> Result<()> {
    // Without noauto_da_alloc, ext4 syncs a file that replaces another, which no program may count on.
    let options = format!("loop,noinit_itable,noauto_da_alloc,barrier={}", u8::from(syncs == Syncs::ToDevice));
    run("mount", &["-o", &options, utf8(image)?, utf8(folder)?]).map(drop)
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    run("cp", &["--sparse=always", utf8(from)?, utf8(to)?]).map(drop)
}

fn utf8(path: &Path) -> Result<&str> {
    path.to_str().context("a path that is not UTF-8")
}

fn run(program: &str, args: &[&str]) -> Result<String> {
    let output = match Command::new(program).args(args).output() {
        Ok(output) => output,
        Err(error) => bail!("{program}: {error}"),
    };
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program}: {}", error.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::process::Stdio;

    use super::*;

    #[test]
    fn an_unplugged_disk_keeps_only_what_was_synced() -> Result<()> {
        if !crate::skip::disks_or_skip("a power cut") {
            return Ok(());
        }
        let folder = tempfile::tempdir()?;
        let mounted = folder.path().join("mounted");
        fs::create_dir(&mounted)?;
        let disk = Disk::mount(&folder.path().join("image"), 8, &mounted, Syncs::ToCache)?;
        let mut file = fs::File::create(mounted.join("file"))?;
        file.write_all(b"synced")?;
        file.sync_all()?;
        file.write_all(b" and not")?;
        drop(file);
        // Like a container that starts.
        let mut other =
            Command::new("unshare").args(["--mount", "sh", "-c", "echo; sleep 2"]).stdout(Stdio::piped()).spawn()?;
        other.stdout.take().unwrap().read_exact(&mut [0])?;
        disk.unplug()?;
        other.wait()?;
        assert_eq!(fs::read_to_string(mounted.join("file"))?, "synced");
        Ok(())
    }
}
