//! Tells apps and projects from later ones with the same name.

use std::collections::BTreeMap;

use pontoon_core::{Command, State};
use pontoon_model::*;

use crate::cluster::Cluster;

/// 0 is the project `default`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Identity(u32);

#[derive(Clone, Default)]
pub struct Identities {
    pub apps: BTreeMap<AppName, Identity>,
    pub projects: BTreeMap<ProjectName, Identity>,
    /// The last project that was created under each name.
    pub newest: BTreeMap<ProjectName, Identity>,
    made: u32,
}

impl Identities {
    pub fn of_project(&self, name: &ProjectName) -> Option<Identity> {
        if *name == ProjectName::of_other_apps() { Some(Identity(0)) } else { self.projects.get(name).copied() }
    }

    /// The project whose members reach the app, or the data under this name.
    pub fn of_owner(&self, state: &State, owner: &AppName) -> Option<Identity> {
        self.of_project(&state.owning_project(owner)?)
    }
}

pub fn follow(cluster: &mut Cluster, before: &State, commands: &[Command]) {
    let (state, known) = (&cluster.state, &mut cluster.records.identities);
    known.apps.retain(|name, _| state.app(name).is_some());
    known.projects.retain(|name, _| state.project(name).is_some());
    for command in commands {
        let Command::Undelete(undelete) = command else { continue };
        let item = &cluster.records.trash[&undelete.deletion];
        known.apps.extend(item.apps.iter().map(|(name, app)| (name.clone(), app.identity)));
        if let Some(Deletion { what: Deleted::Project(name), .. }) = before.deletion(undelete.deletion) {
            known.projects.insert(name.clone(), item.project.unwrap());
        }
    }
    let mut next = || {
        known.made += 1;
        Identity(known.made)
    };
    for app in state.apps() {
        known.apps.entry(app.name.clone()).or_insert_with(&mut next);
    }
    for project in state.projects() {
        let identity = *known.projects.entry(project.name.clone()).or_insert_with(&mut next);
        let newest = known.newest.entry(project.name.clone()).or_default();
        *newest = identity.max(*newest);
    }
}
