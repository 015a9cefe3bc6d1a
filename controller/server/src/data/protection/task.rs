//! The leader records what the sites allow, and begins one change of protection after the other.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use pontoon_core::command::{Command, NoteSites};
use pontoon_core::data::protection::turns;
use pontoon_core::level;
use pontoon_kit::next_tick;
use pontoon_model::{SiteName, Sites};

use crate::apps::maintenance;
use crate::leader::{LeaderTask, Term};
use crate::machines::network::Graph;
use crate::rest::Api;

const CHECK_EVERY: Duration = Duration::from_secs(2);
const MEASURE_EVERY: Duration = Duration::from_secs(20);
/// For so long after a change, each check measures. A machine that has just joined is busy, and seems far away.
const SETTLING: Duration = Duration::from_mins(1);
/// After a change was refused.
const RETRY: Duration = Duration::from_secs(30);

type RoundTrips = BTreeMap<SiteName, BTreeMap<SiteName, u32>>;

pub(crate) struct Protector(pub(crate) Api);

impl LeaderTask for Protector {
    const NAME: &'static str = "giving data its second copy";

    async fn lead(&mut self, _: &Term) {
        let (feed, mut measured_at, mut changed_at) = (&self.0.cluster.feed, Instant::now(), Instant::now());
        loop {
            next_tick(CHECK_EVERY).await;
            let state = feed.snapshot();
            if state.feature_level() < level::SECOND_COPIES {
                continue;
            }
            let known = &state.protection().sites;
            let mut sites = Sites { failover: super::possible_failover(&self.0, &state), ..known.clone() };
            let is_settling = sites.failover != known.failover || changed_at.elapsed() < SETTLING;
            if sites.failover.is_none() {
                sites.too_full.clear();
            } else if is_settling || measured_at.elapsed() >= MEASURE_EVERY {
                measured_at = Instant::now();
                sites.round_trips = renewed(known, Graph::gather(&self.0).await.round_trips(&state));
                let usage = self.0.usage.of_all(self.0.consensus.id(), &self.0.members.peers).await;
                sites.too_full = super::room::too_full(&state, &usage);
            }
            let is_window_open = maintenance::window(state.maintenance(), feed.now()).is_open;
            if sites != *known {
                changed_at = Instant::now();
                self.propose(NoteSites { sites }.into()).await;
            } else if let Some(protect) = turns::next(&state, is_window_open, feed.now()) {
                tracing::info!(app = %protect.owner, "changing the second copy of an app's data");
                self.propose(protect.into()).await;
            }
        }
    }
}

impl Protector {
    async fn propose(&self, command: Command) {
        if let Err(error) = self.0.cluster.proposer.propose(command).await {
            tracing::warn!(%error, "cannot change the second copies; retrying");
            next_tick(RETRY).await;
        }
    }
}

/// Keeps the known times unless a line has really changed, so that load does not fill the log.
fn renewed(known: &Sites, measured: impl IntoIterator<Item = (SiteName, SiteName, u32)>) -> RoundTrips {
    const NOISE_MS: u32 = 10;
    let mut all = known.round_trips.clone();
    for (one, other, now) in measured {
        // Load only ever adds time, so a shorter one is believed sooner.
        let is_news = |before: u32| now + NOISE_MS / 2 < before * 3 / 4 || now > 3 * before + 5 * NOISE_MS;
        if known.round_trip_ms(&one, &other).is_none_or(is_news) {
            all.entry(one).or_default().insert(other, now);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_trip_is_recorded_again_only_if_its_line_has_changed() {
        let [fra, nyc]: [SiteName; 2] = ["fra", "nyc"].map(|name| name.parse().unwrap());
        let with = |known: &Sites, millis| Sites {
            round_trips: renewed(known, [(fra.clone(), nyc.clone(), millis)]),
            ..Sites::default()
        };
        let first = with(&Sites::default(), 80);
        let recorded = [78, 120, 20, 400].map(|millis| with(&first, millis).round_trip_ms(&nyc, &fra).unwrap());
        assert_eq!(recorded, [80, 80, 20, 400]);
    }
}
