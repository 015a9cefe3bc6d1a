//! Servos, and commands that run in them.

use pontoon_model::{AppName, HostName, MemoryBytes, ProcessName, ReleaseNumber, ServoId, SiteName, list_paths};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::states::ServoState;

/// Runs a command once, in a new servo.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunOneOff {
    /// A line for `/bin/sh -c`; the shell execs a simple command.
    pub command: String,
    /// Whether the command runs in a terminal session: the servo waits up to a minute for one that has `ends_servo` set, and
    /// ends with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub terminal: bool,
    /// A preview or canary; absent: the live release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<ReleaseNumber>,
}

/// Part of the error that says that servos are plain processes, which have no terminal sessions. Clients may then run the
/// command without one. It is no [`ErrorCode`](crate::error::ErrorCode), because a client of 1.1 cannot read a new one.
pub const WITHOUT_TERMINALS: &str = "without terminals";

/// The note of a one-off that has started after an attempt to adopt `paths`.
pub fn adoption_note(app: &AppName, paths: &[String], is_adopted: impl Fn(&String) -> bool) -> Option<String> {
    let (kept, left): (Vec<_>, Vec<_>) = paths.iter().partition(|path| is_adopted(path));
    if !left.is_empty() {
        return Some(format!(
            "warning: this command does not see {}, and the app will not see what it writes there. `pontoon finding \
             list --app {app}` says how to keep those files",
            list_paths(left)
        ));
    }
    (!kept.is_empty()).then(|| {
        format!(
            "{app} was restarted with {} in a volume, so that commands can use its files; see `pontoon volume show \
             --app {app}`",
            list_paths(kept)
        )
    })
}

/// The first message of a terminal session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OpenTerminal {
    /// 32 hexadecimal digits, chosen at random. Who knows them can take up the session after its connection was lost.
    pub session: String,
    /// Whether this takes up the session. It can be done for a minute.
    #[serde(default)]
    pub resumes: bool,
    /// As in [`RunOneOff`].
    pub command: String,
    /// Absent: the command gets pipes instead of a terminal.
    #[serde(default)]
    pub terminal: Option<TerminalSettings>,
    /// Whether the servo is a one-off that waits for this session.
    #[serde(default)]
    pub ends_servo: bool,
}

/// The terminal of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TerminalSettings {
    pub columns: u16,
    pub rows: u16,
    /// The value of the environment variable TERM.
    pub kind: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Servo {
    pub id: ServoId,
    pub app: AppName,
    pub process: ProcessName,
    pub release: ReleaseNumber,
    pub host: HostName,
    pub site: SiteName,
    pub state: ServoState,
    /// Whether it is in the routes.
    pub routed: bool,
    pub address: Option<String>,
    /// Memory limit in bytes.
    pub memory: MemoryBytes,
    /// Whether the limit is enforced.
    pub limits_enforced: bool,
    /// How often it was restarted.
    pub restarts: u32,
    /// Unix milliseconds.
    pub created_at: u64,
    /// How its process last ended, even if it runs again.
    pub exit: Option<Exit>,
    /// The command of a one-off servo.
    pub one_off: Option<String>,
    /// Of a one-off, when it starts and for a minute after its end: what has happened to files outside volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// How a process ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Exit {
    /// The exit code, or 128 + signal if a signal ended it.
    pub code: i32,
    pub reason: String,
    pub last_lines: Vec<String>,
}
