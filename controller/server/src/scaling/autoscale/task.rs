//! Changes the number of an app's servos by its rules, while this controller leads.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use pontoon_api::scaling::autoscale::{HoldReason, ScalingStatus};
use pontoon_consensus::{Peers, Proposer, StateFeed};
use pontoon_core::State;
use pontoon_core::command::ScaleByRules;
use pontoon_model::{
    App, AppName, AutoscaleRow, AutoscaleRules, CollectMap, ControllerId, ForecastMode, ProcessName, Reported, Servo,
    Timestamp,
};
use pontoon_proto::{ReportedUsage, RequestsRow, ServoUsage};
use tokio::time::{sleep, timeout};

use super::decide::{Decision, Floor, Load, Scaler};
use super::forecast::{Past, hour_of};
use super::{ByProcess, ScalingStatuses, past_of, times};
use crate::history::History;
use crate::leader::{LeaderTask, Term};
use crate::peers::requests_all;
use crate::sessions::requests::{RequestStats, merge};
use crate::sessions::usage::UsageReports;

const CHECK_EVERY: Duration = Duration::from_secs(10);
/// Requests in flight change all the time, so they are averaged over a minute.
const SAMPLES: usize = 6;
/// The forecast for the next hour counts this long before: servos need time to start.
const AHEAD: Duration = Duration::from_secs(600);

pub(crate) struct Autoscaler {
    pub(crate) own: ControllerId,
    pub(crate) feed: StateFeed,
    pub(crate) proposer: Proposer,
    pub(crate) peers: Peers,
    pub(crate) requests: RequestStats,
    pub(crate) usage: UsageReports,
    pub(crate) history: History,
    pub(crate) statuses: ScalingStatuses,
}

/// What this leader remembers of an app.
#[derive(Default)]
struct Known {
    in_flight: VecDeque<f64>,
    scalers: BTreeMap<ProcessName, Scaler>,
    /// Why the last change had no effect, until the next attempt is due.
    refused: BTreeMap<ProcessName, String>,
    idleness: Idleness,
    /// The past, and the hour in which it was read.
    past: Option<(u64, Past)>,
}

/// When an app had requests last, or was woken.
#[derive(Default)]
struct Idleness(Option<Timestamp>);

impl Idleness {
    /// After a yes the time starts over, as the app may be woken before the next call.
    fn is_time_to_sleep(&mut self, is_needed: bool, after: Duration, now: Timestamp) -> bool {
        if is_needed || self.0.is_none() {
            self.0 = Some(now);
        }
        self.0.take_if(|needed_at| now.since(*needed_at) >= after).is_some()
    }
}

/// What balancers and agents have reported lately.
struct Reports {
    requests: HashMap<AppName, RequestsRow>,
    servos: HashMap<pontoon_model::ServoId, ServoUsage>,
}

impl LeaderTask for Autoscaler {
    const NAME: &'static str = "autoscaling";

    async fn lead(&mut self, _: &Term) {
        let mut known: HashMap<AppName, Known> = HashMap::new();
        loop {
            sleep(CHECK_EVERY).await;
            let state = self.feed.snapshot();
            if state.autoscale().next().is_none() {
                known.clear();
                self.statuses.set(HashMap::new());
                continue;
            }
            known.retain(|app, _| state.autoscale_of(app).is_some());
            let reports = self.reports().await;
            let mut statuses = HashMap::new();
            for row in state.autoscale() {
                let Some(app) = state.app(&row.app) else { continue };
                let known = known.entry(row.app.clone()).or_default();
                self.refresh_past(&state, row, known).await;
                let mut of_app = ByProcess::new();
                for (process, load, decision) in evaluate(&state, app, row, known, &reports, self.feed.now()) {
                    let (servos, hold, why) = self.carry_out(app, process, decision, known).await;
                    of_app.insert(process.clone(), ScalingStatus { servos, load, hold, why });
                }
                statuses.insert(row.app.clone(), of_app);
            }
            self.statuses.set(statuses);
        }
    }

    fn step_down(&mut self, _: &Term) {
        self.statuses.set(HashMap::new());
    }
}

impl Autoscaler {
    /// Returns the number of servos afterwards, and the reason for it.
    async fn carry_out(
        &self,
        app: &App,
        process: &ProcessName,
        decision: Decision,
        known: &mut Known,
    ) -> (u32, Option<HoldReason>, String) {
        let servos = app.scale_of(process).count.total();
        let refusal = match (decision, known.refused.remove(process)) {
            (Decision::Hold { reason: HoldReason::ScaleUpDelay, .. }, Some(refusal)) => refusal,
            (Decision::Hold { reason, why }, _) => return (servos, Some(reason), why),
            (Decision::Scale { to, why }, _) => {
                let change = ScaleByRules { app: app.name.clone(), process: process.clone(), to, why: why.clone() };
                match self.scale(change).await {
                    Ok(()) => return (to, (to == servos).then_some(HoldReason::MetricMissing), why),
                    Err(refusal) => refusal,
                }
            }
        };
        known.refused.insert(process.clone(), refusal.clone());
        (servos, Some(HoldReason::Refused), refusal)
    }

    /// The error says why the number of servos has not changed.
    async fn scale(&self, change: ScaleByRules) -> Result<(), String> {
        let ScaleByRules { app, process, to, why } = &change;
        tracing::info!(%app, %process, to, why, "scaling");
        let failed = |error: &dyn std::fmt::Display| format!("the change to {to} servos failed: {error}");
        let (_, index) = self.proposer.propose(change.clone().into()).await.map_err(|error| failed(&error))?;
        let state = timeout(CHECK_EVERY, self.feed.at(index)).await.map_err(|error| failed(&error))?;
        // The command records a refusal, such as that of a quota, as a decision.
        let mut decisions = state.autoscale_of(app).into_iter().flat_map(|row| &row.decisions);
        let refused = decisions.rfind(|decision| decision.process == *process).filter(|decision| decision.to != *to);
        refused.map_or(Ok(()), |decision| Err(decision.text.clone()))
    }

    async fn reports(&self) -> Reports {
        let others = self.peers.others();
        let (requests, usage) =
            tokio::join!(requests_all(self.own, &others, None), self.usage.of_all(self.own, &self.peers));
        let mut of_apps: HashMap<AppName, RequestsRow> = HashMap::new();
        for row in merge(requests.into_iter().chain([self.requests.answer(None)])) {
            match of_apps.get_mut(&row.app) {
                Some(sum) => {
                    sum.in_flight += row.in_flight;
                    sum.windows.iter_mut().zip(&row.windows).for_each(|(sum, more)| sum.add(more));
                }
                None => drop(of_apps.insert(row.app.clone(), row)),
            }
        }
        let servos = usage.into_iter().flat_map(|ReportedUsage { usage, .. }| usage.servos);
        Reports { requests: of_apps, servos: servos.map(|servo| (servo.servo, servo)).collect() }
    }

    /// Reads the history once an hour, if a forecast may act.
    async fn refresh_past(&self, state: &State, row: &AutoscaleRow, known: &mut Known) {
        let web = ProcessName::web();
        let rules = row.rules.get(&web).filter(|rules| rules.forecast == ForecastMode::On);
        let (Some(rules), Some(app)) = (rules, state.app(&row.app)) else {
            known.past = None;
            return;
        };
        let now = self.feed.now();
        if known.past.as_ref().is_none_or(|(hour, _)| *hour != hour_of(now.0)) {
            let past = past_of(&self.history, app, rules, app.scale_of(&web).size, now).await;
            known.past = past.ok().map(|past| (hour_of(now.0), past));
        }
    }
}

/// The load of each process type that has rules, and what to do about it.
fn evaluate<'r>(
    state: &State,
    app: &App,
    row: &'r AutoscaleRow,
    known: &mut Known,
    reports: &Reports,
    now: Timestamp,
) -> Vec<(&'r ProcessName, Load, Decision)> {
    let requests = reports.requests.get(&row.app);
    known.in_flight.push_back(requests.map_or(0.0, |row| row.in_flight as f64));
    if known.in_flight.len() > SAMPLES {
        known.in_flight.pop_front();
    }
    let of_process = |(process, rules): (&'r ProcessName, &AutoscaleRules)| {
        let is_web = *process == ProcessName::web();
        let ready: Vec<&Arc<Servo>> = ready(state, app, process).collect();
        let mut load = Load { metrics: metrics(row, rules, now), ..used(&ready, reports) };
        if is_web {
            load.in_flight = Some(known.in_flight.iter().sum::<f64>() / known.in_flight.len() as f64);
            load.p95_ms = requests.and_then(|row| row.windows[1].quantile(0.95)).map(|micros| micros as f64 / 1000.0);
        }
        if let Some(hold) = paused(state, app, process) {
            // A deployment brings servos of its own; afterwards the app is judged anew.
            known.scalers.remove(process);
            return (process, load, hold);
        }
        let counts = (app.scale_of(process).count.total(), ready.len() as u32);
        let mut floors = floors(rules, known.past.as_ref().filter(|_| is_web).map(|(_, past)| past), now);
        if let Some(after) = rules.sleep_after_s.filter(|_| is_web && floors.is_empty()) {
            // Those of the last minute: a request may fall between two reports of the last ten seconds.
            let is_needed = counts.0 == 0 || requests.is_some_and(|row| row.in_flight + row.windows[1].requests > 0);
            if known.idleness.is_time_to_sleep(is_needed, Duration::from_secs(after.into()), now) {
                return (
                    process,
                    load,
                    Decision::Scale { to: 0, why: format!("there were no requests for {} min", after / 60) },
                );
            }
            if counts.0 == 0 {
                return (
                    process,
                    load,
                    Decision::hold(HoldReason::Asleep, "it is scaled to zero; the next request starts a servo"),
                );
            }
        }
        if is_web {
            // Without a servo there is no load to tell that one is needed.
            floors.push(Floor { count: 1, why: "web needs a servo, unless scale to zero is on".to_owned() });
        }
        let decision = known.scalers.entry(process.clone()).or_default().decide(rules, counts, &load, &floors, now);
        (process, load, decision)
    };
    row.rules.iter().map(of_process).collect()
}

/// Why the rules of a process type do not apply at the moment.
fn paused(state: &State, app: &App, process: &ProcessName) -> Option<Decision> {
    if let Some(deployment) = app.deployment {
        let why = format!("autoscaling pauses until deployment {deployment} has finished");
        return Some(Decision::hold(HoldReason::DeploymentInProgress, why));
    }
    let runs = state.live_release(&app.name).is_some_and(|live| live.processes.contains_key(process));
    (!runs).then(|| Decision::hold(HoldReason::NotDeployed, format!("no live release has a {process} process")))
}

/// The live servos of a process type that are up.
pub(crate) fn ready<'a>(
    state: &'a State,
    app: &'a App,
    process: &'a ProcessName,
) -> impl Iterator<Item = &'a Arc<Servo>> {
    state.servos_of(&app.name).filter(move |servo| {
        servo.process == *process && servo.one_off.is_none() && servo.status.is_up() && state.is_live_of(app, servo)
    })
}

/// How much of their limits servos use. Unknown if none has reported.
fn used(servos: &[&Arc<Servo>], reports: &Reports) -> Load {
    let used: Vec<(&ServoUsage, &Servo)> =
        servos.iter().filter_map(|servo| Some((reports.servos.get(&servo.id)?, &***servo))).collect();
    let sum = |value: &dyn Fn(&(&ServoUsage, &Servo)) -> u64| used.iter().map(|pair| value(pair) as f64).sum::<f64>();
    let percent = |used: f64, of: f64| (of > 0.0).then(|| used * 100.0 / of);
    Load {
        cpu: percent(sum(&|(used, _)| used.cpu.0.into()), sum(&|(_, servo)| servo.size.cpu.0.into())),
        memory: percent(sum(&|(used, _)| used.memory.0), sum(&|(_, servo)| servo.size.memory.0)),
        ..Load::default()
    }
}

/// The numbers that the app has reported lately.
fn metrics(row: &AutoscaleRow, rules: &AutoscaleRules, now: Timestamp) -> BTreeMap<String, u64> {
    let is_valid = |reported: &Reported| now.since(reported.at) <= Reported::VALID;
    let known = row.metrics.iter().filter(|(name, value)| rules.metrics.contains_key(*name) && is_valid(value));
    known.map(|(name, value)| (name.clone(), value.value)).collect_map()
}

fn floors(rules: &AutoscaleRules, past: Option<&Past>, now: Timestamp) -> Vec<Floor> {
    let by_time = times::at_least(rules, now);
    let by_time = by_time.map(|(count, times)| Floor { count, why: format!("at least {count} are wanted {times}") });
    let (this, next) = (hour_of(now.0), hour_of(now.plus(AHEAD).0));
    let expected = past.filter(|past| past.is_good(this)).and_then(|past| {
        let needed = [this, next].into_iter().filter_map(|hour| past.prepare(hour)).fold(0.0, f64::max);
        let count = needed.ceil() as u32;
        (count > 0).then(|| Floor { count, why: format!("{count} were needed at this time in recent weeks") })
    });
    by_time.into_iter().chain(expected).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_app_that_is_woken_at_once_stays_awake_for_the_whole_time() {
        let mut idleness = Idleness::default();
        let sleeps =
            |second: &u64| idleness.is_time_to_sleep(*second == 20, Duration::from_secs(60), Timestamp(second * 1000));
        assert_eq!((0..200).step_by(10).filter(sleeps).collect::<Vec<_>>(), [80, 150]);
    }
}
