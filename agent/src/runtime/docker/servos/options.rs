//! Applies `[container]`.

use bollard::models::{HostConfig, ResourcesUlimits};
use pontoon_model::ContainerSettings;

/// For a servo without a memory limit, from which no number follows.
const PIDS_WITHOUT_LIMIT: i64 = 4096;
/// If the host runs out of memory, the kernel kills such a servo after builds, and before those that stay within their limits.
const OOM_SCORE_WITHOUT_LIMIT: i64 = 500;
/// It may run in memory that other servos have reserved, so only builds are killed before it.
pub(super) const OOM_SCORE_OF_ONE_OFF: i64 = 800;

pub(super) fn with_options(mut config: HostConfig, container: &ContainerSettings) -> HostConfig {
    if container.has_no_memory_limit {
        (config.memory, config.memory_swap, config.oom_score_adj) = (None, None, Some(OOM_SCORE_WITHOUT_LIMIT));
        config.pids_limit = config.pids_limit.max(Some(PIDS_WITHOUT_LIMIT));
    }
    let ulimit = |(name, (soft, hard)): (&String, &(i64, i64))| ResourcesUlimits {
        name: Some(name.clone()),
        soft: Some(*soft),
        hard: Some(*hard),
    };
    HostConfig {
        nano_cpus: config.nano_cpus.filter(|_| !container.has_no_cpu_limit),
        security_opt: config.security_opt.filter(|_| !container.allows_new_privileges),
        sysctls: Some(container.sysctls.clone().into_iter().collect()),
        dns: Some(container.dns.clone()),
        group_add: Some(container.group_add.clone()),
        readonly_rootfs: Some(container.read_only),
        shm_size: container.shm_size.and_then(|size| size.0.try_into().ok()),
        tmpfs: Some(container.tmpfs.clone().into_iter().collect()),
        ulimits: Some(container.ulimits.iter().map(ulimit).collect()),
        ..config
    }
}

/// For `pontoon-init`, up to the command.
pub(super) fn init_options(container: &ContainerSettings, own_image: bool) -> Vec<String> {
    let pid_1: &[&str] = match container.init {
        Some(false) => &["--pid-1", "command"],
        None if own_image => &["--pid-1", "detect"],
        Some(true) | None => &[],
    };
    let raise = (!container.ulimits.contains_key("nofile")).then_some("--raise-open-files");
    pid_1.iter().copied().chain(raise).chain(["--"]).map(str::to_owned).collect()
}
