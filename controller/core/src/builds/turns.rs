//! The order of queued builds. Projects take turns, and so do the apps of a project, so that nobody waits for all builds of somebody else.

use std::collections::BTreeMap;
use std::sync::Arc;

use pontoon_model::{Build, BuildState, ProjectName, Timestamp};

use crate::state::State;

pub(super) fn in_order(state: &State, running: &[Arc<Build>], queued: Vec<Build>) -> Vec<Build> {
    let project_of = |build: &Build| state.app(&build.app).map(|app| app.project_name());
    // Within a project, an app that has visitors comes before new apps and previews.
    let can_wait =
        |build: &Build| state.app(&build.app).is_none_or(|app| app.live.is_none() || app.preview_of.is_some());
    let of_apps = in_rounds(
        running,
        queued,
        |build| build.app.clone(),
        |build| (can_wait(build), state.last_build(&build.app).map(|last| last.id), build.id),
    );
    let mut served = BTreeMap::new();
    in_rounds(running, of_apps, project_of, |build| {
        project_of(build).and_then(|project| *served.entry(project).or_insert_with_key(|name| last_served(state, name)))
    })
}

/// The first build of each owner, then the second of each, and so on; a running build has used up a turn. `rank` orders a round.
fn in_rounds<Owner: Ord, Rank: Ord>(
    running: &[Arc<Build>],
    queued: Vec<Build>,
    owner: impl Fn(&Build) -> Owner,
    mut rank: impl FnMut(&Build) -> Rank,
) -> Vec<Build> {
    let mut turns = BTreeMap::<Owner, u32>::new();
    let mut round_of = |build: &Build| *turns.entry(owner(build)).and_modify(|round| *round += 1).or_default();
    for build in running {
        round_of(build);
    }
    let mut ranked = Vec::from_iter(queued.into_iter().map(|build| ((round_of(&build), rank(&build)), build)));
    ranked.sort_by(|(one, _), (other, _)| one.cmp(other));
    ranked.into_iter().map(|(_, build)| build).collect()
}

fn last_served(state: &State, project: &ProjectName) -> Option<Timestamp> {
    let ended = |build: &Arc<Build>| match build.state {
        BuildState::Ended { at, .. } => Some(at),
        BuildState::Queued | BuildState::Running { .. } => None,
    };
    state.apps_in(project).filter_map(|app| state.last_build(&app.name).and_then(ended)).max()
}
