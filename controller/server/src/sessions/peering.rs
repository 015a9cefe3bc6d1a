//! Records in the state what machines report about themselves: how other balancers reach a balancer, which addresses it
//! connects from, whether a host's ports are open.

use std::time::Duration;

use pontoon_core::{Command, State, command};
use pontoon_kit::next_tick;
use pontoon_model::{BalancerName, Reach};
use tokio::sync::watch;
use tokio::time::timeout;

use super::SESSION_TIMEOUT;
use pontoon_consensus::{Proposer, StateFeed};

/// How often it is checked whether something is left to record: a new cluster reaches the feature level for it within
/// seconds.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Keeps a balancer's peer address recorded, once every member can decode it. Never returns.
pub(super) async fn keep_peer(feed: StateFeed, proposer: Proposer, name: &BalancerName, reach: Option<Reach>) {
    loop {
        if !feed.look(|state| is_known(state, name, reach)) {
            propose(&feed, &proposer, command::RegisterPeer { name: name.clone(), reach }.into()).await;
        }
        next_tick(CHECK_EVERY).await;
    }
}

/// Keeps the latest value of `reported` recorded; `update` returns the command for it if the state differs. Never
/// returns.
pub(super) async fn keep_recorded<T>(
    feed: &StateFeed,
    proposer: &Proposer,
    mut reported: watch::Receiver<Option<T>>,
    update: impl Fn(&State, &T) -> Option<Command>,
) {
    loop {
        let command = reported.borrow_and_update().as_ref().and_then(|value| feed.look(|state| update(state, value)));
        if let Some(command) = command {
            propose(feed, proposer, command).await;
        }
        tokio::select! {
            Ok(()) = reported.changed() => {}
            () = next_tick(CHECK_EVERY) => {}
        }
    }
}

/// Proposes a command if every member can decode it. Failures are only logged: the caller tries again.
async fn propose(feed: &StateFeed, proposer: &Proposer, command: Command) {
    if feed.look(|state| command.level() > state.feature_level()) {
        return;
    }
    let name = command.name();
    match timeout(SESSION_TIMEOUT, proposer.propose(command)).await {
        // Waits until this controller has applied it, so that it is not proposed again.
        Ok(Ok((_, index))) => drop(timeout(CHECK_EVERY, feed.at(index)).await),
        Ok(Err(error)) => tracing::debug!(%error, "{name} was not committed"),
        Err(_) => tracing::debug!("{name} was not committed: no answer"),
    }
}

fn is_known(state: &State, name: &BalancerName, reach: Option<Reach>) -> bool {
    state.edge().peer(name).map(|row| row.reach) == reach
}
