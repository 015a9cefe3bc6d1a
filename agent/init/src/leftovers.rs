//! Stops the processes that outlive the main process of the app.

use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use crate::processes::{Process, descendants};
use crate::supervise::reap;
use crate::termination::Termination;

/// How often to check for remaining processes. This is short, as it delays the exit of the servo.
pub const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long to wait for killed processes. It only takes longer if they hang in the kernel.
const KILL_WAIT: Duration = Duration::from_secs(2);

/// Sends SIGTERM to the descendants of this process that `termination` has not reached yet, and SIGKILL to those that
/// are still running after the grace period.
///
/// It does not use `kill(-1)`, so it is safe outside of containers, too.
pub fn end(grace: Duration, mut termination: Termination) {
    let terminate = |left: &[Process]| {
        termination.signal_orphans(left);
        termination.signal_launchers(left);
    };
    if none_left_within(grace, terminate) {
        return;
    }
    eprintln!(
        "pontoon-init: killing {} processes that did not exit within {} s after SIGTERM",
        descendants().len(),
        grace.as_secs()
    );
    if !none_left_within(KILL_WAIT, kill) {
        eprintln!(
            "pontoon-init: processes {:?} did not exit",
            Vec::from_iter(descendants().iter().map(|left| left.pid))
        );
    }
}

/// Reaps until no descendant is left or `limit` is over. `each_round` gets the remaining processes, as some may have
/// forked.
pub fn none_left_within(limit: Duration, mut each_round: impl FnMut(&[Process])) -> bool {
    let deadline = Instant::now() + limit;
    loop {
        reap();
        let left = descendants();
        if left.is_empty() {
            return true;
        }
        each_round(&left);
        if Instant::now() >= deadline {
            return false;
        }
        thread::sleep(POLL_INTERVAL);
    }
}

pub fn kill(processes: &[Process]) {
    processes.iter().for_each(|process| process.signal(Signal::SIGKILL));
}
