//! Updates an app to the newest image of its tag: pull, snapshot, deploy (docs/decisions/0058).
//!
//! The snapshot is restored only if that discards nothing that the app has served: it was stopped for the new image, and that never
//! became healthy.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_model::operations::{Author, Begun, Kind, Operation, Plan, Step};
use pontoon_model::{AppName, BuildId, Deployment, EndedTask, Phase, Timestamp, VolumeAction};

use super::commands::Advance;
use super::next::{COMPLETE, Next, begin_with, fail, follow_build, follow_watched_deployment, wait};
use super::returning;
use super::steps::of_app;
use crate::builds::commands::DeployImage;
use crate::data::commands::StartVolumeTask;
use crate::outcome::Rejected;
use crate::state::State;

/// After the failure. If the cluster was without a leader for longer, the previous image has served requests again meanwhile.
const RESTORE_WITHIN: Duration = Duration::from_secs(60);
/// For the apps to run again after that restore. The update has failed either way.
const RETURN_WITHIN: Duration = Duration::from_secs(120);

pub fn plan(state: &State, app: &AppName, author: Author) -> Result<Plan, Rejected> {
    state.image_build(app)?;
    let mut steps = vec![Step::PullImage { app: app.clone() }];
    if state.volumes_of(state.data_owner(app)).is_some() {
        steps.push(Step::BackUp { service: app.clone() });
    }
    steps.push(Step::DeployImage { app: app.clone() });
    Ok(of_app(state, Kind::UpdateImage, app, steps, author))
}

pub(super) fn begin_pull(state: &State, app: &AppName) -> Next {
    // The new release is a copy of the live one, and would undo that deploy.
    if state.app(app).is_some_and(|app| app.deployment.is_some()) {
        return wait(format!("{app} is being deployed"));
    }
    state.image_build(app).map_or_else(|rejected| fail(rejected.message), |build| begin_with([build.into()]))
}

pub(super) fn follow_pull(state: &State, app: &AppName, begun: &Begun) -> Next {
    match begun.build.and_then(|id| state.build(id)) {
        None => fail("its build was removed"),
        Some(build) if build.bundle().is_none() => follow_build(state, build),
        Some(build) if state.release_of_build(app, build.id).is_some() => COMPLETE,
        Some(_) => Next::Advance(Advance::Finish(format!("{app} already runs the newest image of its tag"))),
    }
}

fn build_of(operation: &Operation) -> Option<BuildId> {
    operation.begun.first()?.build
}

pub(super) fn begin_deploy(operation: &Operation, app: &AppName) -> Next {
    match build_of(operation) {
        Some(build) => begin_with([DeployImage { app: app.clone(), build }.into()]),
        None => fail("it has pulled no image"),
    }
}

pub(super) fn follow_deploy(
    state: &State,
    operation: &Operation,
    app: &AppName,
    begun: &Begun,
    now: Timestamp,
) -> Next {
    let Some(deployment) = deployment_of(state, begun) else { return fail("its deployment was removed") };
    let (owner, result) = (state.data_owner(app), follow_watched_deployment(deployment));
    if begun.reverted.is_none() {
        let snapshot = snapshot_of(state, operation, app).filter(|_| needs_restore(state, deployment, now));
        let restore = snapshot.zip(volumes_to_restore(state, app)).map(|(number, only)| StartVolumeTask {
            only,
            ..StartVolumeTask::new(owner.clone(), VolumeAction::restore(number, None))
        });
        return match restore.map(|restore| vec![restore.into()]) {
            Some(commands) if state.after(&commands).is_ok() => Next::Advance(Advance::Revert(commands)),
            _ => result,
        };
    }
    if let Some(task) = state.volume_task(owner).filter(|task| Some(task.id) == begun.reverted) {
        return wait(format!("the new image has failed; {}", task.action));
    }
    let stopped = state.apps_of_owner(owner).into_iter().filter_map(|app| Some(&**state.app(app)?));
    let Some(restore) = restore_of(state, app, begun) else { return result };
    let waited = now.since(restore.at);
    match returning::follow(state, &Vec::from_iter(stopped), restore.id, waited) {
        Next::Wait(what) => wait(format!("the new image has failed; {what}")),
        Next::Trouble(what) if waited < RETURN_WITHIN => wait(format!("the new image has failed; {what}")),
        _ => result,
    }
}

fn deployment_of<'a>(state: &'a State, begun: &Begun) -> Option<&'a Deployment> {
    Some(state.deployment(*begun.deployments.first()?)?)
}

fn needs_restore(state: &State, deployment: &Deployment, now: Timestamp) -> bool {
    let (Phase::Failed { at, .. }, Some(app)) = (&deployment.phase, state.app(&deployment.app)) else { return false };
    let has_volumes = state.live_release(&app.name).is_some_and(|live| !live.settings.volumes.is_empty());
    // Servos and deployments are numbered from one counter.
    let has_kept_running = state
        .servos_of(&app.name)
        .any(|servo| servo.id.0 < deployment.id.0 && servo.desired.is_run() && servo.one_off.is_none());
    has_volumes
        && !has_kept_running
        && !app.been_live.contains(&deployment.release)
        && !deployment.phase.is_superseded()
        && app.live.is_some_and(|live| live.deployment < deployment.id)
        && now.since(*at) < RESTORE_WITHIN
}

/// Empty for all of its project, if users reach that only through the app. Other services may have served them meanwhile, so then it is
/// only its own volumes, and `None` if it shares one.
fn volumes_to_restore(state: &State, app: &AppName) -> Option<BTreeSet<String>> {
    let others = state.apps_of_owner(state.data_owner(app)).into_iter().filter(|other| *other != app);
    let others = Vec::from_iter(others.filter_map(|other| state.live_release(other)));
    if !others.iter().any(|other| other.processes.keys().any(|process| state.is_reached(&other.app, process))) {
        return Some(BTreeSet::new());
    }
    let own: BTreeSet<_> = state.live_release(app)?.settings.volumes.keys().cloned().collect();
    let is_shared = others.iter().flat_map(|other| other.settings.volumes.keys()).any(|name| own.contains(name));
    (!is_shared).then_some(own)
}

/// That of the step before the deploy. A scheduled one may follow, with what the new image has written.
fn snapshot_of(state: &State, operation: &Operation, app: &AppName) -> Option<u32> {
    let task = operation.begun.get(1).filter(|_| operation.step == 2)?.index;
    let copies = state.copies_of(state.data_owner(app))?;
    let ended = copies.ended.iter().find(|ended| ended.id == task)?.at;
    let taken = copies.snapshots.iter().rfind(|snapshot| (operation.started_at..=ended).contains(&snapshot.at))?;
    Some(taken.number)
}

fn restore_of<'a>(state: &'a State, app: &'a AppName, begun: &Begun) -> Option<&'a EndedTask> {
    state.copies_of(state.data_owner(app))?.ended.iter().find(|task| Some(task.id) == begun.reverted)
}

/// For an update that has stopped before its deployment. Otherwise the next one would take the image for one that has failed.
pub(super) fn remove_unused_release(state: &mut State, operation: &Operation, app: &AppName) {
    let release = build_of(operation).and_then(|build| state.release_of_build(app, build)).map(|row| row.number);
    if let Some(number) = release.filter(|number| !crate::builds::storage::is_needed(state, app, *number))
        && state.first_deployment_of(app, number).is_none()
    {
        state.remove_release(app, number);
    }
}

pub(super) fn what_is_left(state: &State, operation: &Operation, app: &AppName) -> String {
    let Some(begun) = operation.current_begun().filter(|begun| !begun.deployments.is_empty()) else {
        return format!("{app} is unchanged");
    };
    let image = match deployment_of(state, begun).map(|row| &row.phase) {
        Some(Phase::Failed { .. }) | None => format!("{app} continues with its previous image"),
        Some(_) => format!("{app} runs the new image"),
    };
    let Some(number) = snapshot_of(state, operation, app) else { return image };
    let all =
        if state.apps_of_owner(state.data_owner(app)).len() > 1 { ", for all services of its project" } else { "" };
    let by_hand =
        format!("`pontoon volume restore {number} --app {app}` goes back to the data from before the update{all}");
    match restore_of(state, app, begun).map(|task| &task.error) {
        Some(None) => {
            let whose = match volumes_to_restore(state, app) {
                _ if state.apps_of_owner(state.data_owner(app)).len() == 1 => "",
                Some(only) if only.is_empty() => ", as do all other services of its project",
                _ => "; the other services of its project keep their data",
            };
            format!(
                "{image} and the data of snapshot {number}{whose}. The newer files are set aside; see `pontoon volume show --app {app}`"
            )
        }
        Some(Some(error)) => format!("{image}, but its data was not restored: {error}. {by_hand}"),
        None => format!("{image} and its current data. If the new image has damaged that, {by_hand}"),
    }
}
