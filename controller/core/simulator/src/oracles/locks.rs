//! Nothing removes what is locked: an app, a project, their volumes or all their snapshots.

use std::collections::BTreeSet;

use pontoon_core::State;
use pontoon_core::command::*;
use pontoon_model::*;

use crate::cluster::Cluster;

const RULE: &str = "nothing that is locked is removed";

#[derive(Clone, Default)]
pub struct Locks {
    apps: BTreeSet<AppName>,
    projects: BTreeSet<ProjectName>,
}

pub fn after_command(cluster: &mut Cluster, before: &State, command: &Command) {
    let Locks { apps, projects } = &mut cluster.records.locks;
    match command {
        Command::ProtectApp(ProtectApp { app, is_protected: true }) => apps.insert(app.clone()),
        Command::ProtectApp(ProtectApp { app, is_protected: false }) => apps.remove(app),
        Command::ChangeProject(ChangeProject { project, lock: Some(true), .. }) => projects.insert(project.clone()),
        Command::ChangeProject(ChangeProject { project, lock: Some(false), .. }) => projects.remove(project),
        Command::AdvanceVolumeTask(AdvanceVolumeTask { app, step: TaskStep::Promoted, .. })
            if apps.contains(app) && before.feature_level() >= pontoon_core::level::LOCKS_FOLLOW_DATA =>
        {
            apps.insert(before.standby_of(app).unwrap().clone())
        }
        _ => false,
    };
}

fn parts(state: &State, app: &AppName, owner: &AppName) -> BTreeSet<String> {
    let mut parts = BTreeSet::from_iter(state.app(app).map(|_| "the app".to_owned()));
    parts
        .extend(state.volumes_of(owner).iter().flat_map(|row| row.volumes.keys()).map(|name| format!("volume {name}")));
    parts.extend(state.copies_of(owner).and_then(|copies| copies.snapshots.first()).map(|_| "the snapshots".into()));
    parts
}

pub fn check(cluster: &mut Cluster, before: &State) {
    let Locks { apps: mut locked, projects } = cluster.records.locks.clone();
    for project in &projects {
        let is_preview = |name: &AppName| before.app(name).is_some_and(|app| app.preview_of.is_some());
        locked.extend(before.names_in(project).filter(|name| !is_preview(name)).cloned());
        if cluster.state.project(project).is_none() {
            cluster.breaks(RULE, format!("the project {project}"));
        }
    }
    for app in &locked {
        let owner = before.data_owner(app);
        for part in parts(before, app, owner).difference(&parts(&cluster.state, app, owner)) {
            cluster.breaks(RULE, format!("{app}: {part}"));
        }
    }
}
