//! The state of one servo.

use std::time::Duration;

use pontoon_model::{Exit, OutOfMemory, ServoId, ServoReport, ServoSpec, ServoStatus, Timestamp};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::apps::diff::{Container, RESTART_FORGIVEN, State, restart_wait};
use crate::runtime::origin::Origin;
use crate::runtime::{Found, FoundState};

pub(super) struct Track {
    pub(super) servo: ServoId,
    pub(super) origin: Option<Origin>,
    pub(super) phase: Phase,
    /// The reconciler's epoch at the last known change: older lists of servos are ignored.
    pub(super) settled: u64,
    /// Grows with every start, so that notes about an earlier start are ignored.
    pub(super) attempt: u64,
    pub(super) crashes: u32,
    /// It is a job that has ended with code 0.
    pub(super) has_completed: bool,
    /// It is being removed, and its processes have ended.
    pub(super) has_exited: bool,
    /// The runtime has signalled it or has gone away, and no list has shown it as running since.
    pub(super) is_interrupted: bool,
    /// It has ended, and its last lines are being read. A restart waits for them, or they would never be reported.
    pub(super) awaits_last_lines: bool,
    pub(super) running_since: Timestamp,
    pub(super) report: ServoReport,
    /// Stops the health checks when dropped.
    pub(super) probe: Option<DropGuard>,
    /// As [`Found::probe`].
    pub(super) address: Option<std::net::SocketAddr>,
    pub(super) observing: Option<super::observe::Observing>,
}

/// Like [`State`], but including servos without a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// There is no container.
    Absent,
    Busy,
    Running,
    Ended {
        retry_at: Timestamp,
    },
    Failed {
        retry_at: Timestamp,
    },
    Spent,
    Prepared,
}

impl Track {
    pub(super) fn new(servo: ServoId) -> Self {
        let report = ServoReport {
            servo,
            status: ServoStatus::Starting,
            address: None,
            restarts: 0,
            limits_enforced: true,
            waits_for: None,
            other_ports: 0,
        };
        Self {
            servo,
            origin: None,
            phase: Phase::Absent,
            settled: 0,
            attempt: 0,
            crashes: 0,
            has_completed: false,
            has_exited: false,
            is_interrupted: false,
            awaits_last_lines: false,
            running_since: Timestamp(0),
            report,
            probe: None,
            address: None,
            observing: None,
        }
    }

    /// The input for `diff`; `None` if there is no container.
    pub(super) fn container(&self) -> Option<Container> {
        let state = match self.phase {
            Phase::Absent => return None,
            Phase::Busy if self.has_exited => State::Exited,
            Phase::Busy => State::Busy,
            Phase::Running => State::Running,
            Phase::Ended { .. } if self.has_completed => State::Spent,
            Phase::Ended { .. } if self.awaits_last_lines => State::Ended { retry_at: Timestamp(u64::MAX) },
            Phase::Ended { retry_at } => State::Ended { retry_at },
            Phase::Failed { retry_at } => State::Failed { retry_at },
            Phase::Spent => State::Spent,
            Phase::Prepared => State::Prepared,
        };
        Some(Container { servo: self.servo, origin: self.origin.clone(), state })
    }

    /// When the reconciler must act on this servo without an event.
    pub(super) fn wake_at(&self) -> Option<Timestamp> {
        match self.phase {
            Phase::Ended { .. } if self.awaits_last_lines => None,
            Phase::Ended { retry_at } | Phase::Failed { retry_at } => Some(retry_at),
            _ => None,
        }
    }

    /// Notes that its process runs, after it was started or found.
    pub(super) fn runs(&mut self, found: &Found, now: Timestamp) {
        self.phase = Phase::Running;
        self.attempt += 1;
        self.is_interrupted = false;
        self.running_since = now;
        self.address = found.probe;
        self.origin = found.origin.clone().or(self.origin.take());
        self.report.limits_enforced = found.limits_enforced;
        self.report.status = ServoStatus::Starting;
        self.report.address = None;
    }

    /// Notes a crash, and returns the time of the next restart.
    pub(super) fn crashed(&mut self, now: Timestamp) -> Timestamp {
        if self.phase == Phase::Running && now.since(self.running_since) >= RESTART_FORGIVEN {
            self.crashes = 0;
        }
        self.crashes = self.crashes.saturating_add(1);
        self.probe = None;
        self.report.address = None;
        now.plus(restart_wait(self.crashes))
    }

    /// Returns a token that is cancelled when the health checks must stop.
    pub(super) fn begin_probe(&mut self) -> CancellationToken {
        let token = CancellationToken::new();
        self.probe = Some(token.clone().drop_guard());
        token
    }
}

/// Describes how a process ended.
pub(super) fn exit(state: FoundState, ran: Option<Duration>, spec: Option<&ServoSpec>) -> Exit {
    let FoundState::Ended { code, out_of_memory } = state else {
        return Exit { code: -1, reason: "its exit code is unknown".into(), last_lines: Vec::new() };
    };
    let after = ran.map_or_else(String::new, |ran| format!(" after {:.1} s", ran.as_secs_f64()));
    let reason = match code {
        _ if out_of_memory && spec.is_some_and(|spec| spec.container.has_no_memory_limit) => {
            OutOfMemory::Host.to_reason(None, &after)
        }
        _ if out_of_memory => OutOfMemory::Limit.to_reason(spec.map(|spec| spec.size.memory), &after),
        None => "exited while the agent was not running, or was never started".into(),
        Some(code @ 129..=192) => format!("killed by signal {}{after}", code - 128),
        Some(127) => format!("exited with code 127{after}: its command was not found"),
        Some(code) => format!("exited with code {code}{after}"),
    };
    Exit { code: code.unwrap_or(-1), reason, last_lines: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::spec;

    fn reason(code: Option<i32>, out_of_memory: bool) -> String {
        let ran = Some(Duration::from_millis(230));
        exit(FoundState::Ended { code, out_of_memory }, ran, Some(&spec(1))).reason
    }

    #[test]
    fn each_way_to_end_has_a_description() {
        assert_eq!(reason(Some(1), false), "exited with code 1 after 0.2 s");
        assert_eq!(reason(Some(137), false), "killed by signal 9 after 0.2 s");
        assert_eq!(reason(Some(137), true), "used more than its memory limit of 256M and was killed after 0.2 s");
        assert!(reason(Some(127), false).contains("not found"));
    }

    #[test]
    fn controllers_recognize_a_kill_for_lack_of_memory() {
        let mut unlimited = spec(1);
        unlimited.container.has_no_memory_limit = true;
        for (spec, out_of_memory) in [(spec(1), true), (unlimited, true), (spec(1), false)] {
            let exit = exit(FoundState::Ended { code: Some(137), out_of_memory }, None, Some(&spec));
            assert_eq!(exit.is_out_of_memory(), out_of_memory, "{exit}");
        }
    }

    #[test]
    fn after_a_minute_of_running_the_backoff_is_reset() {
        let mut track = Track::new(ServoId(1));
        track.phase = Phase::Running;
        assert_eq!(track.crashed(Timestamp(1000)), Timestamp(2000));
        assert_eq!(track.crashed(Timestamp(2000)), Timestamp(4000));
        track.running_since = Timestamp(10_000);
        assert_eq!(track.crashed(Timestamp(70_000)), Timestamp(71_000));
    }
}
