//! Single rules for what comes from the containers on a bridge.

use std::net::Ipv4Addr;

use super::iptables::iptables;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BridgeRule {
    /// Drops connections to port 80 of this address.
    BlockHttp(Ipv4Addr),
    /// Limits the TCP segment size that containers announce to what the host's route carries. For networks with too large an
    /// [MTU](super::mtu), which Docker cannot change.
    ClampMss,
}

impl BridgeRule {
    /// The metadata service of the cloud gives the credentials of the machine to whoever asks. It has the same address at EC2, Google,
    /// Azure, DigitalOcean, Hetzner and others. Google's also answers DNS there, so only HTTP is blocked.
    pub(crate) const BLOCK_METADATA: Self = Self::BlockHttp(Ipv4Addr::new(169, 254, 169, 254));

    /// Adds the rule for containers on the network interface `bridge`, if it is missing.
    pub(crate) async fn ensure(self, bridge: &str) -> Result<(), String> {
        match self.change("-C", bridge).await {
            Ok(()) => Ok(()),
            Err(_) => self.change("-I", bridge).await,
        }
    }

    /// For a network that is not ours. Each call adds a rule of its own, so they may overlap.
    pub(crate) async fn add_for_now(self, bridge: &str) -> Result<TemporaryRule, String> {
        self.change("-I", bridge).await?;
        Ok(TemporaryRule { rule: self, bridge: bridge.to_owned() })
    }

    pub(crate) async fn remove(self, bridge: &str) {
        // Fails only if there is no rule.
        let _ = self.change("-D", bridge).await;
    }

    /// What happens without the rule.
    pub(crate) fn risk(self) -> &'static str {
        match self {
            Self::BlockHttp(_) => {
                "apps and builds can read this machine's credentials from the metadata service of its cloud"
            }
            Self::ClampMss => "downloads may hang in containers whose network has a larger MTU than this host",
        }
    }

    async fn change(self, what: &str, bridge: &str) -> Result<(), String> {
        let rule = match self {
            Self::BlockHttp(address) => format!("PREROUTING -i {bridge} -d {address} -p tcp --dport 80 -j DROP"),
            Self::ClampMss => {
                format!("FORWARD -i {bridge} -p tcp --tcp-flags SYN,RST SYN -j TCPMSS --clamp-mss-to-pmtu")
            }
        };
        iptables(&format!("-t mangle {what} {rule}")).await.map(drop)
    }
}

/// Removes its rule when dropped.
pub(crate) struct TemporaryRule {
    rule: BridgeRule,
    bridge: String,
}

impl Drop for TemporaryRule {
    fn drop(&mut self) {
        let (rule, bridge) = (self.rule, std::mem::take(&mut self.bridge));
        pontoon_kit::spawn(async move { rule.remove(&bridge).await });
    }
}
