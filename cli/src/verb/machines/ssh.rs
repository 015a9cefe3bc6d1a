//! Commands on the cluster's machines, over SSH.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use tokio::process::Command;
use tokio::time::timeout;

/// How long a short command may take.
const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Args)]
pub struct Ssh {
    /// SSH command with its options, e.g. `ssh -l admin`
    #[arg(long = "ssh", value_name = "COMMAND", default_value = "ssh")]
    command: String,
}

impl Ssh {
    /// What a short command prints on a machine.
    pub async fn run(&self, machine: &str, line: &str) -> anyhow::Result<String> {
        self.feed(machine, line, None, PATIENCE).await
    }

    /// What a command prints that reads `input`.
    pub async fn feed(
        &self,
        machine: &str,
        line: &str,
        input: Option<&Path>,
        patience: Duration,
    ) -> anyhow::Result<String> {
        let ssh = &self.command;
        let mut words = ssh.split_whitespace();
        let program = words.next().context("--ssh is empty")?;
        let input = match input {
            Some(path) => std::fs::File::open(path).with_context(|| format!("cannot read {}", path.display()))?.into(),
            None => Stdio::null(),
        };
        let mut command = Command::new(program);
        command.args(words).args(["-o", "BatchMode=yes", "-o", "ConnectTimeout=10", machine, line]);
        command.stdin(input).kill_on_drop(true);
        let output = timeout(patience, command.output())
            .await
            .with_context(|| format!("`{ssh} {machine}` has not answered within {} s", patience.as_secs()))?
            .with_context(|| format!("cannot start {program}"))?;
        if !output.status.success() {
            let why = String::from_utf8_lossy(&output.stderr);
            bail!("`{ssh} {machine}` failed with {}: {}", output.status, why.trim());
        }
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }
}

/// A command that runs a shell script as root, with sudo if necessary. The script must be free of single quotes.
pub fn as_root(script: &str, arguments: &[&str]) -> String {
    let run = format!("sh -c '{script}' pontoon {}", arguments.join(" "));
    // `-n`: a question for a password could not be answered.
    format!("if [ \"$(id -u)\" = 0 ]; then {run}; else sudo -n {run}; fi")
}
