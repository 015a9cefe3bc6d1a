//! Waits for apps whose live release is placed again, without a deployment that could fail.

use std::time::Duration;

use pontoon_model::operations::Cause;
use pontoon_model::{App, Servo, ServoStatus};

use super::next::{COMPLETE, Next, fail, wait};
use crate::data::rescue;
use crate::state::State;

/// For a host that builds base images.
const START_TIMEOUT: Duration = Duration::from_secs(45 * 60);

/// Apps whose data was lost with the former cluster are not waited for. `since` is as for [`rescue::attempt`].
pub(super) fn follow(state: &State, apps: &[&App], since: u64, waited: Duration) -> Next {
    let mut lost = rescue::outstanding(state);
    lost.retain(|row| apps.iter().any(|app| *state.data_owner(&app.name) == row.app));
    let has_data = |app: &App| lost.iter().all(|row| row.app != *state.data_owner(&app.name));
    let down = Vec::from_iter(apps.iter().filter(|app| has_data(app) && is_down(state, app)));
    let is_starting = down.iter().any(|app| servos(state, app).any(is_first_start));
    if is_starting && waited < START_TIMEOUT {
        let names = Vec::from_iter(down.iter().map(|app| app.name.as_str()));
        return wait(format!("waiting for {}", names.join(", ")));
    }
    let mut failures = Vec::from_iter(lost.iter().map(|row| rescue::why_without_data(state, row, since)));
    failures.extend(down.iter().map(|app| why_down(state, app)));
    if failures.is_empty() {
        COMPLETE
    } else if down.is_empty() {
        fail(Cause::Data, failures.join(". "))
    } else {
        Next::Trouble(failures.join(". "))
    }
}

/// Apps that are scaled to zero are back whatever their data.
pub(super) fn follow_undeleted(state: &State, apps: &[&App], since: u64, waited: Duration) -> Next {
    if let Some(app) = apps.iter().find(|app| app.deployment.is_some()) {
        return wait(format!("{} is being deployed", app.name));
    }
    for row in apps.iter().filter_map(|app| state.newest_over(&app.name)).filter(|row| row.version > since) {
        if let pontoon_model::Phase::Failed { reason, .. } = &row.phase {
            return fail(Cause::Start, format!("the deployment of {} failed: {reason}", row.app));
        }
    }
    if apps.iter().any(|app| is_down(state, app)) { follow(state, apps, since, waited) } else { COMPLETE }
}

fn is_first_start(servo: &Servo) -> bool {
    servo.restarts == 0 && !servo.status.is_up() && !matches!(servo.status, ServoStatus::Exited(_))
}

fn servos<'a>(state: &'a State, app: &'a App) -> impl Iterator<Item = &'a Servo> {
    state.servos_of(&app.name).map(|servo| &**servo).filter(|servo| servo.desired.is_run() && servo.one_off.is_none())
}

/// Whether a process type that should run has no servo that does.
fn is_down(state: &State, app: &App) -> bool {
    let processes = state.live_release(&app.name).into_iter().flat_map(|release| release.processes.keys());
    let mut wanted = processes.filter(|process| app.scale_of(process).count.total() > 0);
    wanted.any(|process| !servos(state, app).any(|servo| servo.process == *process && servo.status.is_up()))
}

fn why_down(state: &State, app: &App) -> String {
    let name = &app.name;
    match servos(state, app).find_map(|servo| servo.last_exit.as_ref()) {
        Some(exit) => format!("{name} does not start: it {exit}; see `pontoon logs --app {name}`"),
        None => format!("{name} does not run yet; see `pontoon ps --app {name}`"),
    }
}
