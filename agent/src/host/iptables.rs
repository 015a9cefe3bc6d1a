//! Runs iptables and its sibling programs.

use std::io;
use std::process::{Output, Stdio};
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// How long iptables waits for the lock that other programs may hold: seconds, for its option `--wait`.
pub(crate) const LOCK_WAIT: &str = "5";

/// Timeout of a whole iptables command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) async fn iptables(arguments: &str) -> Result<String, String> {
    let mut command = command("iptables");
    command.args(["--wait", LOCK_WAIT]).args(arguments.split(' ')).stdin(Stdio::null());
    check_output("iptables", with_timeout(command.output()).await)
}

/// Applies `rules` and leaves all others alone.
pub(crate) async fn restore(program: &str, rules: &str) -> Result<(), String> {
    let mut command = command(program);
    command.args(["--noflush", "--wait", LOCK_WAIT]).stdin(Stdio::piped());
    let output = with_timeout(async {
        let mut child = command.spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(rules.as_bytes()).await?;
        }
        child.wait_with_output().await
    });
    check_output(program, output.await).map(drop)
}

pub(crate) fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    command
}

pub(crate) async fn with_timeout(output: impl Future<Output = io::Result<Output>>) -> io::Result<Output> {
    tokio::time::timeout(COMMAND_TIMEOUT, output).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Returns what the program has printed, or why it failed and what to do.
pub(crate) fn check_output(program: &str, output: io::Result<Output>) -> Result<String, String> {
    match output {
        Ok(output) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(output) => {
            let text = String::from_utf8_lossy(&output.stderr);
            let first = text.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or("without a message");
            Err(format!(
                "{program} failed ({first}); the agent must run as root, and the kernel must have the table mangle"
            ))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(format!("{program} is not installed; install the package iptables"))
        }
        Err(error) => Err(format!("cannot run {program}: {error}")),
    }
}
