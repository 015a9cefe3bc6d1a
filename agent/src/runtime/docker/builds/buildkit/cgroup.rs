//! The control group below which BuildKit runs the instructions of a build. Docker has no setting for their limits.

use std::path::{Path, PathBuf};
use std::{fs, io};

use pontoon_model::{MemoryBytes, Size};

use crate::runtime::docker::containers::limits::{BUILD_CPU_SHARES, CPU_PERIOD};

pub(super) const ROOT: &str = "/sys/fs/cgroup";
/// Of version 2, for the same part of the default as [`BUILD_CPU_SHARES`].
const CPU_WEIGHT: u32 = BUILD_CPU_SHARES * 100 / 1024;
const NO_LIMIT: &str = "-1";

/// Its folders, which are removed with it unless they are in use.
pub(super) struct Cgroup(Vec<PathBuf>);

impl Cgroup {
    /// Only the limits of memory and processes are required, since kernels may lack the others.
    pub(super) fn create(root: &Path, name: &str, size: Size, swap: MemoryBytes, tasks: i64) -> io::Result<Self> {
        let (memory, quota) = (size.memory.0.to_string(), size.cpu.0 * (CPU_PERIOD / 1000));
        let is_unified = root.join("cgroup.controllers").exists();
        let mut made = Self(Vec::new());
        let mut set = |file: &str, value: &str| {
            let controller = file.split('.').next().filter(|_| !is_unified).unwrap_or_default();
            let folder = root.join(controller).join(name);
            fs::create_dir(&folder).or_else(|error| if folder.is_dir() { Ok(()) } else { Err(error) })?;
            made.0.push(folder.clone());
            fs::write(folder.join(file), value)
        };
        if is_unified {
            // They are often enabled already.
            for controller in ["+memory", "+pids", "+cpu"] {
                let _ = fs::write(root.join("cgroup.subtree_control"), controller);
            }
            set("memory.max", &memory)?;
            let _ = set("memory.swap.max", &swap.0.to_string());
            let _ = set("cpu.max", &format!("{quota} {CPU_PERIOD}"));
            let _ = set("cpu.weight", &CPU_WEIGHT.to_string());
        } else {
            // It includes swap, and must never be the lower one.
            let _ = set("memory.memsw.limit_in_bytes", NO_LIMIT);
            set("memory.limit_in_bytes", &memory)?;
            let _ = set("memory.memsw.limit_in_bytes", &(size.memory + swap).0.to_string());
            let _ = set("cpu.cfs_quota_us", &quota.to_string());
            let _ = set("cpu.shares", &BUILD_CPU_SHARES.to_string());
        }
        set("pids.max", &tasks.to_string())?;
        // runc makes the folder in every hierarchy of version 1.
        let others = fs::read_dir(root)?.flatten().filter(|_| !is_unified);
        made.0.extend(others.map(|hierarchy| hierarchy.path().join(name)));
        Ok(made)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        for folder in &self.0 {
            // After a cancelled build its processes may still be there. The next build uses the same folder.
            let _ = fs::remove_dir(folder.join("buildkit"));
            let _ = fs::remove_dir(folder);
        }
    }
}

#[cfg(test)]
mod tests {
    use pontoon_model::CpuMillis;

    use super::*;

    #[test]
    fn version_2_has_all_limits_in_one_folder() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("cgroup.controllers"), "cpu memory pids").unwrap();
        let size = Size { memory: MemoryBytes::mib(3072), cpu: CpuMillis(1500) };
        let _group = Cgroup::create(root.path(), "build", size, MemoryBytes::mib(1), 300).unwrap();
        let files = ["memory.max", "memory.swap.max", "cpu.max", "cpu.weight", "pids.max"];
        let values = files.map(|file| fs::read_to_string(root.path().join("build").join(file)).unwrap());
        assert_eq!(values, ["3221225472", "1048576", "150000 100000", "25", "300"]);
    }
}
