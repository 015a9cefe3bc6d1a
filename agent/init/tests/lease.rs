//! The command runs only while a lease holds.

use std::path::PathBuf;
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::time::{ClockId, clock_gettime};

use crate::support::Init;

fn now() -> Duration {
    clock_gettime(ClockId::CLOCK_BOOTTIME).unwrap().into()
}

struct Lease(PathBuf);

impl Lease {
    fn new(name: &str) -> Self {
        let lease = Self(PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}", std::process::id())));
        lease.set(now());
        lease
    }

    fn set(&self, end: Duration) {
        let new = self.0.with_extension("new");
        std::fs::write(&new, end.as_millis().to_string()).and_then(|()| std::fs::rename(new, &self.0)).unwrap();
    }

    fn run(&self, script: &str) -> Init {
        Init::start(&["--lease", self.0.to_str().unwrap(), "sh", "-c", script])
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

#[test]
fn the_command_starts_with_its_lease_and_is_killed_when_the_renewed_one_ends() {
    let lease = Lease::new("renewed");
    // The second process would keep the output open.
    let mut init = lease.run("trap '' TERM; setsid sleep 1000 & echo ready; wait");
    lease.set(now() + Duration::from_secs(2));
    assert_eq!(init.line(), "ready");
    let end = now() + Duration::from_secs(3);
    lease.set(end);
    let ended = init.end();
    assert!(
        now() + Duration::from_millis(1) >= end && ended.code == 75 && ended.stderr.contains("lease"),
        "{}",
        ended.stderr
    );
}

#[test]
fn without_a_lease_the_command_never_starts() {
    let lease = Lease::new("expired");
    let init = lease.run("echo started");
    let status = || std::fs::read_to_string(format!("/proc/{}/status", init.pid())).unwrap();
    let caught =
        || status().lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigCgt:\t")?, 16).ok()).unwrap();
    crate::support::until("it to wait for its lease", || caught() & 1 << (Signal::SIGALRM as u64 - 1) != 0);
    init.signal(Signal::SIGTERM);
    let ended = init.end();
    assert_eq!((ended.code, ended.stdout.as_str()), (75, ""));
}
