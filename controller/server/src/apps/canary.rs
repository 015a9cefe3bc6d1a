//! Judges canaries that grow by themselves: compares the responses of their servos with those of the live release, and then gives them a
//! larger share of the requests, promotes them, or ends them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use pontoon_consensus::{Peers, Proposer, StateFeed};
use pontoon_core::command::{EndSideRelease, RejectSideRelease, SetSideRelease};
use pontoon_core::{Command, State};
use pontoon_model::{AppName, CanaryPlan, ControllerId, ReleaseNumber, ServoStatus, SideReleasesRow, side_release};
use pontoon_proto::{REPORT_EVERY, RequestCounts};
use tokio::time::{Instant, sleep};

use crate::leader::{LeaderTask, Term};
use crate::peers::requests_all;
use crate::sessions::requests::{RequestStats, merge};

/// Fewer server errors may have another cause.
const MIN_ERRORS: u64 = 5;
/// A canary may have this share of server errors even if the live release has none.
const ERRORS_ALLOWED: f64 = 0.01;
/// The share of server errors and the response times may be this many times those of the live release …
const WORSE: f64 = 1.5;
/// … but a difference below this is not worth stopping a release for.
const SLOWER_BY: Duration = Duration::from_millis(50);
/// The share of server errors must also differ by this many standard deviations, as by chance once in 30,000 looks.
const DEVIATIONS: f64 = 4.0;
/// Responses that the canary must have given before it goes on.
const MIN_RESPONSES: u64 = 50;
/// With fewer requests than that, a step takes this many times as long.
const QUIET_STEPS: u32 = 6;

pub(crate) struct CanaryJudge {
    pub(crate) own: ControllerId,
    pub(crate) feed: StateFeed,
    pub(crate) proposer: Proposer,
    pub(crate) peers: Peers,
    pub(crate) requests: RequestStats,
}

/// A canary with its plan.
#[derive(Debug, Clone, PartialEq)]
struct Canary {
    app: AppName,
    release: ReleaseNumber,
    live: ReleaseNumber,
    share: u8,
    count: Option<u32>,
    plan: CanaryPlan,
    /// Why none of its servos runs, if they have all ended.
    ended: Option<String>,
}

impl LeaderTask for CanaryJudge {
    const NAME: &'static str = "automatic canary analysis";

    async fn lead(&mut self, _: &Term) {
        // When each step began. A new leader begins the current step again.
        let mut steps: HashMap<(AppName, ReleaseNumber, u8), Instant> = HashMap::new();
        loop {
            sleep(REPORT_EVERY).await;
            let canaries = self.feed.look(canaries);
            let key = |canary: &Canary| (canary.app.clone(), canary.release, canary.share);
            steps.retain(|step, _| canaries.iter().any(|canary| key(canary) == *step));
            for canary in canaries {
                let since = *steps.entry(key(&canary)).or_insert_with(Instant::now);
                let (live, own) = (self.counts(&canary, canary.live).await, self.counts(&canary, canary.release).await);
                let Some(command) = canary.next(&live, &own, since.elapsed()) else { continue };
                tracing::info!(app = %canary.app, release = %canary.release, ?command, "analyzed a canary");
                match self.proposer.propose(command).await {
                    // Waits until this controller has applied it, so that it is not proposed again.
                    Ok((_, index)) => drop(tokio::time::timeout(REPORT_EVERY, self.feed.at(index)).await),
                    Err(error) => tracing::warn!(%error, app = %canary.app, "could not change a canary; trying again"),
                }
            }
        }
    }
}

impl CanaryJudge {
    /// What a release has answered in the last five minutes.
    async fn counts(&self, canary: &Canary, release: ReleaseNumber) -> RequestCounts {
        let mut sum = RequestCounts::default();
        if let Ok(name) = side_release::label(&canary.app, release).parse() {
            let answers = requests_all(self.own, &self.peers.others(), Some(&name)).await;
            let rows = merge(answers.into_iter().chain([self.requests.answer(Some(&name))]));
            rows.iter().for_each(|row| sum.add(&row.windows[2]));
        }
        sum
    }
}

fn canaries(state: &State) -> Vec<Canary> {
    let of_app = |row: &Arc<SideReleasesRow>| {
        let app = state.app(&row.app)?;
        let live = app.live?.release;
        let beside = row.all.iter().find(|beside| beside.share > 0 && beside.is_serving())?;
        let (release, deployment) = (beside.release()?, beside.deployment()?);
        // While it is being promoted, there is nothing to decide.
        let plan = state.release(&app.name, release)?.settings.canary.clone().filter(|_| app.deployment.is_none())?;
        let mut servos =
            state.servos_of(&app.name).filter(|servo| servo.deployment == deployment && servo.one_off.is_none());
        let ended = match servos.next() {
            Some(first) if !first.status.is_up() && !servos.any(|servo| servo.status.is_up()) => match &first.status {
                ServoStatus::Exited(exit) => Some(exit.reason.clone()),
                _ => None,
            },
            _ => None,
        };
        Some(Canary { app: app.name.clone(), release, live, share: beside.share, count: beside.count, plan, ended })
    };
    state.edge().beside().filter_map(of_app).collect()
}

impl Canary {
    /// What to do after `elapsed` of the current step, given what both releases have answered lately.
    fn next(&self, live: &RequestCounts, own: &RequestCounts, elapsed: Duration) -> Option<Command> {
        let Self { app, release, .. } = self;
        let step = Duration::from_secs(self.plan.step_secs.into());
        let is_over = elapsed >= step && (own.requests >= MIN_RESPONSES || elapsed >= step * QUIET_STEPS);
        let worse = self.ended.as_ref().map(|why| format!("its servos have exited: {why}"));
        let worse = worse.or_else(|| more_errors(live, own));
        // A new process is slower at first, so only the whole step counts.
        let worse = worse.or_else(|| is_over.then(|| slower(live, own)).flatten());
        if let Some(why) = worse {
            let reason = format!("the canary was stopped at {} % of the requests: {why}", self.share);
            return Some(RejectSideRelease { app: app.clone(), release: *release, reason }.into());
        }
        if !is_over {
            return None;
        }
        match self.plan.steps.iter().find(|share| **share > self.share) {
            Some(share) => {
                let (share, count) = (*share, self.count);
                Some(SetSideRelease { app: app.clone(), release: *release, share, count }.into())
            }
            None => Some(EndSideRelease { app: app.clone(), release: *release, promote: true }.into()),
        }
    }
}

/// Also judges a release that has just gone live.
pub(crate) fn more_errors(live: &RequestCounts, own: &RequestCounts) -> Option<String> {
    let (of_live, of_own) = (error_share(live), error_share(own));
    let is_worse = own.statuses[4] >= MIN_ERRORS && of_own > ERRORS_ALLOWED.max(of_live * WORSE);
    // The test of two proportions.
    let [live_size, own_size] = [live, own].map(|counts| counts.requests.max(1) as f64);
    let pooled = (live.statuses[4] + own.statuses[4]) as f64 / (live_size + own_size);
    let deviation = (pooled * (1.0 - pooled) * (1.0 / live_size + 1.0 / own_size)).sqrt();
    (is_worse && of_own - of_live > deviation * DEVIATIONS).then(|| {
        format!("{:.1} % of its responses were server errors, against {:.1} %", of_own * 100.0, of_live * 100.0)
    })
}

pub(crate) fn error_share(counts: &RequestCounts) -> f64 {
    counts.statuses[4] as f64 / counts.requests.max(1) as f64
}

fn slower(live: &RequestCounts, own: &RequestCounts) -> Option<String> {
    if live.requests.min(own.requests) < MIN_RESPONSES {
        return None;
    }
    let (live, own) = (live.quantile(0.95)?, own.quantile(0.95)?);
    let is_slower = own as f64 > live as f64 * WORSE && own - live > SLOWER_BY.as_micros() as u64;
    is_slower.then(|| format!("95 % of its responses began within {} ms, against {} ms", own / 1000, live / 1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_secs(300);

    fn counts(requests: u64, errors: u64, bucket: usize) -> RequestCounts {
        let mut counts =
            RequestCounts { requests, statuses: [0, requests - errors, 0, 0, errors], ..Default::default() };
        counts.latency[bucket] = requests;
        counts
    }

    fn canary(share: u8) -> Canary {
        let (app, release, live) = ("shop".parse().unwrap(), ReleaseNumber(2), ReleaseNumber(1));
        Canary { app, release, live, share, count: None, plan: CanaryPlan::default(), ended: None }
    }

    /// What happens: `-` nothing, a share, `live`, or the reason of the end.
    fn next(canary: &Canary, live: RequestCounts, own: RequestCounts, elapsed: Duration) -> String {
        match canary.next(&live, &own, elapsed) {
            None => "-".into(),
            Some(Command::SetSideRelease(set)) => set.share.to_string(),
            Some(Command::EndSideRelease(end)) if end.promote => "live".into(),
            Some(Command::RejectSideRelease(reject)) => reject.reason,
            Some(other) => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_canary_grows_in_steps_and_goes_live_after_the_last() {
        let good = || (counts(9_000, 3, 4), counts(1_000, 1, 4));
        let after = |share, elapsed| next(&canary(share), good().0, good().1, elapsed);
        assert_eq!(after(10, STEP - Duration::from_secs(1)), "-");
        assert_eq!([after(10, STEP), after(25, STEP), after(50, STEP)], ["25", "50", "live"]);
        // A share of somebody's own is a step, too.
        assert_eq!(after(30, STEP), "50");
    }

    #[test]
    fn with_few_requests_a_step_takes_longer() {
        let after = |elapsed| next(&canary(10), counts(20, 0, 4), counts(2, 0, 4), elapsed);
        assert_eq!([after(STEP), after(STEP * 5), after(STEP * 6)], ["-", "-", "25"]);
    }

    #[test]
    fn one_with_more_errors_is_stopped_at_once() {
        let after = |live, own| next(&canary(10), live, own, Duration::from_secs(10));
        assert_eq!(
            after(counts(900, 0, 4), counts(100, 5, 4)),
            "the canary was stopped at 10 % of the requests: 5.0 % of its responses were server errors, against 0.0 %"
        );
        for (live, own) in [
            (counts(900, 0, 4), counts(100, 4, 4)),
            // A route always fails, and the first requests happen to go there.
            (counts(900, 90, 4), counts(20, 5, 4)),
            // Both fail, as a database is down.
            (counts(900, 450, 4), counts(100, 55, 4)),
            (counts(90_000, 0, 4), counts(10_000, 90, 4)),
        ] {
            assert_eq!(after(live, own), "-");
        }
    }

    #[test]
    fn a_slower_one_is_stopped_at_the_end_of_its_step() {
        let after = |own, elapsed| next(&canary(10), counts(900, 0, 4), own, elapsed);
        assert_eq!(after(counts(100, 0, 7), Duration::from_secs(60)), "-", "it may still be warming up");
        assert!(after(counts(100, 0, 7), STEP).contains("within 242 ms, against 24 ms"));
        assert_eq!(after(counts(100, 0, 5), STEP), "25", "25 ms more are nothing to stop a release for");
    }

    #[test]
    fn one_whose_servos_have_ended_is_stopped() {
        let canary = Canary { ended: Some("exited with code 1".into()), ..canary(10) };
        let reason = next(&canary, RequestCounts::default(), RequestCounts::default(), Duration::ZERO);
        assert!(reason.ends_with("its servos have exited: exited with code 1"), "{reason}");
    }
}
