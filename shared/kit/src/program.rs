//! Runs other programs within a time limit.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::io::AsyncReadExt;
use tokio::process::{Child, ChildStderr, Command};
use tokio::time::timeout;

/// How much of the end of a program's error output is kept, in bytes.
const MAX_STDERR: usize = 2_000;

/// Why a program did not do its work. The message follows the program's name.
#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    #[error("cannot be run: {0}")]
    Start(#[source] io::Error),
    #[error("took longer than {0:?}")]
    Late(Duration),
    #[error("failed with {status}: {last_line}")]
    Failed {
        status: ExitStatus,
        /// Of its error output.
        last_line: String,
    },
}

/// Ends a program and all that it has started when dropped.
#[derive(Debug)]
pub struct ProcessGroup(Option<Pid>);

impl ProcessGroup {
    /// `child` was started with `process_group(0)`, and nobody has waited for it, so that no other process has its id.
    pub fn of(child: &Child) -> Self {
        Self(child.id().and_then(|id| i32::try_from(id).ok()).map(Pid::from_raw))
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(group) = self.0.take() {
            // Not SIGKILL, after which a program leaves its temporary files behind. It may have ended already.
            let _ = killpg(group, Signal::SIGTERM);
        }
    }
}

/// Runs `command` without input, and ends it after `limit` or when the caller stops waiting.
pub async fn run(command: &mut Command, limit: Duration) -> Result<(), ProgramError> {
    run_with_output(command, Stdio::null(), limit).await
}

/// Like [`run`], with its standard output going to `output`.
pub async fn run_with_output(command: &mut Command, output: Stdio, limit: Duration) -> Result<(), ProgramError> {
    command.process_group(0).stdin(Stdio::null()).stdout(output).stderr(Stdio::piped());
    let mut running = command.spawn().map_err(ProgramError::Start)?;
    let mut group = ProcessGroup::of(&running);
    // A task of its own, as a program that is ended may print while it cleans up, and would die of a closed pipe.
    let reading = crate::spawn(last_line(running.stderr.take()));
    let ended = timeout(limit, async { tokio::join!(reading, running.wait()) }).await;
    let (last_line, status) = ended.map_err(|_| ProgramError::Late(limit))?;
    group.0 = None;
    match status.map_err(ProgramError::Start)? {
        status if status.success() => Ok(()),
        status => Err(ProgramError::Failed { status, last_line: last_line.unwrap_or_default() }),
    }
}

/// The last line that a program prints, however much it prints.
async fn last_line(stderr: Option<ChildStderr>) -> String {
    let (mut kept, mut buffer) = (Vec::new(), [0; 4096]);
    if let Some(mut stderr) = stderr {
        while let Ok(count @ 1..) = stderr.read(&mut buffer).await {
            kept.extend_from_slice(&buffer[..count]);
            kept.drain(..kept.len().saturating_sub(MAX_STDERR));
        }
    }
    let text = String::from_utf8_lossy(&kept);
    text.lines().rev().map(str::trim).find(|line| !line.is_empty()).unwrap_or("it printed nothing").to_owned()
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Instant;

    use super::*;

    async fn shell(script: &str, limit: Duration) -> Result<(), String> {
        run(Command::new("sh").args(["-c", script]), limit).await.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_failure_gives_the_last_line_however_much_was_printed() {
        let limit = Duration::from_secs(60);
        assert_eq!(shell("yes noise | head -c 300000 >&2", limit).await, Ok(()));
        let failed = shell("yes noise | head -c 300000 >&2; echo 'no such zone' >&2; exit 3", limit).await;
        assert_eq!(failed.unwrap_err(), "failed with exit status: 3: no such zone");
        let missing = run(&mut Command::new("/no/such/program"), limit).await.unwrap_err().to_string();
        assert!(missing.starts_with("cannot be run: "), "{missing}");
    }

    #[tokio::test]
    async fn a_program_that_hangs_is_ended_with_what_it_has_started() {
        assert_eq!(shell("sleep 1000", Duration::from_millis(1)).await.unwrap_err(), "took longer than 1ms");
        let folder = tempfile::tempdir().unwrap();
        let [begun, ended] = ["begun", "ended"].map(|name| folder.path().join(name));
        let [begins, ends] = [&begun, &ended].map(|file| format!("touch {}", file.display()));
        let script = format!("(trap '{ends}; exit' TERM; {begins}; while :; do sleep 0.01; done) & wait");
        tokio::select! {
            done = shell(&script, Duration::from_secs(60)) => panic!("{done:?}"),
            () = until_there(&begun) => {}
        }
        until_there(&ended).await;
    }

    async fn until_there(path: &Path) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !path.exists() {
            assert!(Instant::now() < deadline, "there is no {}", path.display());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}
