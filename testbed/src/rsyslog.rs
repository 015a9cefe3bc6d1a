//! A syslog server on loopback: Debian's rsyslog, as `hack/rsyslog.sh` runs it.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::cluster::PATIENCE;
use crate::ports::free_ports;
use crate::until;

pub struct Rsyslog {
    pub address: SocketAddr,
    folder: TempDir,
    process: Option<Child>,
}

fn script() -> Command {
    Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../hack/rsyslog.sh"))
}

impl Rsyslog {
    /// Unpacks it if it is missing.
    pub fn usable() -> Result<()> {
        let output = script().output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    pub fn start() -> Result<Self> {
        let mut server = Self { address: free_ports(1)?[0], folder: tempfile::tempdir()?, process: None };
        server.restart()?;
        Ok(server)
    }

    pub fn kill(&mut self) -> Result<()> {
        if let Some(mut process) = self.process.take() {
            process.kill()?;
            process.wait()?;
        }
        Ok(())
    }

    /// It keeps the messages that it has.
    pub fn restart(&mut self) -> Result<()> {
        self.kill()?;
        let mut command = script();
        command.arg(self.folder.path()).arg(self.address.port().to_string()).stdin(Stdio::null());
        self.process = Some(command.spawn()?);
        until("rsyslog", PATIENCE, || Ok(TcpStream::connect(self.address).map(drop)?))
    }

    /// Succeeds if a message, written as `APP|PROCESS|STRUCTURED DATA|TEXT`, contains all `parts`.
    pub fn has(&self, parts: &[&str]) -> Result<()> {
        let messages = std::fs::read_to_string(self.folder.path().join("messages")).context("it has no message")?;
        ensure!(messages.lines().any(|line| parts.iter().all(|part| line.contains(part))), "it has {messages:.2000}");
        Ok(())
    }

    pub fn until_has(&self, parts: &[&str]) -> Result<()> {
        until(&format!("{parts:?} at rsyslog"), PATIENCE, || self.has(parts))
    }
}

impl Drop for Rsyslog {
    fn drop(&mut self) {
        // Fails if it has ended.
        let _ = self.kill();
    }
}
