//! Lets only the cluster's balancers connect to the servos of this host. The servos speak plain HTTP, and Docker
//! publishes their ports regardless of the host's own firewall.
//!
//! [`chain`] manages the iptables chain for it. [`metadata`] protects the credentials of the machine.

mod chain;
mod metadata;
pub(crate) mod redirect;
#[cfg(test)]
mod tests;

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
use crate::runtime::Runtime;
use chain::Chain;
use metadata::Metadata;
pub(crate) use metadata::TemporaryBlock;

/// Interval of checks whether the rules still exist: reloading another firewall may delete them.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The addresses that balancers connect from; `None` until a controller has sent them.
pub(crate) type Sources = Option<BalancerSources>;
/// The report to the controllers; `None` until the state of the firewall is known.
pub(crate) type FirewallReport = Option<AgentMessage>;

pub(crate) struct Firewall {
    /// `None` if the servos listen on loopback, which other machines cannot reach.
    chain: Option<Chain>,
    always: Vec<Network>,
    file: PathBuf,
    /// `None` if servos may use the metadata service of the cloud.
    metadata: Option<Metadata>,
    runtime: Option<Arc<dyn Runtime>>,
}

impl Firewall {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            chain: (!config.listen_ip.is_loopback()).then(|| Chain::new(config)),
            always: config.allow_from.clone(),
            file: config.data_dir.join("balancers"),
            metadata: blocks_metadata(config).then(Metadata::default),
            runtime: None,
        }
    }

    /// Also protects what this runtime runs.
    pub(crate) fn with(self, runtime: Arc<dyn Runtime>) -> Self {
        Self { runtime: Some(runtime), ..self }
    }

    fn bridges(&self) -> Option<(&Metadata, Vec<String>)> {
        let runtime = self.runtime.as_ref()?;
        Some((self.metadata.as_ref()?, runtime.bridge().into_iter().chain(runtime.group_bridges()).collect()))
    }

    async fn protect_metadata(&self, has_warned: &mut bool) {
        let Some((metadata, bridges)) = self.bridges() else { return };
        let mut blocked = Ok(());
        for bridge in bridges {
            blocked = blocked.and(metadata.block(&bridge).await);
        }
        if let Err(why) = blocked.as_ref().map_err(String::as_str)
            && !*has_warned
        {
            tracing::warn!(
                why,
                "apps and builds can read this machine's credentials from the metadata service of its cloud"
            );
        }
        *has_warned = blocked.is_err();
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
        self,
        mut sources: watch::Receiver<Sources>,
        report: watch::Sender<FirewallReport>,
        end: CancellationToken,
    ) {
        let Some(chain) = &self.chain else {
            report.send_replace(Some(AgentMessage::OpenPorts { why: None }));
            return end.cancelled().await;
        };
        let (mut applied, mut has_warned) = (None, false);
        loop {
            self.protect_metadata(&mut has_warned).await;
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
            tokio::select! {
                Ok(()) = sources.changed() => {}
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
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
        if let Some((metadata, bridges)) = self.bridges() {
            for bridge in bridges {
                metadata.unblock(&bridge).await;
            }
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
