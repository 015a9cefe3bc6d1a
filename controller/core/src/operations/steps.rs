//! The steps of each kind of operation.

use std::collections::BTreeMap;

use pontoon_model::operations::drill::Drill;
use pontoon_model::operations::{Author, Backup, ImportSource, Kind, Plan, Script, ServiceUpdate, Step};
use pontoon_model::{AppName, HostName, Link, PostgresVersion, ProjectName, VolumeAction};
use pontoon_model::{Deleted, Deletion, ServiceSettings};

use crate::data::replication::plan::servos::is_scaled_to_zero;
use crate::data::rescue::{attempt, outstanding};
use crate::level;
use crate::outcome::Rejected;
use crate::state::State;

/// What a new service gets after its first start.
#[derive(Debug, Clone, Default)]
pub struct NewService {
    /// See [`Step::Create`].
    pub like: Option<AppName>,
    /// The service whose data it gets, by default the newest.
    pub data: Option<(AppName, Option<Backup>)>,
    pub host: Option<HostName>,
    pub has_replicas: bool,
    /// A [`Step::Link`].
    pub attach: Option<Step>,
    /// Whether it is destroyed again unless it becomes ready.
    pub is_undone: bool,
}

pub fn create_service(service: &AppName, project: ProjectName, new: NewService, author: Author) -> Plan {
    let kind = if new.data.is_some() { Kind::ForkService } else { Kind::CreateService };
    let created = if new.is_undone { vec![service.clone()] } else { Vec::new() };
    Plan { kind, app: Some(service.clone()), project, author, steps: of_new_service(service, new), created }
}

fn of_new_service(name: &AppName, new: NewService) -> Vec<Step> {
    let service = || name.clone();
    let mut steps = vec![Step::Create { service: service(), like: new.like }];
    if let Some((from, backup)) = new.data {
        if backup.is_none() {
            steps.push(Step::BackUp { service: from.clone() });
        }
        steps.push(Step::Restore { service: service(), from, backup, host: new.host });
        steps.push(Step::Start { service: service() });
    }
    if new.has_replicas {
        steps.push(Step::Replicate { service: service() });
    }
    steps.extend(new.attach);
    steps
}

/// The primary first: it creates the role that its standby logs in with.
pub fn update_service(
    state: &State,
    service: &AppName,
    how: &ServiceUpdate,
    with_standby: bool,
    author: Author,
) -> Plan {
    let servers = if with_standby { servers_of(state, service) } else { vec![service] };
    let steps = servers.into_iter().map(|server| Step::Update { service: server.clone(), how: how.clone() });
    of_app(state, Kind::UpdateService, service, steps.collect(), author)
}

#[derive(Debug, Clone, Copy)]
pub struct Extension<'a> {
    pub name: &'a str,
    /// As in [`ServiceUpdate::extensions`], if it is missing.
    pub package: Option<&'a str>,
    /// For that package, or for the current scripts.
    pub needs_update: bool,
    pub is_preloaded: bool,
}

/// A library is preloaded only once it is installed, so a failed step leaves a server that can start.
pub fn enable_extension(state: &State, service: &AppName, extension: Extension<'_>, author: Author) -> Plan {
    let how = ServiceUpdate { extensions: Vec::from_iter(extension.package.map(Into::into)), ..Default::default() };
    let (servers, mut steps) = (servers_of(state, service), Vec::new());
    let update = |server: &&AppName| Step::Update { service: (*server).clone(), how: how.clone() };
    if extension.needs_update {
        steps.extend(servers.iter().map(update));
    }
    for server in servers.iter().filter(|_| extension.is_preloaded) {
        steps.push(Step::Run { service: (*server).clone(), script: Script::Preload(extension.name.into()) });
        steps.push(update(server));
    }
    steps.push(Step::Run { service: service.clone(), script: Script::CreateExtension(extension.name.into()) });
    of_app(state, Kind::UpdateService, service, steps, author)
}

pub fn upgrade_service(
    state: &State,
    name: &AppName,
    version: PostgresVersion,
    is_rehearsal: bool,
    author: Author,
) -> Result<Plan, Rejected> {
    let action = state.checked_action(name, &VolumeAction::Upgrade { version, is_rehearsal, generation: 0 })?;
    // An update as the first step would switch over before anything has looked for unlogged tables.
    let needs_update = state.has_other_version_than_release(name)
        || !state.service(name).is_some_and(ServiceSettings::copies_without_loss);
    if needs_update && state.replication_of(name).is_some() && state.feature_level() >= level::CHECKED_UPGRADES {
        return Err(Rejected::conflict(format!(
            "{name} needs `pontoon db update {name} --scripts-only` first; like every switchover, that empties its \
             unlogged tables"
        )));
    }
    if is_rehearsal {
        return Ok(volume_task(state, name, action, author));
    }
    let service = || name.clone();
    let mut steps = Vec::new();
    // Otherwise the server would need another image than the copy, and its host would build that during the pause.
    if state.has_other_version_than_release(name) {
        steps.push(Step::Update { service: service(), how: ServiceUpdate::default() });
    }
    steps.push(Step::Volumes { app: service(), action });
    steps.push(Step::Start { service: service() });
    steps.push(Step::Run { service: service(), script: Script::Analyze });
    if state.replication_of(name).is_some() {
        steps.push(Step::Replicate { service: service() });
    }
    steps.push(Step::BackUp { service: service() });
    Ok(of_app(state, Kind::UpgradeService, name, steps, author))
}

/// The servers accept both passwords while the apps change over.
pub fn rotate_password(state: &State, service: &AppName, keep_old: bool, author: Author) -> Plan {
    let on_each_server = |change: fn(AppName) -> Step| {
        let mut steps = Vec::new();
        for server in servers_of(state, service) {
            steps.push(change(server.clone()));
            if state.replication_of(server).is_some() {
                steps.push(Step::UpdateRoles { service: server.clone() });
            }
        }
        steps
    };
    let mut steps = on_each_server(|service| Step::AddPassword { service });
    steps.push(Step::GivePassword { service: service.clone() });
    if !keep_old {
        steps.push(Step::AwaitOldServos { service: service.clone() });
        steps.extend(on_each_server(|service| Step::RevokePassword { service }));
    }
    of_app(state, Kind::RotatePassword, service, steps, author)
}

/// The service, and its standby if it has one.
pub fn servers_of<'a>(state: &'a State, service: &'a AppName) -> Vec<&'a AppName> {
    std::iter::once(service).chain(state.standby_of(service)).collect()
}

pub fn import(state: &State, service: &AppName, source: ImportSource, replace: bool, author: Author) -> Plan {
    let (name, mut steps) = (|| service.clone(), Vec::new());
    let is_valkey = super::import::is_valkey(state, service) && state.feature_level() >= level::VALKEY_IMPORTS;
    if is_valkey && !state.service(service).is_some_and(ServiceSettings::copies_without_loss) {
        steps.push(Step::Update { service: name(), how: ServiceUpdate::default() });
    }
    // What it replaces must stay recoverable.
    steps.extend(replace.then(|| Step::BackUp { service: name() }));
    steps.push(Step::Import { service: name(), source, replace });
    if is_valkey && replace {
        let action = VolumeAction::Import { volume: "data".to_owned(), generation: 0 };
        steps.extend([Step::Volumes { app: name(), action }, Step::Start { service: name() }]);
        steps.extend(state.replication_of(service).map(|_| Step::Replicate { service: name() }));
    }
    of_app(state, Kind::ImportService, service, steps, author)
}

pub fn volume_task(state: &State, app: &AppName, action: VolumeAction, author: Author) -> Plan {
    of_app(state, Kind::VolumeTask, app, vec![Step::Volumes { app: app.clone(), action }], author)
}

pub fn deploy_project(project: &ProjectName, author: Author) -> Plan {
    let steps = vec![Step::DeployProject { project: project.clone() }];
    Plan { kind: Kind::DeployProject, app: None, project: project.clone(), author, steps, created: Vec::new() }
}

pub fn drill(drill: Drill, author: Author) -> Plan {
    let steps = vec![Step::LeadOutside { site: drill.site.clone() }, Step::Drill(drill)];
    Plan { kind: Kind::Drill, app: None, project: ProjectName::of_other_apps(), author, steps, created: Vec::new() }
}

/// `after` is the state after the commands of the first step. `apps` are those that come back or get a link back.
pub fn undelete(after: &State, deletion: &Deletion, apps: Vec<AppName>, author: Author) -> Plan {
    let app = apps.first().filter(|_| matches!(deletion.what, Deleted::App(_))).cloned();
    let project = deletion.project.clone().unwrap_or_else(ProjectName::of_other_apps);
    let mut steps = restores_after_rescue(after, &apps);
    if !steps.is_empty() {
        // No app can be waited for before it has its data.
        steps.insert(0, Step::Undelete { what: deletion.what.clone(), apps: Vec::new() });
    }
    steps.push(Step::Undelete { what: deletion.what.clone(), apps: apps.clone() });
    let is_stopped =
        |app: &AppName| after.app(app).is_none_or(|app| app.live.is_none() || is_scaled_to_zero(after, app));
    let running = apps.iter().filter(|app| !is_stopped(app));
    // Otherwise a restore or a rescue would take the data of a namesake for the newest.
    let outdated = running.clone().filter(|app| !after.snapshots_of_successor(deletion, app).is_empty());
    let mut by_owner = BTreeMap::from_iter(outdated.map(|app| (after.data_owner(app), app.clone())));
    by_owner.retain(|owner, _| after.volumes_of(owner).is_some());
    steps.extend(by_owner.into_values().map(|service| Step::BackUp { service }));
    let replicated = running.filter(|app| after.replication_of(app).is_some());
    steps.extend(replicated.cloned().map(|service| Step::Replicate { service }));
    Plan { kind: Kind::Undelete, app, project, author, steps, created: Vec::new() }
}

/// A rescue does not restore the volumes of what is in the trash.
fn restores_after_rescue(after: &State, apps: &[AppName]) -> Vec<Step> {
    let mut lost = outstanding(after);
    lost.retain(|row| apps.iter().any(|app| *after.data_owner(app) == row.app));
    let restores = lost.into_iter().filter_map(|row| {
        let action = attempt(after, row, after.index()).ok()?;
        Some(Step::Volumes { app: row.app.clone(), action })
    });
    restores.collect()
}

pub fn rescue(author: Author) -> Plan {
    let steps = vec![Step::RescueData, Step::RescueApps];
    Plan { kind: Kind::Rescue, app: None, project: ProjectName::of_other_apps(), author, steps, created: Vec::new() }
}

/// The apps and databases of a clone: the new names, by the old ones.
#[derive(Debug, Clone, Copy)]
pub struct Clones<'a> {
    pub apps: &'a BTreeMap<AppName, AppName>,
    pub databases: &'a BTreeMap<AppName, AppName>,
    pub with_data: bool,
}

pub fn clone_project(state: &State, of: &ProjectName, to: &ProjectName, clones: Clones<'_>, author: Author) -> Plan {
    let Clones { apps, databases, with_data } = clones;
    let mut steps = vec![Step::CopyProject { of: of.clone() }];
    for (old, new) in databases {
        let data = with_data.then(|| (old.clone(), None));
        steps.extend(of_new_service(new, NewService { like: Some(old.clone()), data, ..NewService::default() }));
    }
    let to_clone = |(name, link): (&String, &Link)| {
        let app = apps.get(&link.app).or(databases.get(&link.app))?.clone();
        Some((name.clone(), Link { app, read: false, ..link.clone() }))
    };
    for (old, new) in apps {
        let links: BTreeMap<_, _> = state.links_of(old).filter_map(to_clone).collect();
        if !links.is_empty() {
            // Somebody may deploy the clone before its databases are ready.
            steps.push(Step::Link { app: new.clone(), links, replace: true, stage: false });
        }
    }
    // The apps first, since a database cannot be destroyed while it is attached.
    let created = apps.values().chain(databases.values()).cloned().collect();
    Plan { kind: Kind::CloneProject, app: None, project: to.clone(), author, steps, created }
}

pub(super) fn of_app(state: &State, kind: Kind, app: &AppName, steps: Vec<Step>, author: Author) -> Plan {
    let project = state.owning_project(app).unwrap_or_else(ProjectName::of_other_apps);
    Plan { kind, app: Some(app.clone()), project, author, steps, created: Vec::new() }
}
