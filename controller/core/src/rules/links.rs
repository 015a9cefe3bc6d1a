//! No link leads into another project, unless somebody with rights in both has made it or moved its app.

use std::collections::BTreeSet;

use pontoon_model::{AppName, ProjectId};

use super::{Change, Conflict};
use crate::outcome::Rejected;
use crate::state::State;

pub(super) fn check(change @ Change { before, after, apps }: &Change<'_>) -> Result<(), Rejected> {
    let users_of_moved = change.moved_apps().flat_map(|moved| users_of(after, moved));
    for app in apps.iter().copied().chain(users_of_moved) {
        let is_new = |to: &&AppName| forbidden_targets(before, app).all(|known| known != *to);
        if let Some(to) = forbidden_targets(after, app).find(is_new) {
            return Err(Rejected::conflict(format!(
                "{app} would reach {to} in another project, which only somebody with a role in both can allow. If \
                 that link has just been removed, wait until the deployment of {app} has ended"
            )));
        }
    }
    Ok(())
}

pub(super) fn conflicts<'a>(state: &'a State, app: &'a AppName) -> impl Iterator<Item = Conflict> {
    forbidden_targets(state, app).map(|to| Conflict::ForeignLink { from: app.clone(), to: to.clone() })
}

/// Where its links lead, with those that a failed deployment would bring back.
fn targets<'a>(state: &'a State, name: &'a AppName) -> impl Iterator<Item = &'a AppName> {
    let deployments =
        state.app(name).into_iter().flat_map(|app| [app.deployment, app.live.map(|live| live.deployment)]);
    let undone = deployments.filter_map(|id| state.undo.get(&id?)).flat_map(|row| row.undo.links.values().flatten());
    state.links_of(name).map(|(_, link)| link).chain(undone).map(|link| &link.app)
}

fn users_of<'a>(state: &'a State, target: &'a AppName) -> impl Iterator<Item = &'a AppName> {
    let with_links = state.links.keys().chain(state.undo.values().map(|row| &row.app));
    with_links.filter(move |app| targets(state, app).any(|to| to == target))
}

/// The project of `to`, unless it is that of `from`.
fn other_project(state: &State, from: &AppName, to: &AppName) -> Option<ProjectId> {
    if state.are_apart(from, to) { state.owner_id(to) } else { None }
}

fn reached_projects(state: &State, app: &AppName) -> BTreeSet<ProjectId> {
    targets(state, app).filter_map(|to| other_project(state, app, to)).collect()
}

fn forbidden_targets<'a>(state: &'a State, name: &'a AppName) -> impl Iterator<Item = &'a AppName> {
    targets(state, name).filter(move |to| {
        let crossing = other_project(state, name, to).zip(state.app(name));
        crossing.is_some_and(|(project, app)| !app.permits.links.contains(&project))
    })
}

impl State {
    /// For links that the sender asks for by name. Tokens of the cluster have no roles; the API checks their scopes.
    pub(crate) fn permit_links_to<'a>(&mut self, app: &AppName, targets: impl Iterator<Item = &'a AppName>) {
        let has_role = |to: &&AppName| self.actor.as_ref().is_none_or(|person| self.may_develop(person, to));
        let new = Vec::from_iter(targets.filter(has_role).filter_map(|to| other_project(self, app, to)));
        let in_use = reached_projects(self, app);
        self.change_permits(app, |permits| {
            permits.links.retain(|project| in_use.contains(project));
            permits.links.extend(new);
        });
    }

    /// Allows the links that the app has now.
    pub(crate) fn permit_links_of(&mut self, app: &AppName) {
        let reached = reached_projects(self, app);
        self.change_permits(app, |permits| permits.links = reached);
    }

    /// Allows the links from and to an app that has just been moved with them.
    pub(crate) fn permit_links_with(&mut self, app: &AppName) {
        for user in Vec::from_iter(users_of(self, app).chain([app]).cloned()) {
            self.permit_links_of(&user);
        }
    }
}
