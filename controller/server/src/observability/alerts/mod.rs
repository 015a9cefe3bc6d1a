//! Sends an alert to the webhooks when a problem has lasted for a minute, and another when it is resolved. Without a
//! leader nothing can be recorded, so each controller sends that alert itself.

mod legacy;
mod tracker;

use std::time::Duration;

use futures_util::future::join_all;
use pontoon_api::problems::{Problem, ProblemKind, Severity};
use pontoon_core::{State, level};
use pontoon_model::{Notice, Webhook};
use tokio::time::{Instant, sleep};

use super::problems::ProblemTimes;
use super::status;
use super::webhook::deliver;
use crate::rest::Api;
use tracker::{PATIENCE, Tracker, details};

const CHECK_EVERY: Duration = Duration::from_secs(15);

pub(crate) struct Alerts {
    pub(crate) api: Api,
    pub(crate) problem_times: ProblemTimes,
}

impl Alerts {
    /// Never returns.
    pub(crate) async fn run(self) {
        let (mut tracker, mut leaderless) = (Tracker::default(), false);
        loop {
            sleep(CHECK_EVERY).await;
            let leadership = *self.api.leadership.borrow();
            let is_leaderless = leadership.leader.is_none() && leadership.since.elapsed() >= PATIENCE;
            if is_leaderless != leaderless && (is_leaderless || leadership.leader.is_some()) {
                leaderless = is_leaderless;
                self.send_directly(is_leaderless).await;
            }
            let problems = status::problems(&self.api, &self.problem_times).await;
            self.problem_times.record(&problems, self.api.cluster.feed.now());
            let Some(row) =
                self.api.cluster.feed.look(|state| state.webhooks().cloned()).filter(|_| leadership.leading)
            else {
                tracker = Tracker::default();
                continue;
            };
            let names_apps = self.api.cluster.feed.look(State::feature_level) >= level::ACTIONS;
            for mut announce in tracker.due(&problems, &row.told, self.api.cluster.feed.now(), Instant::now()) {
                announce.app = announce.app.filter(|_| names_apps);
                if let Err(error) = self.api.cluster.proposer.propose(announce.into()).await {
                    tracing::debug!(%error, "cannot record an alert; trying again");
                }
            }
        }
    }

    async fn send_directly(&self, is_leaderless: bool) {
        let name = &self.api.name;
        let (event, text) = match is_leaderless {
            true => (
                Webhook::PROBLEM,
                format!(
                    "controller {name} has seen no leader for a minute: nothing can be changed or replaced until more than half of the controllers run and reach each other"
                ),
            ),
            false => (Webhook::SOLVED, format!("controller {name} sees a leader again")),
        };
        let at = self.api.cluster.feed.now();
        let details = details(ProblemKind::NoLeader, Problem::CLUSTER, Severity::Critical);
        let notice = Notice { id: at.0, at, event: event.to_owned(), app: None, text, details };
        let Some(row) = self.api.cluster.feed.look(|state| state.webhooks().cloned()) else { return };
        let wanting = row.hooks.iter().filter(|(_, hook)| hook.wants(&notice.event, None));
        join_all(wanting.map(async |(name, hook)| {
            if let Err(error) = deliver(&self.api.cluster.sealing, name, hook, &notice).await {
                tracing::warn!(%error, webhook = name, "an alert could not be sent");
            }
        }))
        .await;
    }
}
