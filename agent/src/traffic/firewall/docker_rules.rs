//! Notices when Docker's own rules are gone. Only a restart of Docker restores them, and that restarts all containers of the machine, so
//! it is left to people.
//!
//! Docker may have no rules in iptables at all, with `"iptables": false` or its nftables backend. So they only count as missing if they
//! were seen since Docker has started.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::host::iptables::iptables;

/// Docker writes it at each start.
const PID_FILE: &str = "/var/run/docker.pid";

pub(super) struct DockerRules {
    pub(super) pid_file: PathBuf,
    /// An empty file with the time of `seen`, for the next run of the agent.
    marker: PathBuf,
    /// The start of Docker whose rules were seen; 1970 if it has no such file.
    seen: Option<SystemTime>,
}

impl DockerRules {
    pub(super) fn new(data_dir: &Path) -> Self {
        let marker = data_dir.join("docker-rules-seen");
        Self { pid_file: PID_FILE.into(), seen: modified(&marker), marker }
    }

    /// Whether the rules for the containers on `bridge` are gone.
    pub(super) async fn are_missing(&mut self, bridge: &str) -> Result<bool, String> {
        let started = modified(&self.pid_file);
        let were_seen = self.seen == Some(started.unwrap_or(UNIX_EPOCH));
        if !are_present(bridge).await? {
            // `docker network prune` removes them with the bridge.
            return Ok(were_seen && Path::new("/sys/class/net").join(bridge).exists());
        }
        if !were_seen {
            self.seen = Some(started.unwrap_or(UNIX_EPOCH));
            if let Some(Err(error)) = started.map(|at| File::create(&self.marker)?.set_modified(at)) {
                tracing::warn!(%error, file = %self.marker.display(), "cannot note that Docker has its firewall rules");
            }
        }
        Ok(false)
    }
}

async fn are_present(bridge: &str) -> Result<bool, String> {
    let (nat, filter) = (iptables("-t nat -S POSTROUTING").await?, iptables("-S FORWARD").await?);
    let masquerades = nat.lines().any(|rule| rule.contains(bridge) && rule.ends_with("-j MASQUERADE"));
    // Since Docker 28 the rules of its networks are in a chain of their own.
    Ok(masquerades && (filter.contains(bridge) || filter.contains("-j DOCKER-FORWARD")))
}

/// In whole seconds, which every file system stores.
fn modified(file: &Path) -> Option<SystemTime> {
    let since = file.metadata().ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(UNIX_EPOCH + Duration::from_secs(since.as_secs()))
}
