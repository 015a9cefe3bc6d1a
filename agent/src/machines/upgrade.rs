//! Upgrades this machine for a client that cannot reach it over SSH.
//!
//! systemd runs the script in a unit of its own, since the agent's unit cannot write to /usr, and is restarted. The script goes back by itself
//! unless the new agent is reached: nobody else could.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pontoon_kit::{file, program};
use pontoon_model::{Installation, UpgradeState, UpgradeStep};
use pontoon_proto::tunnels::STALL_TIMEOUT;
use pontoon_proto::{Tunnel, TunnelPart};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::host::disk;
use crate::host::new_folder::remove;

const UNIT: &str = "pontoon-upgrade";
/// For programs that only ask or tell systemd something.
const PATIENCE: Duration = Duration::from_secs(20);
/// In bytes: several times a package that is not optimized.
const MAX_FILE: u64 = 1 << 30;

#[derive(Clone)]
pub(crate) struct Upgrader {
    /// Has the files that the script describes for `try`.
    pub(crate) folder: PathBuf,
}

impl Upgrader {
    pub(crate) async fn serve(self, step: UpgradeStep, mut tunnel: Tunnel) {
        let serving = async {
            let before = self.describe().await?;
            tunnel.sender.send(TunnelPart::Accepted).await?;
            match step {
                UpgradeStep::Show => {}
                UpgradeStep::Try { previous, seconds } => self.begin(&before, previous, seconds, &mut tunnel).await?,
                UpgradeStep::Keep => self.keep().await?,
            }
            let now = if step == UpgradeStep::Show { before } else { self.describe().await? };
            tunnel.sender.send(TunnelPart::Data(serde_json::to_vec(&now)?.into())).await
        };
        let result = serving.await;
        tunnel.close(result).await;
    }

    async fn describe(&self) -> io::Result<Installation> {
        // Otherwise the script would upgrade another agent's program.
        if !fs::read_to_string("/proc/self/cgroup")?.contains("/pontoon-agent.service") {
            return Err(io::Error::other("its agent is not run by the systemd service pontoon-agent"));
        }
        let about = Command::new("sh")
            .args(["-c", Installation::SCRIPT, "pontoon", "about", "agent"])
            .kill_on_drop(true)
            .output();
        let about = timeout(PATIENCE, about).await??;
        let found = Installation::parse(&String::from_utf8_lossy(&about.stdout));
        let found = found.ok_or_else(|| io::Error::other(String::from_utf8_lossy(&about.stderr).trim().to_owned()))?;
        // In this order: the script writes its last state before it ends.
        let is_running = is_running().await;
        let upgrade = self.state().map(|state| match state {
            UpgradeState::Installing | UpgradeState::Waiting if !is_running => UpgradeState::Interrupted,
            state => state,
        });
        Ok(Installation { upgrade, error: last_lines(&self.folder.join("errors")), ..found })
    }

    fn state(&self) -> Option<UpgradeState> {
        serde_json::from_value(fs::read_to_string(self.folder.join("state")).ok()?.trim().into()).ok()
    }

    async fn begin(&self, own: &Installation, previous: bool, seconds: u32, tunnel: &mut Tunnel) -> io::Result<()> {
        file::make_private_folder(&self.folder)?;
        let lock = fs::File::open(&self.folder)?;
        if lock.try_lock().is_err() || is_running().await {
            return Err(io::Error::other("another upgrade is running there; wait until it is kept or undone"));
        }
        for old in ["state", "errors", "keep"] {
            remove(&self.folder.join(old))?;
        }
        let (received, script) = (self.folder.join("file"), self.folder.join("upgrade.sh"));
        receive(&received, tunnel).await.inspect_err(|_| drop(remove(&received)))?;
        // As a file, since systemd expands variables in arguments.
        fs::write(&script, Installation::SCRIPT)?;
        fs::write(self.folder.join("state"), "installing")?;
        let kind = if previous { "previous" } else { own.kind.word() };
        tracing::warn!(kind, "upgrading this machine, as a cluster admin has asked");
        let mut start = Command::new("systemd-run");
        start.args(["--quiet", "--collect", "--unit", UNIT, "sh"]).arg(script).args(["try", kind, &own.program]);
        start.arg(&self.folder).arg(seconds.to_string());
        program::run(&mut start, PATIENCE).await.map_err(|error| io::Error::other(format!("systemd-run {error}")))
    }

    /// Returns once the script has seen it, or has given up.
    async fn keep(&self) -> io::Result<()> {
        fs::write(self.folder.join("keep"), "")?;
        let seen = async {
            while self.state() == Some(UpgradeState::Waiting) {
                sleep(Duration::from_millis(100)).await;
            }
        };
        Ok(timeout(PATIENCE, seen).await?)
    }
}

async fn is_running() -> bool {
    program::run(Command::new("systemctl").args(["is-active", "--quiet", UNIT]), PATIENCE).await.is_ok()
}

async fn receive(path: &Path, tunnel: &mut Tunnel) -> io::Result<()> {
    let (mut file, mut size) = (tokio::fs::File::create(path).await?, 0);
    while let Some(data) = timeout(STALL_TIMEOUT, tunnel.receiver.data()).await?? {
        size += data.len() as u64;
        if size > MAX_FILE {
            return Err(io::Error::other("the file is larger than 1 GiB, so it is not Pontoon"));
        }
        disk::check_room(path, data.len() as u64)?;
        file.write_all(&data).await?;
    }
    file.flush().await
}

fn last_lines(path: &Path) -> Option<String> {
    let text = String::from_utf8_lossy(&fs::read(path).ok()?).into_owned();
    let lines: Vec<_> = text.lines().collect();
    Some(lines[lines.len().saturating_sub(5)..].join(" ")).filter(|text| !text.is_empty())
}
