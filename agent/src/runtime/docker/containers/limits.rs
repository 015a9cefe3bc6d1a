//! The limits of memory, CPU, processes and logs that every container gets.

use std::collections::HashMap;

use bollard::models::{HostConfig, HostConfigLogConfig, SystemInfo};
use pontoon_model::{CpuMillis, MemoryBytes, Size};

/// The maximum number of processes and threads: enough for a web server, but stops fork bombs.
const PIDS: i64 = 256;
/// Larger ones may have more: a thread for each MiB, as servers of Java need.
const MEMORY_PER_PID: i64 = 1024 * 1024;
/// The period of CPU limits in microseconds: Docker's default.
pub(in crate::runtime::docker) const CPU_PERIOD: u32 = 100_000;
/// A quarter of the default, since servos have priority.
pub(in crate::runtime::docker) const BUILD_CPU_SHARES: u32 = 256;
/// The log size of servos and builds: two files of this size, so the newest 10 MB are kept.
pub(in crate::runtime::docker) const LOG_FILE: &str = "5m";

/// The limits that Docker can enforce, which depend on the kernel.
#[derive(Debug, Clone, Copy)]
pub(in crate::runtime::docker) struct SupportedLimits {
    /// Whether memory limits work. If not, Docker ignores them.
    pub(in crate::runtime::docker) memory: bool,
    /// The largest CPU limit in cores, as Docker rejects higher ones; `None` if the kernel does not support CPU limits.
    pub(in crate::runtime::docker) cores: Option<u32>,
}

impl SupportedLimits {
    pub(in crate::runtime::docker) fn of(info: &SystemInfo) -> Self {
        let cores = info.ncpu.and_then(|count| u32::try_from(count).ok()).filter(|count| *count > 0).unwrap_or(1);
        Self {
            memory: info.memory_limit != Some(false),
            cores: (info.cpu_cfs_quota != Some(false) && info.cpu_cfs_period != Some(false)).then_some(cores),
        }
    }
}

/// The limits of all containers of Pontoon.
pub(in crate::runtime::docker) fn limits(size: Size, supported: SupportedLimits) -> HostConfig {
    let (MemoryBytes(memory), CpuMillis(cpu)) = (size.memory, size.cpu);
    let memory = i64::try_from(memory).unwrap_or(i64::MAX);
    HostConfig {
        memory: Some(memory),
        // This is the sum of memory and swap. Without swap, one app cannot slow down all others.
        memory_swap: Some(memory),
        nano_cpus: supported.cores.map(|cores| i64::from(cpu.min(cores * 1000)) * 1_000_000),
        pids_limit: Some(PIDS.max(memory / MEMORY_PER_PID)),
        cap_drop: Some(vec!["ALL".into()]),
        security_opt: Some(vec!["no-new-privileges".into()]),
        ..Default::default()
    }
}

/// Logs that can be read through the API, limited to two files of size `file`.
pub(in crate::runtime::docker) fn log_config(file: &str) -> HostConfigLogConfig {
    HostConfigLogConfig {
        typ: Some("json-file".into()),
        config: Some(HashMap::from([("max-size".into(), file.into()), ("max-file".into(), "2".into())])),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_supported_limits_are_set() {
        let size = Size { memory: MemoryBytes::mib(64), cpu: CpuMillis(4000) };
        for (info, memory, cpus) in [
            (
                json!({ "NCPU": 2, "MemoryLimit": true, "CpuCfsPeriod": true, "CpuCfsQuota": true }),
                true,
                Some(2_000_000_000),
            ),
            (json!({ "NCPU": 2, "MemoryLimit": false, "CpuCfsPeriod": true, "CpuCfsQuota": false }), false, None),
        ] {
            let supported = SupportedLimits::of(&serde_json::from_value(info.clone()).unwrap());
            assert_eq!((supported.memory, limits(size, supported).nano_cpus), (memory, cpus), "{info}");
        }
    }
}
