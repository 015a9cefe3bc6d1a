//! The order in which the services of a compose file get new images.

use std::collections::BTreeSet;

use pontoon_model::operations::Author;
use pontoon_model::{AppName, ProcessName};

use crate::state::State;

/// Whether it only runs to completion, as a migration does.
pub(super) fn is_job(state: &State, app: &AppName) -> bool {
    state.live_release(app).is_some_and(|live| live.processes.keys().eq([&ProcessName::release()]))
}

/// The apps under its `depends_on`, and under theirs.
fn needed<'a>(state: &'a State, app: &'a AppName) -> BTreeSet<&'a AppName> {
    let (mut found, mut open) = (BTreeSet::new(), vec![app]);
    let Some(project) = state.project_of(app) else { return found };
    while let Some(app) = open.pop() {
        let names = project.service_of(app).into_iter().flat_map(|(_, service)| &service.needs);
        let apps = names.filter_map(|name| Some(&project.services.get(name)?.app));
        open.extend(apps.filter(|app| found.insert(*app)));
    }
    found
}

pub(super) fn depends_on(state: &State, app: &AppName, other: &AppName) -> bool {
    needed(state, app).contains(other)
}

/// An app's is higher than that of each one that it needs. Among equals jobs come first, since released versions have
/// not stored `depends_on`.
pub fn position(state: &State, app: &AppName) -> usize {
    2 * needed(state, app).len() + usize::from(!is_job(state, app))
}

/// The jobs that are updated with an app, in their order: those with its tag, and those that it needs. Unattended, a
/// job with another tag must have automatic updates itself.
pub(super) fn jobs_before(state: &State, app: &AppName, author: &Author) -> Vec<AppName> {
    let tag = |app: &AppName| state.image_tag(app).map(|tag| tag.name.clone());
    let comes_before = |job: &AppName| {
        let shares_tag = tag(job) == tag(app);
        if !depends_on(state, app, job) {
            return shares_tag && !is_job(state, app) && !depends_on(state, job, app);
        }
        shares_tag || *author != Author::Cluster || state.app(job).is_some_and(|row| row.updates_image)
    };
    let services = state.project_of(app).into_iter().flat_map(|project| project.services.values());
    let mut jobs = Vec::from_iter(services.map(|service| service.app.clone()));
    jobs.retain(|job| job != app && is_job(state, job) && state.image_build(job).is_ok() && comes_before(job));
    jobs.sort_by_key(|job| position(state, job));
    jobs
}

/// The apps under its `depends_on` that have `restart: true`.
pub(super) fn restarts_with<'a>(state: &'a State, app: &'a AppName) -> impl Iterator<Item = &'a AppName> {
    state.project_of(app).into_iter().flat_map(move |project| {
        let names = project.service_of(app).into_iter().flat_map(|(_, service)| &service.restarts_with);
        names.filter_map(|name| Some(&project.services.get(name)?.app))
    })
}

/// The services that restart with one of `updated`, or with each other, in their order. A job does not run again.
pub(super) fn dependents(state: &State, app: &AppName, updated: &[AppName]) -> Vec<AppName> {
    let services = state.project_of(app).into_iter().flat_map(|project| project.services.values());
    let mut others = Vec::from_iter(services.map(|service| &service.app));
    others.retain(|other| !updated.contains(other) && !is_job(state, other));
    others.sort_by_cached_key(|other| position(state, other));
    let mut found = Vec::new();
    for other in others {
        if restarts_with(state, other).any(|needed| updated.contains(needed) || found.contains(needed)) {
            found.push(other.clone());
        }
    }
    found
}
