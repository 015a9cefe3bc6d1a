//! Kills a container without Docker's help. On a host that has run out of memory, Docker no longer answers: the kernel
//! has evicted its code, and kills nothing as long as it can evict more.

use std::os::fd::OwnedFd;

use bollard::query_parameters::InspectContainerOptions;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

/// Kills the container's first process when it is dropped, and the kernel then kills the others.
pub(super) struct KillSwitch(OwnedFd);

impl KillSwitch {
    /// `None` if it has ended, or the agent does not see Docker's processes.
    pub(super) async fn of(engine: &bollard::Docker, name: &str) -> Option<Self> {
        let container = engine.inspect_container(name, None::<InspectContainerOptions>).await.ok()?;
        Self::in_cgroup(container.state?.pid?.try_into().ok()?, &container.id?)
    }

    fn in_cgroup(pid: i32, container: &str) -> Option<Self> {
        // First, so that it cannot be a later process with the same number.
        let process = pidfd_open(Pid::from_raw(pid)?, PidfdFlags::empty()).ok()?;
        let cgroups = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
        cgroups.contains(container).then(|| Self(process))
    }
}

impl Drop for KillSwitch {
    fn drop(&mut self) {
        // It has usually ended already. If the agent may not kill it, Docker still does.
        let _ = pidfd_send_signal(&self.0, Signal::KILL);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    use super::*;

    #[test]
    fn only_a_process_of_that_container_is_killed() {
        let own_cgroups = std::fs::read_to_string("/proc/self/cgroup").unwrap();
        for (container, signal) in [("another container", None), (own_cgroups.as_str(), Some(9))] {
            let mut process = Command::new("cat").stdin(std::process::Stdio::piped()).spawn().unwrap();
            drop(KillSwitch::in_cgroup(process.id().try_into().unwrap(), container));
            assert_eq!(process.wait().unwrap().signal(), signal);
        }
    }
}
