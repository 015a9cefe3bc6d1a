//! With cgroup v1, a frozen process outlives `SIGKILL` until it is thawed. So Docker cannot end a machine with a paused container.

use std::fs;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::Result;

use crate::docker::docker;

/// Long enough for the signal to have arrived, so that a thawed process does not run again.
const THAW_AFTER: Duration = Duration::from_secs(2);

/// Runs a command of Docker that kills the machines with these full ids, and thaws their containers if it hangs.
pub(super) fn kill_with(command: &[&str], ids: &[&str]) -> Result<()> {
    let (finish, finished) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(move || finish.send(docker(&[command, ids].concat())));
        loop {
            match finished.recv_timeout(THAW_AFTER) {
                Err(RecvTimeoutError::Timeout) => ids.iter().copied().for_each(thaw_containers),
                result => return result?.map(drop),
            }
        }
    })
}

/// `machine/dockerd.sh` chooses their control group. It does not exist with cgroup v2, or once the machine has ended.
fn thaw_containers(machine: &str) {
    let Ok(groups) = fs::read_dir(format!("/sys/fs/cgroup/freezer/{machine}/inner")) else { return };
    for group in groups.flatten() {
        let _ = fs::write(group.path().join("freezer.state"), "THAWED");
    }
}
