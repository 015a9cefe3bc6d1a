//! What is in the trash can be restored, into its own project. It is whole then, or a note says what it lacks.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_core::{Command, Rejected, State};
use pontoon_model::*;

use super::{Identity, data};
use crate::cluster::disks::{Store, folders};
use crate::cluster::services::password_in;
use crate::cluster::{Cluster, HOSTS, open};
use crate::coverage::Depth;

pub type Items = BTreeMap<DeletionId, Item>;

#[derive(Clone)]
pub struct Item {
    pub project: Option<Identity>,
    pub apps: BTreeMap<AppName, DeletedApp>,
    /// What only the trash knows of.
    pub stores: BTreeSet<Store>,
    /// The names of its apps and its data.
    names: BTreeSet<AppName>,
    /// Where its volumes were.
    hosts: BTreeSet<HostName>,
    /// How many servos of its project have gone with it.
    servos: u32,
    revocations: usize,
    /// A rescue begins the next one, without the files that were on hosts.
    epoch: u64,
}

#[derive(Clone)]
pub struct DeletedApp {
    pub identity: Identity,
    parts: BTreeSet<Part>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    /// Nobody else can have taken it.
    Own(String),
    /// It may be left out, with a note that has this name.
    Named {
        kind: &'static str,
        name: String,
    },
    Replicas,
}

fn parts(state: &State, name: &AppName) -> BTreeSet<Part> {
    let (Some(app), edge) = (state.app(name), state.edge()) else { return BTreeSet::new() };
    let mut own = vec![
        format!("program {:?}", state.live_release(name).map(|live| live.bundle.size.0)),
        format!("{:?}", (&app.labels, &app.jobs, app.replica, app.updates_image, &app.settings)),
        format!("{:?}", (edge.traffic_of(name).0, edge.access_of(name).0)),
    ];
    own.extend(state.autoscale_of(name).iter().flat_map(|row| &row.rules).map(|rules| format!("{rules:?}")));
    own.extend(state.git_of(name).map(|row| format!("{:?}", row.source)));
    // The removal ends a deployment, whose settings need not stay.
    if app.deployment.is_none() || state.servos_of(name).next().is_none() {
        let variables =
            app.env.iter().filter(|(key, value)| !app.shared_env.contains(*key) && password_in(value).is_none());
        own.extend(variables.map(|(key, value)| format!("{key}={}", open(value))));
        own.push(format!("{:?}", app.scale));
    }
    let mut named = Vec::from_iter(edge.domains_of(name).map(|row| ("domain", row.domain.to_string())));
    named.extend(edge.ports_of(name).map(|row| ("port", row.port.to_string())));
    named.extend(state.links_of(name).map(|(_, link)| ("link to", link.app.to_string())));
    named.extend(state.links_to(name).map(|(user, ..)| ("link from", user.to_string())));
    let mounts =
        |volume: &String| state.live_release(name).is_some_and(|live| live.settings.volumes.contains_key(volume));
    named.extend(folders(state, state.data_owner(name)).into_keys().filter(mounts).map(|volume| ("volume", volume)));
    let hooks = state.webhooks().into_iter().flat_map(|row| &row.hooks);
    named
        .extend(hooks.filter(|(_, hook)| hook.app.as_ref() == Some(name)).map(|(label, _)| ("webhook", label.clone())));
    let drains = state.log_drains().into_iter().flat_map(|row| &row.drains);
    named.extend(drains.filter(|(_, one)| one.app.as_ref() == Some(name)).map(|(label, _)| ("drain", label.clone())));
    let named = named.into_iter().map(|(kind, name)| Part::Named { kind, name });
    own.into_iter().map(Part::Own).chain(named).chain(state.replication_of(name).map(|_| Part::Replicas)).collect()
}

pub fn note_deletions(cluster: &mut Cluster, before: &State) {
    let (state, records) = (&cluster.state, &mut cluster.records);
    for deletion in state.trash().rev().take_while(|deletion| before.deletion(deletion.id).is_none()) {
        let gone = before.apps().filter(|app| state.app(&app.name).is_none() && app.preview_of.is_none());
        let describe =
            |name: &AppName| DeletedApp { identity: records.identities.apps[name], parts: parts(before, name) };
        let apps = BTreeMap::from_iter(gone.map(|app| (app.name.clone(), describe(&app.name))));
        let mut names = BTreeSet::from_iter(apps.keys().flat_map(|app| [app, before.data_owner(app)]).cloned());
        names.insert(deletion.what.name().parse().unwrap());
        if let Deleted::Project(project) = &deletion.what {
            names.extend(before.project(project).and_then(|row| Some(row.group.as_ref()?.name.clone())));
        }
        let hosts = names.iter().filter_map(|name| Some(before.volumes_of(name)?.host.clone())).collect();
        let left = data::known(state);
        let stores = data::known(before).into_keys().filter(|store| !left.contains_key(store)).collect();
        let project = deletion.project.as_ref().and_then(|name| records.identities.of_project(name));
        let revocations = records.revoked_passwords.len();
        let epoch = state.epoch();
        let servos_in = |state: &State| deletion.project.as_ref().map_or(0, |name| state.usage_of(name).servos);
        let servos = servos_in(before).saturating_sub(servos_in(state));
        let item = Item { project, apps, stores, names, hosts, servos, revocations, epoch };
        records.trash.insert(deletion.id, item);
    }
}

pub fn after_command(cluster: &mut Cluster, before: &State, command: &Command) {
    let Command::Undelete(undelete) = command else { return };
    let (id, state) = (undelete.deletion, cluster.state.clone());
    let (item, notes) = (cluster.records.trash[&id].clone(), before.preview_undelete(undelete).unwrap());
    notes.iter().for_each(|note| cluster.tell(format!("  note: {note}")));
    count_depth(cluster, before, id, !notes.is_empty());
    let is_noted = |name: &str| notes.iter().any(|note| note.contains(name));
    let lacks_hosts = state.hosts().filter(|host| host.state == HostState::Up && !host.is_left()).count() < HOSTS.len();
    for (app, deleted) in &item.apps {
        if cluster.records.identities.of_owner(&state, app) != item.project {
            cluster.breaks("an app returns to its own project", format!("{app} of {id}"));
        }
        for part in deleted.parts.difference(&parts(&state, app)) {
            let rule = match part {
                Part::Named { name, .. } if is_noted(name) => continue,
                Part::Replicas if (lacks_hosts || is_noted("gone back in time")) && is_noted("replicas") => continue,
                Part::Replicas => "a database returns with its replicas",
                Part::Named { .. } => "a restore names what it leaves out",
                Part::Own(_) => "an app returns with its settings",
            };
            cluster.breaks(rule, format!("{app} of {id} lacks {part:?}"));
        }
    }
    let known = data::known(&state);
    for store in item.stores.iter().filter(|store| !known.contains_key(store)) {
        if !matches!(store, Store::Wal { .. }) && item.epoch == state.epoch() {
            cluster.breaks("pruned files return", format!("{store:?}"));
        }
    }
}

fn count_depth(cluster: &mut Cluster, before: &State, id: DeletionId, has_notes: bool) {
    let (records, item) = (&cluster.records, &cluster.records.trash[&id]);
    let newest = before.deletion(id).and_then(|deletion| records.identities.newest.get(deletion.project.as_ref()?));
    let reached = [
        (Depth::RestoreAfterRotation, !item.apps.is_empty() && records.revoked_passwords.len() > item.revocations),
        (Depth::RestoreAfterNamesake, newest.copied() > item.project),
        (Depth::RestoreOfPrunedFiles, before.trash().count() > cluster.state.trash().count() + 1),
        (Depth::RestoreWithNote, has_notes),
    ];
    reached.iter().filter(|(_, is_reached)| *is_reached).for_each(|(depth, _)| cluster.coverage.reached(depth));
}

/// A refusal needs something that is in the way.
pub fn check_refusal(cluster: &mut Cluster, deletion: &Deletion, refusal: &Rejected) {
    let (state, identities, item) = (&cluster.state, &cluster.records.identities, &cluster.records.trash[&deletion.id]);
    let project = deletion.project.as_ref().and_then(|name| state.project(name));
    let identity = deletion.project.as_ref().and_then(|name| identities.of_project(name));
    let is_project_removed = state.trash().any(|later| {
        let is_ours = cluster.records.trash[&later.id].project == item.project;
        is_ours && later.id > deletion.id && matches!(later.what, Deleted::Project(_))
    });
    let is_project_in_the_way = match &deletion.what {
        Deleted::Project(name) => {
            state.apps_in(name).next().is_some() || identity.is_some() && identity != item.project
        }
        _ if is_project_removed => true,
        _ => identity != item.project,
    };
    let is_in_use = |name: &AppName| {
        let is_other_group = state.group_named(name).is_some() && identities.of_owner(state, name) != item.project;
        is_other_group
            || state.apps_of_owner(name).iter().any(|app| state.app(app).is_some())
            || state.volume_task(name).is_some()
    };
    let has_foreign_data = data::known(state).into_iter().any(|(store, owner)| {
        let is_foreign = cluster.disks.stores.get(&store).is_none_or(|content| content.project != item.project);
        item.names.contains(owner) && (is_foreign || identities.of_owner(state, owner) != item.project)
    });
    let is_elsewhere = |row: &VolumesRow| item.hosts.iter().any(|host| *host != row.host);
    let has_moved = item.names.iter().filter_map(|name| state.volumes_of(name)).any(|row| is_elsewhere(row));
    if has_moved || is_getting_a_password(state, item) || project.is_some_and(|row| exceeds_quota(state, row, item)) {
        return;
    }
    if !is_project_in_the_way && !item.names.iter().any(is_in_use) && !has_foreign_data {
        cluster.breaks("a restore is refused only if something is in its way", refusal.message.clone());
    }
}

/// Whether a database of its apps is being deployed with a new password.
fn is_getting_a_password(state: &State, item: &Item) -> bool {
    let linked = item.apps.values().flat_map(|app| &app.parts).filter_map(|part| match part {
        Part::Named { kind: "link to", name } => state.app(&name.parse().ok()?),
        _ => None,
    });
    linked.filter(|service| service.deployment.is_some()).any(|service| {
        let password = state.live_release(&service.name).and_then(|live| live.env.get(ServiceSettings::PASSWORD));
        password.is_some_and(|running| service.env.get(ServiceSettings::PASSWORD) != Some(running))
    })
}

fn exceeds_quota(state: &State, project: &Project, item: &Item) -> bool {
    let exceeds = |used: u32, more: u32, most: Option<u32>| more > 0 && most.is_some_and(|most| used + more > most);
    let used = state.usage_of(&project.name);
    exceeds(used.apps, item.apps.len() as u32, project.quota.apps)
        || exceeds(used.servos, item.servos, project.quota.servos)
}
