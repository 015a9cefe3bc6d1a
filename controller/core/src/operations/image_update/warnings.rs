//! What a person should know about the images that an update has pulled. Any of it stops an unattended update.

use pontoon_model::operations::{Author, Operation, Step};
use pontoon_model::{Release, ReleaseSettings};

use super::{is_scaled_to_zero, order, pulls};
use crate::apps::data_folders;
use crate::state::State;

pub fn warnings(state: &State, operation: &Operation) -> Vec<String> {
    let mut all = Vec::new();
    for (app, begun) in pulls(operation) {
        let Some(build) = begun.build.and_then(|id| state.build(id)) else { continue };
        let Some(release) = state.release_of_build(app, build.id) else { continue };
        all.extend(of_data_folders(&build.settings, release));
        if operation.outcome.is_some() {
            continue;
        }
        all.extend(of_jobs(state, operation, release));
        if is_scaled_to_zero(state, app) {
            all.push(format!("{app} is scaled to 0, so nothing shows whether the new image starts"));
        }
    }
    all
}

/// Why nobody may update to a pulled image: it may no longer read its volumes.
pub(super) fn moved_data(state: &State, operation: &Operation) -> Option<String> {
    pulls(operation).find_map(|(app, begun)| {
        let build = state.build(begun.build?)?;
        let (before, settings) = (&build.settings, &state.release_of_build(app, build.id)?.settings);
        let new = settings.data_folders.iter().flatten().find(|path| may_replace_volumes(before, path))?;
        let is_declared = |path: &String| settings.data_folders.iter().flatten().any(|folder| folder == path);
        let former =
            before.data_folders.iter().flatten().find(|path| before.has_mount_at(path) && !is_declared(path))?;
        Some(format!(
            "the new image of {app} keeps files in {new} instead of {former}, so it would start without its data. Read \
             its release notes, mount the volume at {new} if they say so, and deploy it; a compose file needs --pull"
        ))
    })
}

fn may_replace_volumes(before: &ReleaseSettings, path: &String) -> bool {
    !before.has_mount_at(path) && !before.data_folders.iter().flatten().any(|known| known == path)
}

/// `before` are the settings of the previous image.
fn of_data_folders(before: &ReleaseSettings, Release { app, settings, .. }: &Release) -> Vec<String> {
    let mounted = Vec::from_iter(before.volumes.values().map(|volume| volume.path.as_str())).join(", ");
    let moved = |path: &String| {
        if mounted.is_empty() || !may_replace_volumes(before, path) {
            return String::new();
        }
        format!(". If it no longer reads {mounted}, it starts without its data; mount that volume at {path} instead")
    };
    let lost = data_folders::without_mount(settings)
        .into_iter()
        .map(|path| format!("the new image of {app} keeps files in {path}, which is not a volume{}", moved(&path)));
    let added = settings.volumes.iter().filter(|(name, _)| !before.volumes.contains_key(*name));
    let empty = added.map(|(_, volume)| {
        let path = &volume.path;
        format!("the new image of {app} keeps files in {path}, which gets a new, empty volume{}", moved(path))
    });
    lost.chain(empty).collect()
}

/// Below feature level 7, an update cannot include the jobs of its app.
fn of_jobs(state: &State, operation: &Operation, Release { app, settings, .. }: &Release) -> Option<String> {
    let mut jobs = order::jobs_before(state, app, &Author::Cluster).into_iter();
    let job = jobs.find(|job| {
        let is_included = operation.plan.steps.contains(&Step::PullImage { app: job.clone() });
        !is_included && state.image_tag(job) != settings.image_tag.as_ref()
    })?;
    let project = &operation.plan.project;
    Some(format!("{job} has not run with the new image; `pontoon image update --project {project}` runs it first"))
}
