//! Keeps servos and builds away from the metadata service of the cloud, which gives the credentials of the machine to whoever asks.

use std::net::Ipv4Addr;
use std::process::Stdio;

use super::chain::{LOCK_WAIT, check_output, command, with_timeout};

/// The same at EC2, Google, Azure, DigitalOcean, Hetzner and others.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 169, 254);
const PROGRAM: &str = "iptables";

/// Drops connections from containers to the metadata service. Google's also answers DNS at this address, so only HTTP is blocked.
pub(super) struct Metadata {
    pub(super) address: Ipv4Addr,
}

impl Default for Metadata {
    fn default() -> Self {
        Self { address: ADDRESS }
    }
}

impl Metadata {
    /// Adds the rule for containers on the network interface `bridge`, if it is missing.
    pub(super) async fn block(&self, bridge: &str) -> Result<(), String> {
        match self.change("-C", bridge).await {
            Ok(_) => Ok(()),
            Err(_) => self.change("-I", bridge).await.map(drop),
        }
    }

    pub(super) async fn unblock(&self, bridge: &str) {
        // Fails only if there is no rule.
        let _ = self.change("-D", bridge).await;
    }

    async fn change(&self, what: &str, bridge: &str) -> Result<String, String> {
        let address = self.address.to_string();
        let rule = ["-i", bridge, "-d", &address, "-p", "tcp", "--dport", "80", "-j", "DROP"];
        let mut command = command(PROGRAM);
        command.args(["--wait", LOCK_WAIT, "-t", "mangle", what, "PREROUTING"]).args(rule).stdin(Stdio::null());
        check_output(PROGRAM, with_timeout(command.output()).await)
    }
}

/// Blocks the metadata service on a network that is not ours, until it is dropped. Each adds a rule of its own, so they may overlap.
pub(crate) struct TemporaryBlock {
    bridge: String,
}

impl TemporaryBlock {
    pub(crate) async fn on(bridge: String) -> Result<Self, String> {
        Metadata::default().change("-I", &bridge).await?;
        Ok(Self { bridge })
    }
}

impl Drop for TemporaryBlock {
    fn drop(&mut self) {
        let bridge = std::mem::take(&mut self.bridge);
        tokio::spawn(async move { Metadata::default().unblock(&bridge).await });
    }
}
