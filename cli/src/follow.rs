//! Follows a log from its beginning, across broken connections.

use pontoon_api::LogLine;

use crate::args::Format;
use crate::client::{ClientError, LogStream};
use crate::output;

/// Counts the lines that were printed, so that a reopened log goes on after them.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    seen: usize,
}

impl Follower {
    /// Passes each new line to `each`, until the log ends or the connection breaks. `open` opens the log at its
    /// beginning.
    pub(crate) async fn follow(
        &mut self,
        open: impl AsyncFnOnce() -> Result<LogStream, ClientError>,
        mut each: impl FnMut(LogLine) -> std::io::Result<()>,
    ) -> Result<(), FollowError> {
        let mut log = open().await.map_err(FollowError::Log)?;
        let mut at = 0;
        while let Some(line) = log.next().await {
            let line = line.map_err(FollowError::Log)?;
            at += 1;
            if at > self.seen {
                self.seen = at;
                each(line).map_err(FollowError::Out)?;
            }
        }
        Ok(())
    }

    pub(crate) fn has_seen_any(&self) -> bool {
        self.seen > 0
    }
}

/// Why following ended early.
#[derive(Debug)]
pub(crate) enum FollowError {
    /// The log cannot be read, at least for now.
    Log(ClientError),
    /// The line cannot be printed.
    Out(std::io::Error),
}

/// Prints a line of a log to stdout, after the name of its source.
pub(crate) fn print_line(line: &LogLine, format: Format) -> anyhow::Result<()> {
    match format {
        Format::Table => output::log_line(&format!("{} | {}", line.source, line.text))?,
        Format::Json => output::line(&serde_json::to_string(line)?)?,
    }
    Ok(())
}
