//! Records a controller's addresses in the state after it has started or moved.

use std::time::Duration;

use pontoon_core::{Command, command};
use pontoon_kit::{Backoff, IpOrName, file};
use pontoon_model::ControllerId;
use tokio::sync::watch;

use super::Advertised;
use crate::config::Config;
use pontoon_consensus::{Leadership, Proposer, StateFeed};

/// First and longest pause between tries.
const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));

/// In the data folder: the `base_domain` of the configuration when it was last committed. Each value is committed once,
/// so that a restart does not undo a later change through the API.
const COMMITTED_BASE_DOMAIN: &str = "base-domain";

/// Announces this controller, and again whenever `advertised` changes.
pub(crate) async fn announce(
    config: Config,
    id: ControllerId,
    proposer: Proposer,
    feed: StateFeed,
    mut leadership: watch::Receiver<Leadership>,
    mut advertised: watch::Receiver<Advertised>,
) {
    loop {
        let Advertised { grpc, rest } = *advertised.borrow_and_update();
        let (name, site) = (config.name.clone(), config.site.clone());
        let dns_name = config.advertise.as_ref().and_then(IpOrName::name).map(str::to_owned);
        let controller = command::RegisterController { id, name, site, grpc, rest, dns_name };
        commit(&config, controller, &proposer, &feed, &mut leadership).await;
        if advertised.changed().await.is_err() {
            return;
        }
    }
}

/// Commits the controller's row and the settings of a new cluster; retries until it succeeds.
async fn commit(
    config: &Config,
    controller: command::RegisterController,
    proposer: &Proposer,
    feed: &StateFeed,
    leadership: &mut watch::Receiver<Leadership>,
) {
    let mut backoff = Backoff::new(RETRY.0, RETRY.1);
    // A controller that joins does not change the cluster's settings.
    let committed = config.data_dir.join(COMMITTED_BASE_DOMAIN);
    let is_new = |wanted: &String| !std::fs::read_to_string(&committed).is_ok_and(|before| before == *wanted);
    let wanted = config.base_domain.clone().filter(|wanted| !config.join && is_new(wanted));
    let settings = wanted.clone().map(|base_domain| command::ChangeSettings { base_domain });
    for command in [Command::from(controller)].into_iter().chain(settings.map(Command::from)) {
        loop {
            if leadership.wait_for(|now| now.leader.is_some()).await.is_err() {
                // Consensus has ended; the controller is stopping.
                return;
            }
            // Usually another controller has committed it.
            let is_set = matches!(&command, Command::ChangeSettings(wanted)
                if feed.snapshot().settings().base_domain == wanted.base_domain);
            if is_set {
                break;
            }
            match proposer.propose(command.clone()).await {
                Ok(_) => break,
                Err(error) => {
                    tracing::warn!(%error, command = command.name(), "could not announce this controller; trying again")
                }
            }
            tokio::time::sleep(backoff.wait()).await;
        }
    }
    if let Some(Err(error)) = wanted.map(|wanted| file::replace(&committed, wanted.as_bytes(), 0o600)) {
        tracing::warn!(%error, file = %committed.display(), "cannot record the base domain; the next start sets it again");
    }
}
