//! Keeps a task for each log drain while this controller leads.

use std::collections::BTreeMap;
use std::time::Duration;

use pontoon_consensus::Proposer;
use pontoon_kit::{SpawnBoxed, next_tick};
use pontoon_model::{AppName, LogDrain, Secret, SecretPlace};
use tokio::task::{AbortHandle, JoinSet};

use super::{Follower, Sending};
use crate::leader::{LeaderTask, Term};
use crate::sealing::{SealingKeys, WithToken};

const CHECK_EVERY: Duration = Duration::from_secs(1);

pub(crate) struct LogDrainKeeper {
    pub(crate) follower: Follower,
    pub(crate) proposer: Proposer,
    pub(crate) sealing: SealingKeys,
}

/// What a drain is asked to do; after a change it begins anew.
type Settings = (Secret, Option<AppName>, bool);

fn settings(drain: &LogDrain) -> Settings {
    (drain.url.clone(), drain.app.clone(), drain.requests)
}

impl LeaderTask for LogDrainKeeper {
    const NAME: &'static str = "log drain delivery";

    async fn lead(&mut self, _: &Term) {
        let mut tasks = JoinSet::new();
        let mut running: BTreeMap<String, (Settings, AbortHandle)> = BTreeMap::new();
        loop {
            let row = self.follower.feed.look(|state| state.log_drains().cloned());
            let drains = row.map(|row| row.drains.clone()).unwrap_or_default();
            running.retain(|name, (known, task)| {
                let stays = drains.get(name).is_some_and(|drain| settings(drain) == *known) && !task.is_finished();
                if !stays {
                    task.abort();
                }
                stays
            });
            for (name, drain) in drains.into_iter().filter(|(name, _)| !running.contains_key(name)).collect::<Vec<_>>()
            {
                let place = SecretPlace::LogDrain { name: name.clone() };
                let destination = match self.sealing.open_one(&place, &drain.url) {
                    Ok(text) => WithToken::from_text(text),
                    Err(error) => {
                        tracing::warn!(%error, drain = name, "a log drain cannot be used");
                        continue;
                    }
                };
                let (feed, proposer) = (self.follower.feed.clone(), self.proposer.clone());
                let known = settings(&drain);
                let sending =
                    Sending { name: name.clone(), drain, destination, follower: self.follower.clone(), feed, proposer };
                running.insert(name, (known, tasks.spawn_boxed(sending.run())));
            }
            while tasks.try_join_next().is_some() {}
            next_tick(CHECK_EVERY).await;
        }
    }
}
