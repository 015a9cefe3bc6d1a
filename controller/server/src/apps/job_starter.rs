//! Starts jobs when their schedule wants it, and stops runs that take too long.

use std::time::Duration;

use pontoon_api::apps::schedule::Schedule;
use pontoon_core::command::{EndOneOff, RunJob};
use pontoon_core::{Command, State};
use pontoon_kit::next_tick;
use pontoon_model::{AppName, Timestamp};

use pontoon_consensus::{Proposer, StateFeed};

use crate::leader::{LeaderTask, Term};

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A run that was missed is started this late at most: after an outage, or while no host has room. Of several, only the last is started.
const LATE: Duration = Duration::from_secs(60 * 60);

pub(crate) struct JobStarter {
    pub(crate) feed: StateFeed,
    pub(crate) proposer: Proposer,
}

impl LeaderTask for JobStarter {
    const NAME: &'static str = "the cron job scheduler";

    async fn lead(&mut self, _: &Term) {
        let mut jobs = Jobs::default();
        loop {
            next_tick(CHECK_EVERY).await;
            let now = self.feed.now();
            let due = self.feed.look(|state| if state.is_rehearsal() { Vec::new() } else { jobs.due(state, now) });
            for command in due {
                let name = command.name();
                match self.proposer.propose(command).await {
                    // Waits until this controller has applied it, so that it is not proposed again.
                    Ok((_, index)) => drop(tokio::time::timeout(CHECK_EVERY, self.feed.at(index)).await),
                    Err(error) => tracing::debug!(%error, name, "could not start or stop a job; trying again"),
                }
            }
        }
    }
}

/// The jobs of all apps.
#[derive(Default)]
struct Jobs {
    /// The state that they were read from.
    plan_version: Option<u64>,
    all: Vec<ScheduledJob>,
}

struct ScheduledJob {
    app: AppName,
    name: String,
    schedule: Schedule,
    timeout: Duration,
    /// When it was set, or its release was made.
    since: Timestamp,
}

impl Jobs {
    /// The commands that are due.
    fn due(&mut self, state: &State, now: Timestamp) -> Vec<Command> {
        if self.plan_version != Some(state.plan_version()) {
            self.plan_version = Some(state.plan_version());
            self.all = scheduled(state);
        }
        self.all.iter().filter_map(|job| job.due(state, now)).collect()
    }
}

fn scheduled(state: &State) -> Vec<ScheduledJob> {
    let jobs = state.apps().flat_map(|app| state.jobs_of(app).into_iter().map(move |job| (app, job)));
    let with_schedule = jobs.filter_map(|(app, (name, (job, since)))| {
        // Checked when it was deployed or set.
        let schedule = Schedule::of(job).ok()?;
        Some(ScheduledJob { app: app.name.clone(), name: name.clone(), schedule, timeout: job.timeout(), since })
    });
    with_schedule.collect()
}

impl ScheduledJob {
    fn due(&self, state: &State, now: Timestamp) -> Option<Command> {
        if let Some(run) = state.running(&self.app, &self.name).filter(|run| run.started.plus(self.timeout) <= now) {
            let servo = run.servo.and_then(|id| state.servo(id)).filter(|servo| servo.desired.is_run())?;
            return Some(EndOneOff { app: self.app.clone(), servo: servo.id }.into());
        }
        let (planned, last) = (self.schedule.last(now)?, state.runs_of(&self.app, &self.name).last());
        let is_new = planned > self.since && last.is_none_or(|run| planned > run.planned);
        let run = RunJob { app: self.app.clone(), job: self.name.clone(), planned };
        let is_paused = state.paused_for(&self.app, pontoon_core::Work::Job(&self.name)).is_some();
        (is_new && !is_paused && now.since(planned) <= LATE).then(|| run.into())
    }
}

#[cfg(test)]
mod tests {
    use pontoon_core::Reply;

    use super::*;
    use crate::apps::testing::{apply, cluster};

    #[test]
    fn a_job_is_due_once_for_each_planned_time_and_is_stopped_after_its_timeout() {
        let (mut state, before) = cluster("*/30 * * * *");
        let (mut jobs, minute) = (Jobs::default(), Duration::from_secs(60));
        assert_eq!(jobs.due(&state, before), [], "its schedule begins with the release");
        let now = before.plus(minute);
        let [run] = &jobs.due(&state, now)[..] else { panic!("nothing is due") };
        assert!(matches!(run, Command::RunJob(RunJob { planned, .. }) if *planned == now), "{run:?}");
        let Reply::Servo(servo) = apply(&mut state, now, run.clone()) else { panic!() };
        assert_eq!(jobs.due(&state, now.plus(minute)), []);
        let stop = EndOneOff { app: "shop".parse().unwrap(), servo };
        assert_eq!(jobs.due(&state, now.plus(minute * 10)), [stop.into()]);
    }

    #[test]
    fn a_job_that_is_set_later_counts_from_then_and_hides_the_deployed_one_until_it_is_removed() {
        let (mut state, before) = cluster("*/30 * * * *");
        let (mut jobs, after) = (Jobs::default(), |minutes: u64| before.plus(Duration::from_secs(60 * minutes)));
        let set = |job| {
            Command::from(pontoon_core::command::SetJob { app: "shop".parse().unwrap(), name: "tidy".into(), job })
        };
        let planned = |due: Vec<Command>| match &due[..] {
            [Command::RunJob(run)] => run.planned,
            other => panic!("{other:?}"),
        };
        assert_eq!(planned(jobs.due(&state, after(5))), after(1));
        let job = pontoon_model::Job {
            schedule: "* * * * *".into(),
            command: "x".into(),
            timezone: None,
            timeout_secs: None,
        };
        apply(&mut state, after(5), set(Some(job)));
        assert_eq!(jobs.due(&state, after(5)), []);
        assert_eq!(planned(jobs.due(&state, after(6))), after(6));
        apply(&mut state, after(6), set(None));
        assert_eq!(planned(jobs.due(&state, after(33))), after(31));
    }

    #[test]
    fn after_an_outage_only_the_last_missed_run_is_started_and_not_too_late() {
        let (state, before) = cluster("*/10 * * * *");
        let hours = |count: u64| before.plus(Duration::from_secs(3600 * count));
        assert_eq!(Jobs::default().due(&state, hours(5)).len(), 1);
        let (state, before) = cluster("0 8 * * *");
        let day = Duration::from_secs(24 * 3600);
        let eight =
            Schedule::of(&state.releases(&"shop".parse().unwrap()).next().unwrap().settings.jobs["tidy"]).unwrap();
        let planned = eight.next(before.plus(day)).unwrap();
        assert_eq!(Jobs::default().due(&state, planned.plus(LATE)).len(), 1);
        assert_eq!(Jobs::default().due(&state, planned.plus(LATE + CHECK_EVERY)), []);
    }
}
