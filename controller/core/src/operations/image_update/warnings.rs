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
        let is_known = |path: &String| before.data_folders.iter().flatten().any(|known| known == path);
        let mut folders = data_folders::without_mount(settings).into_iter().chain(added_volumes(before, settings));
        let new = folders.find(|path| !before.volumes.is_empty() && !is_known(path))?;
        let mounted = Vec::from_iter(before.volumes.values().map(|volume| volume.path.as_str())).join(", ");
        Some(format!(
            "the new image of {app} keeps files in {new}. If it no longer reads {mounted}, it would start without its \
             data. Read its release notes, mount that volume at {new} if they say so, and deploy it; a compose file \
             needs `pontoon deploy --pull`"
        ))
    })
}

fn added_volumes<'a>(before: &'a ReleaseSettings, settings: &'a ReleaseSettings) -> impl Iterator<Item = String> + 'a {
    let added = settings.volumes.iter().filter(|(name, _)| !before.volumes.contains_key(*name));
    added.map(|(_, volume)| volume.path.clone())
}

/// `before` are the settings of the previous image.
fn of_data_folders(before: &ReleaseSettings, Release { app, settings, .. }: &Release) -> Vec<String> {
    let lost = data_folders::without_mount(settings).into_iter().map(|path| (path, "is not a volume"));
    let empty = added_volumes(before, settings).map(|path| (path, "gets a new, empty volume"));
    lost.chain(empty)
        .map(|(path, what)| format!("the new image of {app} keeps files in {path}, which {what}"))
        .collect()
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
