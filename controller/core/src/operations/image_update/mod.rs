//! Updates an app to the newest image of its tag: pull, snapshot, deploy (docs/decisions/0058 and 0062).

mod order;
mod revert;
mod warnings;

use pontoon_model::operations::{Author, Begun, Cause, Kind, Operation, Plan, Step, StepResult};
use pontoon_model::{AppName, Deployment, Phase, Release, Timestamp};

use super::commands::Advance;
use super::next::{COMPLETE, Next, begin_with, fail, follow_build, follow_watched_deployment, wait};
use super::steps::of_app;
use crate::apps::commands::Restart;
use crate::builds::commands::DeployImage;
use crate::builds::storage::is_needed;
use crate::outcome::Rejected;
use crate::state::State;

pub use order::position;
pub(crate) use revert::note_changed_writers;
pub use warnings::warnings;

/// As in a deploy of its project, all images are pulled before the first one starts.
pub fn plan(state: &State, app: &AppName, author: Author) -> Result<Plan, Rejected> {
    state.image_build(app)?;
    let mut apps = order::jobs_before(state, app, &author);
    apps.push(app.clone());
    let mut steps = Vec::from_iter(apps.iter().map(|app| Step::PullImage { app: app.clone() }));
    if state.volumes_of(state.data_owner(app)).is_some() {
        steps.push(Step::BackUp { service: app.clone() });
    }
    let dependents = order::dependents(state, app, &apps);
    steps.extend(apps.into_iter().map(|app| Step::DeployImage { app }));
    steps.extend(dependents.into_iter().map(|app| Step::RestartDependent { app }));
    Ok(of_app(state, Kind::UpdateImage, app, steps, author))
}

pub(super) fn begin_pull(state: &State, app: &AppName) -> Next {
    // The new release is a copy of the live one, and would undo that deploy.
    if state.app(app).is_some_and(|app| app.deployment.is_some()) {
        return wait(format!("{app} is being deployed"));
    }
    match state.image_build(app) {
        Ok(build) => begin_with([build.into()]),
        Err(rejected) => fail(Cause::Refused, rejected.message),
    }
}

pub(super) fn follow_pull(state: &State, operation: &Operation, app: &AppName, begun: &Begun) -> Next {
    let Some(build) = begun.build.and_then(|id| state.build(id)) else {
        return fail(Cause::Gone, "its build was removed");
    };
    if build.bundle().is_none() {
        return follow_build(state, build);
    }
    if let Some(why) = warnings::moved_data(state, operation) {
        return fail(Cause::Warning, why);
    }
    let warnings = warnings(state, operation);
    if operation.plan.author == Author::Cluster && !warnings.is_empty() {
        return fail(Cause::Warning, warnings.join(". "));
    }
    if is_subject(operation, app) && pulled(state, operation).next().is_none() {
        return already_current(app);
    }
    COMPLETE
}

/// Whether the update is for `app`, which comes after its jobs.
fn is_subject(operation: &Operation, app: &AppName) -> bool {
    operation.plan.app.as_ref() == Some(app)
}

fn already_current(app: &AppName) -> Next {
    Next::Advance(Advance::Finish(format!("{app} already runs the newest image of its tag")))
}

fn pulls(operation: &Operation) -> impl Iterator<Item = (&AppName, &Begun)> {
    operation.taken().filter_map(|(step, begun)| match step {
        Step::PullImage { app } => Some((app, begun)),
        _ => None,
    })
}

/// The releases with new images.
fn pulled<'a>(state: &'a State, operation: &'a Operation) -> impl Iterator<Item = &'a Release> {
    pulls(operation).filter_map(|(app, begun)| Some(&**state.release_of_build(app, begun.build?)?))
}

pub(super) fn begin_deploy(state: &State, operation: &Operation, app: &AppName) -> Next {
    let pull = pulls(operation).find(|(pulled, _)| *pulled == app);
    let Some((_, &Begun { build: Some(build), result, .. })) = pull else {
        return fail(Cause::Gone, "it has pulled no image");
    };
    if result == Some(StepResult::SameImage) {
        return begin_with([]);
    }
    if is_scaled_to_zero(state, app) && state.release_of_build(app, build).is_some_and(|new| has_failed(state, new)) {
        let why = format!("this image has failed before, and {app} has no servo to try it again; scale it up first");
        return fail(Cause::Refused, why);
    }
    begin_with([DeployImage { app: app.clone(), build }.into()])
}

pub(super) fn begin_restart(state: &State, operation: &Operation, app: &AppName) -> Next {
    let was_restarted = |needed: &AppName| {
        operation.taken().any(|(step, begun)| step.app() == Some(needed) && !begun.deployments.is_empty())
    };
    let Some(row) = state.app(app).filter(|row| row.live.is_some()) else { return begin_with([]) };
    if !order::restarts_with(state, app).any(was_restarted) {
        return begin_with([]);
    }
    // A restart would cancel that deploy.
    if row.deployment.is_some() {
        return wait(format!("{app} is being deployed"));
    }
    begin_with([Restart { app: app.clone() }.into()])
}

/// Whether a deployment would start nothing. It wakes an app that only sleeps.
fn is_scaled_to_zero(state: &State, app: &AppName) -> bool {
    let Some((row, live)) = state.app(app).zip(state.live_release(app)) else { return false };
    let starts = order::is_job(state, app) || state.is_asleep(row);
    !starts && live.processes.keys().all(|process| row.scale_of(process).count.total() == 0)
}

fn has_failed(state: &State, new: &Release) -> bool {
    let same = state.releases(&new.app).filter(|old| old.settings.image_tag == new.settings.image_tag);
    let last = same.filter_map(|old| state.first_deployment_of(&new.app, old.number)).next_back();
    last.is_some_and(|row| matches!(row.phase, Phase::Failed { .. }))
}

pub(super) fn follow_deploy(
    state: &State,
    operation: &Operation,
    app: &AppName,
    begun: &Begun,
    now: Timestamp,
) -> Next {
    if begun.deployments.is_empty() {
        return if is_subject(operation, app) { already_current(app) } else { COMPLETE };
    }
    let reverting = match begun.reverted {
        Some(task) => revert::follow(state, app, task, now),
        None => deployment_of(state, begun).and_then(|row| revert::begin(state, operation, row, now)),
    };
    let next = reverting.unwrap_or_else(|| without_revert(state, begun));
    if next == COMPLETE && is_scaled_to_zero(state, app) {
        let note = format!("{app} has the newest image of its tag, but has not started it, as it is scaled to 0");
        return Next::Advance(Advance::Finish(note));
    }
    next
}

/// What follows from the deployment of a step alone.
pub fn without_revert(state: &State, begun: &Begun) -> Next {
    deployment_of(state, begun).map_or(fail(Cause::Gone, "its deployment was removed"), follow_watched_deployment)
}

fn deployment_of<'a>(state: &'a State, begun: &Begun) -> Option<&'a Deployment> {
    Some(state.deployment(*begun.deployments.first()?)?)
}

/// The jobs that have run with their new image, or have tried to.
fn jobs_run(operation: &Operation) -> Vec<&str> {
    let deployed = operation.taken().filter(|(_, begun)| !begun.deployments.is_empty());
    let apps = deployed.filter(|(step, _)| matches!(step, Step::DeployImage { .. })).filter_map(|(step, _)| step.app());
    apps.filter(|app| !is_subject(operation, app)).map(AppName::as_str).collect()
}

/// For an update that has stopped before a deployment. The next one would take that image for one that has failed.
pub(super) fn remove_unused_releases(state: &mut State, operation: &Operation) {
    for (app, number) in Vec::from_iter(pulled(state, operation).map(|row| (row.app.clone(), row.number))) {
        if !is_needed(state, &app, number) && state.first_deployment_of(&app, number).is_none() {
            state.remove_release(&app, number);
        }
    }
}

pub(super) fn what_is_left(state: &State, operation: &Operation, app: &AppName) -> String {
    if let Some(Step::RestartDependent { app: other }) = operation.current() {
        return format!("{app} runs the new image; `pontoon restart --app {other}` tries the restart again");
    }
    let jobs = jobs_run(operation).join(", ");
    let own = operation.taken().find(|(step, begun)| step.app() == Some(app) && !begun.deployments.is_empty());
    if own.is_none() && jobs.is_empty() {
        return format!("{app} is unchanged");
    }
    let image = match own.and_then(|(_, begun)| deployment_of(state, begun)).map(|row| &row.phase) {
        Some(Phase::Failed { .. }) | None => format!("{app} continues with its previous image"),
        Some(_) => format!("{app} runs the new image"),
    };
    let jobs = if jobs.is_empty() { jobs } else { format!("The new image of {jobs} has been run. ") };
    format!("{jobs}{image}{}", revert::what_is_left(state, operation, app).unwrap_or_default())
}
