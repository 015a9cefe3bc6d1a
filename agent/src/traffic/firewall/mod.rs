//! Lets only the cluster's balancers connect to the servos of this host. The servos speak plain HTTP, and Docker
//! publishes their ports regardless of the host's own firewall.
//!
//! [`chain`] manages the iptables chain for it. [`BridgeRule`] has the rules for what containers send. All are set again when
//! another firewall [`flushes`] them; [`docker_rules`] are reported instead.

mod chain;
mod docker_rules;
mod flushes;
pub(crate) mod redirect;
#[cfg(test)]
mod tests;
pub(crate) mod walls;

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::{Network, file};
use pontoon_model::wire;
use pontoon_proto::{AgentMessage, BalancerSources};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::host::bridge_rule::BridgeRule;
use crate::host::mtu;
use crate::runtime::Runtime;
use chain::Chain;
use docker_rules::DockerRules;
use flushes::Flushes;

/// Interval of checks whether the rules still exist: reloading another firewall may delete them.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The interval while Docker's rules are missing, and the host gets no servos.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(5);
/// After a flush, for the other firewall to load its own rules.
const RELOAD_TIME: Duration = Duration::from_secs(1);

/// The addresses that balancers connect from; `None` until a controller has sent them.
pub(crate) type Sources = Option<BalancerSources>;
/// The report to the controllers; `None` until the state of the firewall is known.
pub(crate) type FirewallReport = Option<AgentMessage>;

pub(crate) struct Firewall {
    /// `None` if the servos listen on loopback, which other machines cannot reach.
    chain: Option<Chain>,
    always: Vec<Network>,
    file: PathBuf,
    blocks_metadata: bool,
    docker_rules: DockerRules,
    /// Whether Docker's rules are gone.
    flushed: watch::Sender<bool>,
    runtime: Option<Arc<dyn Runtime>>,
}

impl Firewall {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            chain: (!config.listen_ip.is_loopback()).then(|| Chain::new(config)),
            always: config.allow_from.clone(),
            file: config.data_dir.join("balancers"),
            blocks_metadata: blocks_metadata(config),
            docker_rules: DockerRules::new(&config.data_dir),
            flushed: watch::Sender::new(false),
            runtime: None,
        }
    }

    /// Also protects what this runtime runs.
    pub(crate) fn with(self, runtime: Arc<dyn Runtime>) -> Self {
        Self { runtime: Some(runtime), ..self }
    }

    /// Whether Docker's rules are gone.
    pub(crate) fn flushed(&self) -> watch::Receiver<bool> {
        self.flushed.subscribe()
    }

    fn bridge_rules(&self) -> Vec<(BridgeRule, String)> {
        let bridges = self.runtime.iter().flat_map(|runtime| [runtime.bridge(), runtime.group_bridges()]).flatten();
        let rules =
            [self.blocks_metadata.then_some(BridgeRule::BLOCK_METADATA), mtu::reduced().map(|_| BridgeRule::ClampMss)];
        bridges.flat_map(|bridge| rules.into_iter().flatten().map(move |rule| (rule, bridge.clone()))).collect()
    }

    /// `failed`: the rules that the last call could not set, and has warned of.
    async fn keep_bridge_rules(&self, failed: &mut BTreeSet<BridgeRule>) {
        let known = std::mem::take(failed);
        for (rule, bridge) in self.bridge_rules() {
            if let Err(why) = rule.ensure(&bridge).await
                && failed.insert(rule)
                && !known.contains(&rule)
            {
                tracing::warn!(why, "{}", rule.risk());
            }
        }
    }

    async fn check_docker_rules(&mut self) {
        let Some(bridge) = self.runtime.as_ref().and_then(|runtime| runtime.bridge()) else { return };
        // If iptables does not work, the chain reports that.
        let Ok(are_missing) = self.docker_rules.are_missing(&bridge).await else { return };
        if self.flushed.send_if_modified(|flushed| std::mem::replace(flushed, are_missing) != are_missing) {
            match are_missing {
                true => tracing::error!(
                    "Docker's firewall rules are gone: this host takes no new servos until `systemctl restart docker` restores them"
                ),
                false => tracing::info!(
                    "this host takes new servos again, as Docker was restarted or has its firewall rules"
                ),
            }
        }
    }

    /// The last list from a controller, saved by an earlier run.
    pub(crate) fn remembered(&self) -> Sources {
        let read = file::read_if_there(&self.file)
            .and_then(|bytes| bytes.map(|bytes| wire::decode(&bytes).map_err(io::Error::other)).transpose());
        read.unwrap_or_else(|error| {
            tracing::warn!(%error, file = %self.file.display(), "cannot read the saved addresses of balancers; the controllers will send them again");
            None
        })
    }

    /// Keeps the rules up to date with the newest list, until `end`. Without a list nothing is blocked, as that would
    /// block the balancers too.
    pub(crate) async fn maintain(
        mut self,
        mut sources: watch::Receiver<Sources>,
        report: watch::Sender<FirewallReport>,
        end: CancellationToken,
    ) {
        let Some(chain) = &self.chain.take() else {
            report.send_replace(Some(AgentMessage::OpenPorts { why: None }));
            return end.cancelled().await;
        };
        let (mut applied, mut failed, flushes) = (None, BTreeSet::new(), Flushes::subscribe());
        loop {
            self.keep_bridge_rules(&mut failed).await;
            self.check_docker_rules().await;
            let wanted = sources.borrow_and_update().clone();
            let result = match (chain.is_in_place().await, &wanted) {
                (Ok(true), Some(_)) if applied == wanted => Ok(()),
                (Ok(_), Some(wanted)) => self.admit(chain, wanted).await,
                (checked, _) => checked.map(drop),
            };
            match result {
                Ok(()) if wanted.is_none() => {}
                Ok(()) => {
                    applied = wanted;
                    publish(&report, None);
                }
                Err(why) => publish(&report, Some(why)),
            }
            let interval = if *self.flushed.borrow() { RECOVERY_INTERVAL } else { CHECK_INTERVAL };
            tokio::select! {
                Ok(()) = sources.changed() => {}
                () = flushes.next() => {
                    tokio::time::sleep(RELOAD_TIME).await;
                    flushes.clear();
                }
                () = tokio::time::sleep(interval) => {}
                () = end.cancelled() => return,
            }
        }
    }

    async fn admit(&self, chain: &Chain, sources: &BalancerSources) -> Result<(), String> {
        let balancers = sources.addresses.iter().map(|address| Network::from(*address));
        chain.admit(balancers.chain(self.always.iter().copied())).await?;
        tracing::info!(addresses = sources.addresses.len(), "only balancers can connect to this host's servos");
        let written = wire::encode(sources).map_err(io::Error::other);
        if let Err(error) = written.and_then(|bytes| file::replace(&self.file, &bytes, 0o600)) {
            tracing::warn!(%error, file = %self.file.display(), "cannot save the addresses of balancers; after a reboot, the ports are open until a controller is reached");
        }
        Ok(())
    }

    /// Removes the rules, for a host that no longer runs servos.
    pub(crate) async fn remove(&self) {
        redirect::clean_up().await;
        for (rule, bridge) in self.bridge_rules() {
            rule.remove(&bridge).await;
        }
        if let Some(chain) = &self.chain
            && let Err(why) = chain.remove().await
        {
            tracing::warn!(why, "cannot remove the agent's firewall rules; they are gone after a reboot");
        }
    }
}

pub(crate) fn blocks_metadata(config: &Config) -> bool {
    !config.allow_metadata && !config.listen_ip.is_loopback()
}

fn publish(report: &watch::Sender<FirewallReport>, why: Option<String>) {
    if let Some(why) = &why
        && !matches!(&*report.borrow(), Some(AgentMessage::OpenPorts { why: Some(known) }) if known == why)
    {
        tracing::warn!("anyone can connect to this host's servos, bypassing the balancers: {why}");
    }
    let message = Some(AgentMessage::OpenPorts { why });
    report.send_if_modified(|known| {
        let changed = *known != message;
        *known = message;
        changed
    });
}
