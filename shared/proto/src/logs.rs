//! Messages that transfer the output of servos and builds.

use pontoon_model::{AppName, BuildId, HostName, ServoId, Timestamp, wire};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LogSource {
    /// A servo's stdout and stderr.
    Servo(ServoId),
    /// A build's output.
    Build(BuildId),
    /// The output that a host has kept of an app's servos that are gone, from `since` on. Each text begins with its source, as in
    /// `web.s12`, and a space.
    Kept { app: AppName, since: Timestamp },
}

#[wire(kind = 330, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRequest {
    /// The host that runs the servo or build.
    pub host: HostName,
    pub source: LogSource,
    /// Continue until the source ends.
    pub follow: bool,
    /// Begin with this many of the newest lines; `None`: with all stored lines.
    pub tail: Option<u32>,
}

#[wire(kind = 331, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogChunk {
    /// As in [`crate::AgentDirective::LogWanted`].
    pub stream: u64,
    /// The next lines, at most a few hundred.
    pub lines: Vec<LogLine>,
    /// Set in the last chunk: empty if the source ended, otherwise why it cannot be read.
    pub end: Option<String>,
}

/// Why no chunk follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogEnd<'a> {
    /// The source has ended, and all of its lines were sent.
    Complete,
    /// The rest cannot be read, for this reason.
    Unreadable(&'a str),
}

impl LogChunk {
    /// What [`Self::end`] means.
    pub fn ending(&self) -> Option<LogEnd<'_>> {
        self.end.as_deref().map(|why| if why.is_empty() { LogEnd::Complete } else { LogEnd::Unreadable(why) })
    }
}

/// One line of output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// When it was written, if the runtime knows.
    pub at: Option<Timestamp>,
    pub stderr: bool,
    /// At most 16 KiB, without the line end. Invalid UTF-8 is replaced.
    pub text: String,
}

impl LogLine {
    /// Stands for the output between two times, which its host has deleted before it was read.
    pub fn gap(from: Timestamp, to: Timestamp) -> Self {
        let seconds = to.since(from).as_secs_f64();
        let text = format!(
            "[pontoon] output is missing here: {seconds:.2} s of it were overwritten by newer output before they were read"
        );
        Self { at: Some(to), stderr: true, text }
    }

    /// The line in the file of a build's log: `MILLISECONDS o|e TEXT`; `o` is stdout, `e` is stderr.
    pub fn to_text(&self) -> String {
        let kind = if self.stderr { 'e' } else { 'o' };
        format!("{} {kind} {}", self.at.map_or(0, |at| at.0), self.text.replace('\n', " "))
    }

    /// The source of a line of [`LogSource::Kept`], and the line without it.
    pub fn split_source(self) -> (String, Self) {
        let (source, text) = self.text.split_once(' ').unwrap_or((&self.text, ""));
        (source.to_owned(), Self { text: text.to_owned(), ..self })
    }

    pub fn from_text(text: &str) -> Self {
        let mut parts = text.splitn(3, ' ');
        let (at, kind, rest) = (parts.next(), parts.next(), parts.next());
        Self {
            at: at.and_then(|at| at.parse().ok()).filter(|at| *at > 0).map(Timestamp),
            stderr: kind == Some("e"),
            text: rest.unwrap_or_default().to_owned(),
        }
    }
}

/// The controller has received the lines, or no longer needs them.
#[wire(kind = 332, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPushed {
    pub lines: u64,
}
