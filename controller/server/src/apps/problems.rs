//! Problems of an app's servos and responses.

use std::collections::BTreeMap;
use std::time::Duration;

use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_core::state::progress::is_finished_job;
use pontoon_model::{Action, App, AppName, ProcessName, Servo, advice};
use pontoon_proto::RequestCounts;

/// Server errors are a problem from this number and this percentage on.
const MIN_ERRORS: u64 = 10;
const MIN_ERROR_PERCENT: u64 = 5;
/// An app is slow if its median response time is longer, over at least this many responses.
const MAX_MEDIAN: Duration = Duration::from_secs(2);
const MIN_RESPONSES: u64 = 50;
/// A servo that is killed for lack of memory is a problem from this many restarts on.
const MIN_RESTARTS: u32 = 3;

/// `serving`: its live `web` servos that take requests. `responses`: those of the last five minutes. `waiting`: the
/// planner's reasons why it waits.
pub(crate) fn all(
    state: &State,
    app: &App,
    serving: usize,
    responses: Option<&RequestCounts>,
    waiting: Option<&[String]>,
) -> impl Iterator<Item = Problem> {
    let name = &app.name;
    // The responses from before maintenance mode need no attention now.
    let counts = responses.filter(|_| !state.edge().traffic_of(name).0.maintenance);
    let found = [
        servos_missing(state, app, serving),
        counts.and_then(|counts| server_errors(name, counts)),
        counts.and_then(|counts| slow(name, counts)),
        waiting.map(|reasons| Problem::of_app(Warning, Kind::AppWaiting, name, reasons.join("; "))),
    ];
    found.into_iter().flatten().chain(processes_down(state, app)).chain(out_of_memory(state, name))
}

/// One for each process type. It lasts as long as the servo, since the next kill may be days away.
fn out_of_memory(state: &State, app: &AppName) -> Vec<Problem> {
    let restarted = state.servos_of(app).filter(|servo| servo.desired.is_run() && servo.restarts >= MIN_RESTARTS);
    let killed = restarted.filter_map(|servo| {
        let exit = servo.last_exit.as_ref().filter(|exit| exit.is_out_of_memory())?;
        Some((&servo.process, (&**servo, exit)))
    });
    let problem = |(process, (servo, exit)): (&ProcessName, (&Servo, _))| {
        let (restarts, more) = (servo.restarts, more_memory(state, servo));
        let message = format!("a {process} servo was restarted {restarts} times; the last time, it {exit}");
        let problem = Problem::of_app(Warning, Kind::ProcessOutOfMemory, app, message)
            .next_step(advice!("give it more with {}, or deploy a version that needs less", more));
        Problem { subject: format!("{app}/{process}"), ..problem }
    };
    BTreeMap::from_iter(killed).into_iter().map(problem).collect()
}

/// Twice what the servo has, for all of its process type.
pub(crate) fn more_memory(state: &State, Servo { app, process, size, .. }: &Servo) -> Action {
    let count = state.app(app).map_or(0, |row| row.scale_of(process).count.anywhere);
    Action::SetMemory { app: app.clone(), process: process.clone(), count, memory: size.memory + size.memory }
}

/// Process types other than `web` that lack servos. Services have a problem of their own.
fn processes_down(state: &State, app: &App) -> Vec<Problem> {
    let name = &app.name;
    let release = state.live_release(name).filter(|release| release.settings.service.is_none());
    let others =
        release.iter().flat_map(|release| release.processes.keys()).filter(|process| **process != ProcessName::web());
    let problem = |process: &ProcessName| {
        let is_ready = |servo: &Servo| {
            (state.is_ready(servo) || is_finished_job(state, servo))
                && servo.process == *process
                && servo.one_off.is_none()
        };
        let (ready, wanted) =
            (state.servos_of(name).filter(|servo| is_ready(servo)).count(), app.scale_of(process).count.total());
        let problem = too_few(name, process, ready, wanted)?;
        Some(Problem { kind: Kind::ProcessServosMissing, subject: format!("{name}/{process}"), ..problem })
    };
    others.filter_map(problem).collect()
}

fn servos_missing(state: &State, app: &App, ready: usize) -> Option<Problem> {
    let (name, web) = (&app.name, ProcessName::web());
    state.release(name, app.live?.release)?.processes.contains_key(&web).then_some(())?;
    too_few(name, &web, ready, app.scale_of(&web).count.total())
}

fn too_few(name: &AppName, process: &ProcessName, ready: usize, wanted: u32) -> Option<Problem> {
    (ready < wanted as usize).then(|| {
        let severity = if ready == 0 { Critical } else { Warning };
        Problem::of_app(
            severity,
            Kind::AppServosMissing,
            name,
            format!("{ready} of {wanted} {process} servos are ready"),
        )
        .next_step(format!("see `pontoon ps --app {name}`"))
    })
}

fn server_errors(app: &AppName, counts: &RequestCounts) -> Option<Problem> {
    let (all, errors) = (counts.statuses.iter().sum::<u64>(), counts.statuses[4]);
    (errors >= MIN_ERRORS && errors * 100 >= all * MIN_ERROR_PERCENT).then(|| {
        let percent = errors * 100 / all;
        let message = format!("{percent}% of its answers in the last 5 minutes were server errors ({errors} of {all})");
        Problem::of_app(Critical, Kind::AppServerErrors, app, message)
            .next_step(format!("see `pontoon http stats {app}` and `pontoon logs --app {app}`"))
    })
}

fn slow(app: &AppName, counts: &RequestCounts) -> Option<Problem> {
    let median = Duration::from_micros(counts.quantile(0.5)?);
    (counts.statuses.iter().sum::<u64>() >= MIN_RESPONSES && median > MAX_MEDIAN).then(|| {
        let message =
            format!("half of its answers in the last 5 minutes took longer than {:.1} s", median.as_secs_f64());
        Problem::of_app(Warning, Kind::AppSlow, app, message)
            .next_step(format!("`pontoon top --app {app}` shows whether it lacks CPU or memory"))
    })
}

#[cfg(test)]
mod tests {
    use pontoon_model::ServoStatus;

    use super::*;
    use crate::apps::testing::{cluster, exited, report};

    #[test]
    fn repeated_kills_for_lack_of_memory_are_reported_also_while_the_servo_runs() {
        let (mut state, now) = cluster("@daily");
        let servo = state.servos().next().unwrap().id;
        let mut after = |restarts, reason| {
            report(&mut state, now, servo, exited(137, reason), restarts - 1);
            report(&mut state, now, servo, ServoStatus::Ready, restarts);
            Vec::from_iter(out_of_memory(&state, &"shop".parse().unwrap()).into_iter().map(|one| one.subject))
        };
        let killed = "used more than its memory limit of 256M and was killed";
        assert_eq!(after(2, killed), [""; 0]);
        assert_eq!(after(3, killed), ["shop/web"]);
        assert_eq!(after(4, "killed by signal 9"), [""; 0]);
    }

    #[test]
    fn many_server_errors_and_slow_responses_are_reported() {
        let shop = "shop".parse().unwrap();
        let found = |ok: u64, errors: u64, is_slow: bool| -> Vec<String> {
            let mut counts = RequestCounts { requests: ok + errors, ..RequestCounts::default() };
            (counts.statuses[1], counts.statuses[4]) = (ok, errors);
            let bucket = if is_slow { counts.latency.len() - 1 } else { 0 };
            counts.latency[bucket] = ok + errors;
            [server_errors(&shop, &counts), slow(&shop, &counts)].iter().flatten().map(Problem::to_string).collect()
        };
        assert!(found(0, 0, false).is_empty() && found(9, 9, false).is_empty(), "too few to tell");
        assert!(found(1000, 40, false).is_empty() && found(40, 0, true).is_empty());
        assert_eq!(
            found(90, 10, false),
            [
                "shop: 10% of its answers in the last 5 minutes were server errors (10 of 100); see `pontoon http stats shop` and \
              `pontoon logs --app shop`"
            ]
        );
        assert!(matches!(&found(100, 0, true)[..], [slow] if slow.contains("took longer than 10.0 s")));
    }
}
