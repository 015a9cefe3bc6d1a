//! Raises the cluster's feature level to what all members support: at once in a new cluster, and after an upgrade a day
//! later or when an admin says so. Followers ask the members too: a leader of the previous version knows nothing of the
//! command that needs the level, and cannot say who holds it back.

mod migration;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use futures_util::future::{BoxFuture, join_all};
use openraft::async_runtime::watch::WatchReceiver;
use pontoon_core::command::RaiseFeatureLevel;
use pontoon_core::{KeyedCommand, State, level};
use pontoon_kit::Backoff;
use pontoon_model::{ControllerId, version};
use pontoon_proto::{DescribeRequest, Described};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use self::migration::Migration;
use super::leadership::Leadership;
use super::peers::Peers;
use super::proposer::{ProposeError, Proposer};
use super::runtime;
use super::state_machine::StateFeed;
use super::types::Raft;

/// Interval between checks, shortest and longest, while the level is below what this controller supports.
const POLL_INTERVAL: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));

/// Timeout of a request; a member that does not answer in time is down or cut off.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// How long an upgrade can be undone: every daily job has run once by then.
const GRACE_PERIOD: Duration = Duration::from_secs(24 * 3600);

/// Why the level is not higher, as of this controller's last check. Clones share it.
#[derive(Debug, Clone, Default)]
pub(super) struct LevelBlockers {
    why: Arc<ArcSwapOption<String>>,
    migration: Migration,
}

impl LevelBlockers {
    /// Explains to a client why its command, which needs a higher level, is refused.
    pub(super) fn explain(&self, needed: u32, now: u32) -> String {
        if migration::is_due(now) {
            return self.migration.explain();
        }
        let why = self.why.load_full();
        let why = why.as_ref().map_or("not all controllers have been asked yet", |why| why.as_str());
        format!("this needs feature level {needed} and the cluster is at {now}: {why}")
    }
}

/// What the members have answered.
struct Support {
    /// The newest level that all who answer can read.
    level: u32,
    /// The newest level that any of them can read.
    highest: u32,
    /// Each member that does not answer or supports no higher level, with the reason.
    blockers: Vec<String>,
}

impl Support {
    fn of_all(&self) -> Result<u32, String> {
        if self.blockers.is_empty() {
            return Ok(self.level);
        }
        Err(format!("held back by {}; all controllers must run a newer version", self.blockers.join(", ")))
    }
}

/// Counts the time since a member last ran an older version. It is not stored, since the state at the older level has no place for
/// it, so a restart of the leader can only lengthen the wait.
struct GracePeriod {
    since: Instant,
}

impl GracePeriod {
    /// How long the cluster stays at `level` yet.
    fn left(&mut self, level: u32, support: &Support, now: Instant) -> Duration {
        if support.level <= level {
            self.since = now;
        }
        // A new cluster has no version to go back to.
        if level == level::FIRST { Duration::ZERO } else { GRACE_PERIOD.saturating_sub(now - self.since) }
    }
}

/// Raises the feature level.
#[derive(Clone)]
pub struct Levels {
    pub(super) id: ControllerId,
    pub(super) raft: Raft,
    pub(super) feed: StateFeed,
    pub(super) peers: Peers,
    pub(super) proposer: Proposer,
    pub(super) blockers: LevelBlockers,
}

impl Levels {
    /// Ends the grace period. Returns an index from which the level is the newest that all controllers support. Fails if one supports
    /// a higher level than the cluster has, and another does not.
    pub fn raise_now(&self) -> BoxFuture<'_, Result<u64, ProposeError>> {
        Box::pin(async move {
            if let Some(reason) = self.pending_migration() {
                return Err(ProposeError::NeedsLevel { reason });
            }
            let (now, index) = self.feed.look(|state| (state.feature_level(), state.index()));
            let support = self.support(now).await;
            if support.highest <= now {
                return Ok(index);
            }
            let refused = |why| ProposeError::NeedsLevel { reason: format!("the feature level stays {now}: {why}") };
            self.raise(now, support.of_all().map_err(refused)?).await
        })
    }

    /// Raises the level when that is due and this controller leads. Ends when this controller supports no higher level, or with the
    /// consensus.
    pub(super) async fn run(self, mut leadership: watch::Receiver<Leadership>) {
        let mut backoff = Backoff::new(POLL_INTERVAL.0, POLL_INTERVAL.1);
        let mut grace = GracePeriod { since: Instant::now() };
        loop {
            let now = self.feed.look(State::feature_level);
            if now >= level::NEWEST {
                return;
            }
            if migration::is_due(now) {
                self.migrate(now).await;
                continue;
            }
            let support = self.support(now).await;
            let left = grace.left(now, &support, Instant::now());
            let is_leading = leadership.borrow().leading;
            let why = match support.of_all() {
                Err(why) => Some(why),
                Ok(_) if !left.is_zero() => Some(format!("it {}", level::WHEN_IT_RISES)),
                Ok(to) if to < level::OLDEST => Some("a controller is older than the previous version".into()),
                Ok(_) if !is_leading => Some("all controllers support it, but the leader has not raised it yet".into()),
                Ok(to) => self.raise(now, to).await.err().map(|error| error.to_string()),
            };
            self.blockers.why.store(why.map(Arc::new));
            let wait = backoff.wait_by(&mut runtime::rng());
            match timeout(wait, runtime::changed(&mut leadership)).await {
                Ok(Ok(())) => backoff = Backoff::new(POLL_INTERVAL.0, POLL_INTERVAL.1),
                Ok(Err(_)) => return,
                Err(_) => {}
            }
        }
    }

    /// In one entry, so that a new cluster never stops halfway, where it would look like an upgraded one.
    async fn raise(&self, from: u32, to: u32) -> Result<u64, ProposeError> {
        let step = |to| KeyedCommand { key: self.proposer.fresh_key(), command: RaiseFeatureLevel { to }.into() };
        // A step is only rejected if another controller has taken it.
        let (_, index) = self.proposer.propose_stamped((from + 1..=to).map(step).collect()).await?;
        tracing::info!(from, to, "the feature level was raised");
        Ok(index)
    }

    async fn support(&self, now: u32) -> Support {
        let mut support = Support { level: level::NEWEST, highest: level::NEWEST, blockers: Vec::new() };
        for (name, answer) in self.ask_members().await {
            let Some(Described { feature_level, version }) = answer else {
                // A new cluster does nothing before, and has no version to go back to.
                support
                    .blockers
                    .extend((now != level::FIRST).then(|| format!("controller {name} (it does not answer)")));
                continue;
            };
            support.level = support.level.min(feature_level);
            support.highest = support.highest.max(feature_level);
            if feature_level <= now {
                support.blockers.push(format!("controller {name} (version {version} supports level {feature_level})"));
            }
        }
        support
    }

    /// Learners count too: they apply the same entries.
    async fn ask_members(&self) -> Vec<(String, Option<Described>)> {
        let members: Vec<(u64, String)> = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.nodes().map(|(id, peer)| (*id, peer.name.to_string())).collect()
        };
        join_all(members.into_iter().map(async |(id, name)| (name, self.ask(ControllerId(id)).await))).await
    }

    async fn ask(&self, id: ControllerId) -> Option<Described> {
        if id == self.id {
            return Some(Described { feature_level: level::NEWEST, version: version::with_commit() });
        }
        let mut client = self.peers.reach(id).ok()?.client();
        match timeout(REQUEST_TIMEOUT, client.describe(DescribeRequest { from: self.id })).await {
            Ok(Ok(described)) => Some(described.into_inner()),
            Ok(Err(_)) | Err(_) => {
                self.peers.forget(id);
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_day_counts_from_when_a_member_last_ran_an_older_version() {
        let start = Instant::now();
        let mut grace = GracePeriod { since: start };
        let mut hours_left = |level, supported, hour: u64| {
            let support = Support { level: supported, highest: supported, blockers: Vec::new() };
            grace.left(level, &support, start + Duration::from_secs(hour * 3600)).as_secs() / 3600
        };
        assert_eq!(hours_left(level::FIRST, 8, 0), 0, "a new cluster");
        assert_eq!(hours_left(7, 8, 23), 1);
        assert_eq!(hours_left(7, 7, 23), 24, "one has gone back");
        assert_eq!(hours_left(7, 8, 46), 1);
        assert_eq!(hours_left(7, 8, 47), 0);
    }
}
