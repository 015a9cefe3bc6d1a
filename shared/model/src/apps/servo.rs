//! Servos: containers of a release on a host. A servo has three parts, each with one writer: what it runs is fixed when it is
//! placed, the planner writes `desired`, and the host's agent reports `status`.

use std::fmt;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::{AppName, DeploymentId, HostName, ProcessName, ReleaseNumber, ServoId, SiteName, Size, Timestamp, wire};

/// One container of one release on one host.
#[wire(kind = 3, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Servo {
    /// Never reused.
    pub id: ServoId,
    pub app: AppName,
    pub process: ProcessName,
    pub release: ReleaseNumber,
    /// The deployment it was placed for. This determines whether it is live.
    pub deployment: DeploymentId,
    pub host: HostName,
    pub site: SiteName,
    pub size: Size,
    /// When it was placed.
    pub created_at: Timestamp,
    /// Raft index of the last change of this row.
    pub version: u64,
    /// The command of a one-off servo. One-offs get no traffic and are not restarted.
    // A boxed `str` is smaller than a `String`, and few of a million rows have one.
    pub one_off: Option<Box<str>>,
    /// What the planner wants.
    pub desired: Desired,
    /// What its agent last reported.
    pub status: ServoStatus,
    /// The host's address and the published port, once it is ready.
    pub address: Option<SocketAddr>,
    /// How often its process was restarted.
    pub restarts: u32,
    /// How its process last ended, even if it runs again.
    pub last_exit: Option<Box<Exit>>,
    /// Whether its memory limit is enforced. The `process` runtime may not be able to.
    pub limits_enforced: bool,
    #[since(5)]
    pub waits_for: Option<WaitsFor>,
    /// Of a one-off: the person who has started it, or set its job. It is stopped when they lose their role.
    #[since(6)]
    pub author: Option<Box<crate::accounts::Email>>,
    /// As in [`ServoReport`].
    #[since(8)]
    pub other_ports: u8,
}

impl Servo {
    /// Whether it can take requests: it should run, is up, and its address is known.
    pub fn takes_requests(&self) -> bool {
        self.desired.is_run() && self.status.is_up() && self.address.is_some()
    }

    /// Whether its host could not create or start it. The cause is the host, so another one may succeed.
    pub fn could_not_start(&self) -> bool {
        matches!(&self.status, ServoStatus::Exited(exit) if exit.code == Exit::NOT_STARTED)
    }

    /// Whether its process has exited, and the host is not the cause.
    pub fn has_exited_by_itself(&self) -> bool {
        matches!(&self.status, ServoStatus::Exited(exit) if !exit.is_caused_by_host())
    }
}

/// What the planner wants of a servo. It only changes in the order of the variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Desired {
    /// Run, and take traffic once it is ready and live.
    Run,
    /// Take no new requests, and keep running until the balancers have finished those in flight.
    Drain {
        /// Raft index of the entry that removed it from the routes.
        since_version: u64,
        since: Timestamp,
    },
    /// Stop: SIGTERM, after the grace period SIGKILL, then remove the container.
    Stop,
}

impl Desired {
    pub fn is_run(self) -> bool {
        matches!(self, Self::Run)
    }
}

/// The status of a servo, as its agent reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServoStatus {
    /// Its agent has not reported it yet.
    Placed,
    /// Being fetched, created or started.
    Starting,
    /// Its health check succeeded.
    Ready,
    /// Its process ended; its agent may start it again.
    // Boxed, because an inline `Exit` would make the row of every servo 40 bytes larger.
    Exited(Box<Exit>),
    /// It ended for good, and its agent has removed it. Its row will be deleted.
    Gone,
    /// It runs and takes requests, but its health check has failed for a minute.
    Unhealthy {
        /// The status of the last answer; `None` if there was no answer.
        http_status: Option<u16>,
    },
    /// Its files are there, and it starts once the servo that it replaces has ended.
    Prepared,
}

impl ServoStatus {
    pub fn exited(exit: Exit) -> Self {
        Self::Exited(Box::new(exit))
    }

    /// Whether requests may reach it.
    pub fn is_up(&self) -> bool {
        matches!(self, Self::Ready | Self::Unhealthy { .. })
    }

    /// One word for tables.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Placed => "placed",
            Self::Starting => "starting",
            Self::Ready => "ready",
            Self::Exited(_) => "exited",
            Self::Gone => "gone",
            Self::Unhealthy { .. } => "unhealthy",
            Self::Prepared => "prepared",
        }
    }
}

/// How a process ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// The exit code; 128 + signal if a signal ended it; -1 if it was not ready in time; [`Exit::NOT_STARTED`];
    /// or [`Exit::INTERRUPTED`].
    pub code: i32,
    /// For example `exited with code 1 after 0.2 s` or `not ready within 60 s`.
    pub reason: String,
    /// The last lines of its output, oldest first: at most [`Exit::MAX_LINES`] of at most [`Exit::MAX_LINE`] bytes.
    pub last_lines: Vec<String>,
}

impl Exit {
    /// Enough for a traceback, and small enough for the replicated state.
    pub const MAX_LINES: usize = 20;
    /// In bytes; longer lines are cut.
    pub const MAX_LINE: usize = 400;
    /// The `code` of a servo that its host could not create or start. Agents of the first Pontoon release report -1 instead.
    pub const NOT_STARTED: i32 = -2;
    /// The `code` of a servo that Docker has stopped, or that exited while Docker or the agent was down.
    pub const INTERRUPTED: i32 = -3;

    /// Whether it is no evidence against the release, because the host may be the cause.
    fn is_caused_by_host(&self) -> bool {
        matches!(self.code, Self::NOT_STARTED | Self::INTERRUPTED)
    }

    /// Whether the kernel has killed it for lack of memory.
    pub fn is_out_of_memory(&self) -> bool {
        crate::OutOfMemory::from_reason(&self.reason).is_some()
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

/// What delays a servo that is starting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WaitsFor {
    /// Its host is building the image of its runtime.
    BaseImage,
    /// Its host has been fetching its bundle for some time.
    Bundle,
}

/// A change of one servo, as its agent reports it.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServoReport {
    pub servo: ServoId,
    /// Never `Placed`.
    pub status: ServoStatus,
    /// Set if it is ready.
    pub address: Option<SocketAddr>,
    /// How often it was restarted.
    pub restarts: u32,
    /// Whether its memory limit is enforced.
    pub limits_enforced: bool,
    #[since(5)]
    pub waits_for: Option<WaitsFor>,
    /// How many of the ports after that of `address` are its own, too.
    #[since(8)]
    pub other_ports: u8,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_stays_small() {
        // A million of them are kept in memory.
        assert!(size_of::<Servo>() <= 232, "{}", size_of::<Servo>());
    }
}
