//! Problems of an app's cron jobs. Each lasts until a later run.

use std::time::Duration;

use pontoon_api::apps::schedule::Schedule;
use pontoon_api::problems::Severity::Warning;
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::{State, Work};
use pontoon_kit::clock::rfc3339;
use pontoon_model::{Action, App, AppName, Job, JobRun, Timestamp, advice};

/// A run that has not started after this time counts as missed, although it may still start.
const PATIENCE: Duration = Duration::from_mins(10);

pub(crate) fn all(state: &State, app: &App, now: Timestamp) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (name, (job, since)) in state.jobs_of(app) {
        let runs = state.runs_of(&app.name, name);
        // These have problems of their own.
        let is_paused = state.is_rehearsal() || state.paused_for(&app.name, Work::Job(name)).is_some();
        let missed = missed(job, since, runs, now).filter(|_| !is_paused).map(|planned| {
            let what = format!("has not run at {}", rfc3339(planned.0 / 1000));
            problem(Kind::JobMissed, &app.name, name, &what, "the cluster was down, or no host has room")
        });
        problems.extend(missed.into_iter().chain(failed(&app.name, name, runs)));
    }
    problems
}

/// The planned time of a run that is overdue.
fn missed(job: &Job, since: Timestamp, runs: &[JobRun], now: Timestamp) -> Option<Timestamp> {
    let planned = Schedule::of(job).ok()?.last(Timestamp(now.0.checked_sub(PATIENCE.as_secs() * 1000)?))?;
    (planned > since && runs.last().is_none_or(|run| run.planned < planned)).then_some(planned)
}

fn failed(app: &AppName, job: &str, runs: &[JobRun]) -> Option<Problem> {
    // A run without a servo was skipped.
    let (_, exit) = runs.iter().rev().filter(|run| run.servo.is_some()).find_map(|run| run.ended.as_ref())?;
    let cause = format!("see `pontoon logs --app {app}`, and mend the cause");
    (exit.code != 0).then(|| problem(Kind::JobFailed, app, job, &format!("has failed: {exit}"), &cause))
}

fn problem(kind: Kind, app: &AppName, job: &str, what: &str, cause: &str) -> Problem {
    let run = job.parse().ok().map(|job| Action::RunJob { app: app.clone(), job });
    let step = run.map_or_else(|| cause.into(), |run| advice!("{cause}. Then run it again with {}", run));
    let problem = Problem::of_app(Warning, kind, app, format!("the job {job} {what}")).next_step(step);
    Problem { subject: format!("{app}/{job}"), ..problem }
}

#[cfg(test)]
mod tests {
    use pontoon_core::Reply;
    use pontoon_core::command::RunJob;

    use super::*;
    use crate::apps::testing::{apply, cluster, exited, report};

    #[test]
    fn a_missed_run_and_a_failed_one_are_problems_until_the_next_succeeds() {
        let (mut state, before) = cluster("*/30 * * * *");
        let at = |minute: u64| before.plus(Duration::from_mins(minute + 1));
        let found = |state: &State, minute| {
            let problems = all(state, state.apps().next().unwrap(), at(minute));
            problems.iter().map(|one| format!("{} {}", one.kind, one.subject)).collect::<String>()
        };
        let start = |state: &mut State, minute| {
            apply(state, at(minute), RunJob { app: "shop".parse().unwrap(), job: "tidy".into(), planned: at(minute) })
        };
        assert_eq!([found(&state, 9), found(&state, 10)], ["", "job_missed shop/tidy"]);

        let Reply::Servo(first) = start(&mut state, 11) else { panic!() };
        assert_eq!(start(&mut state, 30), Reply::Done, "skipped, as the first still runs");
        assert_eq!(found(&state, 45), "");
        report(&mut state, at(46), first, exited(1, "exited with code 1"), 0);
        assert_eq!(found(&state, 46), "job_failed shop/tidy");

        let Reply::Servo(second) = start(&mut state, 60) else { panic!() };
        assert_eq!(found(&state, 60), "job_failed shop/tidy");
        report(&mut state, at(61), second, exited(0, "exited with code 0"), 0);
        assert_eq!(found(&state, 75), "");
    }
}
