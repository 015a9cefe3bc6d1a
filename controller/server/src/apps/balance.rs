//! Moves apps with `[placement] balance` to hosts that have joined or returned, one app after the other.

use std::collections::HashMap;
use std::time::Duration;

use pontoon_consensus::{Proposer, StateFeed};
use pontoon_core::State;
use pontoon_core::command::Restart;
use pontoon_core::placement::balance::{self, Bounds};
use pontoon_model::{App, AppName, Host, Release, Timestamp};
use tokio::time::{Instant, sleep};

use crate::leader::{LeaderTask, Term};

const CHECK_EVERY: Duration = Duration::from_secs(30);
/// A host gets nothing before it has been there for so long: it may be one that comes and goes.
const SETTLED_AFTER: Duration = Duration::from_secs(5 * 60);
/// An app is not moved again so soon.
const REST: Duration = Duration::from_secs(60 * 60);

pub(crate) struct BalanceKeeper {
    pub(crate) feed: StateFeed,
    pub(crate) proposer: Proposer,
    /// When this controller last moved each app, also in earlier terms.
    pub(crate) moved: HashMap<AppName, Instant>,
}

impl LeaderTask for BalanceKeeper {
    const NAME: &'static str = "host rebalancing";

    async fn lead(&mut self, _: &Term) {
        loop {
            sleep(CHECK_EVERY).await;
            self.moved.retain(|_, at| at.elapsed() < REST);
            let now = self.feed.now();
            let next = self.feed.look(|state| next(state, now, |app| !self.moved.contains_key(app)));
            let Some(app) = next else { continue };
            tracing::info!(%app, "moving an app, to spread servos more evenly");
            match self.proposer.propose(Restart { app: app.clone() }.into()).await {
                Ok(_) => drop(self.moved.insert(app, Instant::now())),
                Err(error) => tracing::debug!(%error, %app, "could not move an app; trying again"),
            }
        }
    }
}

/// The next app to move; `None` while another is being deployed.
fn next(state: &State, now: Timestamp, may_move: impl Fn(&AppName) -> bool) -> Option<AppName> {
    let wants = |app: &App, release: &Release| release.settings.placement.balance && may_move(&app.name);
    let has_settled = |host: &Host| now.since(host.registered_at) >= SETTLED_AFTER;
    let is_quiet = state.apps().all(|app| app.deployment.is_none());
    is_quiet.then(|| balance::next(state, &Bounds { may_move: &wants, may_fill: &has_settled }))?
}
