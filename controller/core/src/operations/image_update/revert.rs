//! Restores the snapshot of a failed update, if the app was stopped for the new image, that never became healthy, and
//! nobody else uses the data.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_model::operations::{Kind, Operation, StepResult};
use pontoon_model::{
    AppName, Deployment, EndedTask, JobsRow, Phase, ProcessName, Release, Servo, Timestamp, VolumeAction,
};

use super::{jobs_run, order};
use crate::data::commands::StartVolumeTask;
use crate::migration;
use crate::operations::commands::Advance;
use crate::operations::next::{Next, wait};
use crate::operations::returning;
use crate::state::State;

/// After the failure. If the cluster had no leader for longer, the previous image may have served requests again.
const RESTORE_WITHIN: Duration = Duration::from_secs(60);
/// For the apps to run again after that restore. The update has failed either way.
const RETURN_WITHIN: Duration = Duration::from_secs(120);

/// `None` if the data stays as it is.
pub(super) fn begin(state: &State, operation: &Operation, deployment: &Deployment, now: Timestamp) -> Option<Next> {
    // The app has served requests while its jobs ran.
    if !has_failed_unused(state, deployment, now) || !jobs_run(operation).is_empty() || operation.keeps_data {
        return None;
    }
    let app = &deployment.app;
    let only = volumes_to_restore(state, app, operation.started_at)?;
    let action = VolumeAction::restore(snapshot_of(state, operation, app)?, None);
    let commands = vec![StartVolumeTask { only, ..StartVolumeTask::new(state.data_owner(app).clone(), action) }.into()];
    state.after(&commands).ok()?;
    Some(Next::Advance(Advance::Revert(commands)))
}

/// A link or an address that a command removes leaves no trace, although it may have been used since the snapshot.
pub(crate) fn note_changed_writers(before: &State, after: &mut State) {
    for running in before.running_operations().filter(|row| row.plan.kind == Kind::UpdateImage) {
        let Some((app, row)) = running.plan.app.as_ref().zip(after.operation(running.id).cloned()) else { continue };
        if volumes_to_restore(before, app, row.started_at) != volumes_to_restore(after, app, row.started_at) {
            after.put_operation(Operation { keeps_data: true, ..Operation::clone(&row) });
        }
    }
}

/// `None` once the restore has ended, and the apps run again.
pub(super) fn follow(state: &State, app: &AppName, task: u64, now: Timestamp) -> Option<Next> {
    let owner = state.data_owner(app);
    if let Some(running) = state.volume_task(owner).filter(|running| running.id == task) {
        return Some(wait(format!("the new image has failed; {}", running.action)));
    }
    let stopped = state.apps_of_owner(owner).into_iter().filter_map(|app| Some(&**state.app(app)?));
    let waited = now.since(ended(state, app, task)?.at);
    let what = match returning::follow(state, &Vec::from_iter(stopped), task, waited) {
        Next::Wait(what) => what,
        Next::Trouble(what) if waited < RETURN_WITHIN => what,
        _ => return None,
    };
    Some(wait(format!("the new image has failed; {what}")))
}

fn has_failed_unused(state: &State, deployment: &Deployment, now: Timestamp) -> bool {
    let (Phase::Failed { at, .. }, Some(app)) = (&deployment.phase, state.app(&deployment.app)) else { return false };
    let has_volumes = state.live_release(&app.name).is_some_and(|live| !live.settings.volumes.is_empty());
    // Servos and deployments are numbered from one counter.
    let has_served = |servo: &Servo| servo.id.0 < deployment.id.0 || servo.status.is_up();
    let mut running = state.servos_of(&app.name).filter(|servo| servo.desired.is_run() && servo.one_off.is_none());
    has_volumes
        && !running.any(|servo| has_served(servo))
        && !app.been_live.contains(&deployment.release)
        && !deployment.is_superseded()
        && app.live.is_some_and(|live| live.deployment < deployment.id)
        && now.since(*at) < RESTORE_WITHIN
}

/// Empty for all of its project, if that is used only through the app. Otherwise its own, if no other service can have
/// written to them.
fn volumes_to_restore(state: &State, app: &AppName, since: Timestamp) -> Option<BTreeSet<String>> {
    let own = state.live_release(app)?;
    if has_other_writers(state, own, since) {
        return None;
    }
    let others = state.apps_of_owner(state.data_owner(app)).into_iter().filter(|other| *other != app);
    let others = Vec::from_iter(others.filter_map(|other| state.live_release(other)));
    let is_used = |other: &Release| has_address(state, other) || has_other_writers(state, other, since);
    let is_behind_another = others.iter().any(|other| {
        let needs_it = order::depends_on(state, &other.app, app) && !order::is_job(state, &other.app);
        if has_address(state, own) { needs_it && is_used(other) } else { needs_it || is_used(other) }
    });
    if is_behind_another {
        return None;
    }
    if !others.iter().any(|other| is_used(other)) {
        return Some(BTreeSet::new());
    }
    let volumes = &own.settings.volumes;
    let is_shared =
        others.iter().flat_map(|other| other.settings.volumes.keys()).any(|name| volumes.contains_key(name));
    (!is_shared).then(|| volumes.keys().cloned().collect())
}

/// With access to its host, it may have ports or devices there.
fn has_address(state: &State, release: &Release) -> bool {
    release.processes.keys().any(|process| state.is_reached(&release.app, process))
        || release.settings.container.host.privileges().next().is_some()
}

/// Whether an app outside its group, a job, a one-off or `db proxy` can have written to it.
fn has_other_writers(state: &State, release: &Release, since: Timestamp) -> bool {
    let app = &release.app;
    let is_linked = state.links_to(app).any(|(user, ..)| state.data_owner(user) != state.data_owner(app));
    let jobs = state.app(app).map(|row| state.jobs_of(row)).unwrap_or_default();
    let names = jobs.keys().map(|name| name.as_str()).chain([JobsRow::ONE_OFFS]);
    let mut runs = names.flat_map(|name| state.runs_of(app, name));
    let has_run = runs.any(|run| run.ended.as_ref().map_or(run.servo.is_some(), |(at, _)| *at >= since));
    let hooks = [ProcessName::release(), ProcessName::postdeploy()];
    let has_one_off = state.servos_of(app).any(|servo| servo.one_off.is_some() && !hooks.contains(&servo.process));
    // The state does not know the connections of proxies, and every service takes them.
    is_linked || has_run || has_one_off || release.settings.service.is_some()
}

fn snapshot_of(state: &State, operation: &Operation, app: &AppName) -> Option<u32> {
    let recorded = operation.begun.iter().find_map(|begun| match begun.result {
        Some(StepResult::Snapshot(number)) => Some(number),
        _ => None,
    });
    recorded.or_else(|| migration::operations::snapshot_of(state, operation, app))
}

fn ended<'a>(state: &'a State, app: &'a AppName, task: u64) -> Option<&'a EndedTask> {
    state.copies_of(state.data_owner(app))?.ended.iter().find(|ended| ended.id == task)
}

/// Continues the sentence about the app's image. `None` if there is no snapshot.
pub(super) fn what_is_left(state: &State, operation: &Operation, app: &AppName) -> Option<String> {
    let (owner, number, begun) = (state.data_owner(app), snapshot_of(state, operation, app)?, operation.begun.last()?);
    if let Some(StepResult::Replaced(saved)) = begun.result
        && let Some(replaced) = state.replaced_volumes(owner, saved)
    {
        let volumes = Vec::from_iter(replaced.folders.into_keys()).join(", ");
        return Some(format!(" and the data of snapshot {number} (volumes: {volumes})"));
    }
    let all = if state.apps_of_owner(owner).len() > 1 { ", for all services of its project" } else { "" };
    let by_hand =
        format!("`pontoon volume restore {number} --app {app}` goes back to the data from before the update{all}");
    Some(match begun.reverted.and_then(|task| ended(state, app, task)).map(|task| &task.error) {
        Some(None) => format!(" and {}", migration::operations::restored_data(state, app, number)),
        Some(Some(error)) => format!(", but its data was not restored: {error}. {by_hand}"),
        None => format!(" and its current data. If the new image has damaged that, {by_hand}"),
    })
}
