//! Files have one writer and one project, and what was written is live or can be brought back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pontoon_core::State;
use pontoon_core::command::*;
use pontoon_core::data::volumes::schedule;
use pontoon_model::*;

use crate::cluster::Cluster;
use crate::cluster::disks::{Store, Tokens, folders};
use crate::cluster::programs::SHARED_FOLDER;
use crate::coverage::Depth;

const KEPT: Duration = Duration::from_hours(48);

#[derive(Clone, Default)]
pub struct Promises {
    /// What an admin has purged, or a disaster has destroyed.
    given_up: Tokens,
    /// For each scheduled snapshot, the schedule that it was taken by.
    schedules: BTreeMap<Digest, SnapshotSchedule>,
}

fn folder_at(location: &Location) -> Option<Store> {
    let Place::Host(host) = &location.place else { return None };
    Some(Store::Folder(host.clone(), location.path.clone()))
}

/// All that the state knows outside the trash, each with the name that it is kept under.
pub fn known(state: &State) -> BTreeMap<Store, &AppName> {
    let mut all = BTreeMap::new();
    for row in state.volumes() {
        let members = state.replicated(&row.app).into_iter().flat_map(|row| row.members.values());
        let members =
            members.map(|one| Store::Folder(one.host.clone(), VolumesRow::folder_of(&row.app, "data", one.generation)));
        all.extend(folders(state, &row.app).into_values().chain(members).map(|store| (store, &row.app)));
    }
    for CopiesRow { app, copies } in state.copies().map(|row| &**row) {
        let scratch = copies.task.iter().flat_map(|task| &task.scratch);
        let mut own =
            Vec::from_iter(copies.leftovers.iter().map(|one| &one.location).chain(scratch).filter_map(folder_at));
        own.extend(copies.snapshots.iter().map(|snapshot| Store::Snapshot(snapshot.digest)));
        own.extend(copies.archive.histories.iter().map(|history| Store::Wal { history: history.id }));
        if let Some(replica) = &copies.replica {
            own.extend(replica.folders(app).into_values().map(|path| Store::Folder(replica.host.clone(), path)));
        }
        all.extend(own.into_iter().map(|store| (store, app)));
    }
    all
}

pub fn check_writers(cluster: &mut Cluster) {
    let (mut writers, mut found) = (BTreeMap::new(), Vec::new());
    for (host, spec) in cluster.containers() {
        for (_, mount) in spec.volumes.iter().filter(|(path, _)| *path != SHARED_FOLDER) {
            let Some(other) = writers.insert((host, &mount.folder), &spec.app) else { continue };
            // The servos of an ordinary app share its volumes.
            if *other != spec.app || cluster.state.service(other).is_some() {
                found.push(format!("{} and {}", other.min(&spec.app), other.max(&spec.app)));
            }
        }
    }
    found.into_iter().for_each(|both| cluster.breaks("files have one writer", both));
}

pub fn after_command(cluster: &mut Cluster, before: &State, command: &Command) {
    match command {
        Command::Purge(Purge { deletion, reason }) if *reason != PurgeReason::Expired => {
            for store in &cluster.records.trash[deletion].stores {
                cluster.records.data.given_up.extend(cluster.disks.read(store));
            }
        }
        Command::AddToProject(AddToProject { app, create: false, .. }) => {
            before.standby_of(app).into_iter().chain([app]).for_each(|app| hand_over(cluster, app));
        }
        Command::DeployProject(deploy) => {
            let apps = deploy.services.values().filter_map(|plan| before.app(&plan.app));
            apps.filter(|app| app.project.is_none()).for_each(|app| hand_over(cluster, &app.name));
        }
        Command::ForgetLeftover(ForgetLeftover { app, location }) => {
            let mut snapshots = before.copies_of(app).into_iter().flat_map(|copies| &copies.snapshots);
            let is_needed = folder_at(location).is_some_and(|folder| known(&cluster.state).contains_key(&folder));
            if is_needed || snapshots.any(|snapshot| snapshot.location == *location) {
                cluster.breaks("no files are deleted while they are in use", location.path.clone());
            }
        }
        Command::AdvanceVolumeTask(AdvanceVolumeTask {
            app,
            step: TaskStep::Stored(snapshot) | TaskStep::StoredWithSerial { snapshot, .. },
            ..
        }) => {
            if before.volume_task(app).is_some_and(|task| task.scheduled) {
                cluster.records.data.schedules.insert(snapshot.digest, schedule(before, app));
            }
            check_retention(cluster, before, app);
        }
        _ => {}
    }
}

fn hand_over(cluster: &mut Cluster, app: &AppName) {
    let project = cluster.records.identities.of_owner(&cluster.state, app);
    for (store, _) in known(&cluster.state).into_iter().filter(|(_, owner)| *owner == app) {
        cluster.disks.stores.entry(store).and_modify(|content| content.project = project);
    }
}

fn check_retention(cluster: &mut Cluster, before: &State, app: &AppName) {
    let span = |of: SnapshotSchedule| Duration::from_secs(u64::from(of.every_secs * (of.keep - 1)));
    for old in before.copies_of(app).into_iter().flat_map(|copies| &copies.snapshots) {
        let Some(promised) = cluster.records.data.schedules.get(&old.digest).copied().map(span) else { continue };
        let is_gone = cluster.state.copies_of(app).is_none_or(|copies| copies.snapshot(old.number).is_none());
        if is_gone && span(schedule(before, app)) < promised && cluster.now.since(old.at) < promised.min(KEPT) {
            cluster.breaks("a new schedule deletes no snapshot early", format!("snapshot {} of {app}", old.number));
        }
    }
}

fn count_lost(cluster: &Cluster, tokens: &Tokens) -> usize {
    let kept = || cluster.disks.stores.values().map(|content| &content.tokens).chain([&cluster.records.data.given_up]);
    tokens.iter().filter(|token| !kept().any(|tokens| tokens.contains(*token))).count()
}

pub fn check_imported_over(cluster: &mut Cluster, service: &AppName, replaced: &Tokens) {
    super::live_data::note_replaced(cluster, replaced);
    // The script of other kinds keeps a dump, which the core has no part in.
    let has_wal = cluster.state.service(service).is_some_and(ServiceSettings::has_wal);
    if has_wal && let lost @ 1.. = count_lost(cluster, replaced) {
        cluster.breaks("an import first saves what it replaces", format!("{lost} writes to {service} are gone"));
    }
}

/// No command reads files that are being deleted, or WAL without a base backup.
fn is_readable(state: &State, owner: &AppName, store: &Store) -> bool {
    let Some(copies) = state.copies_of(owner) else { return true };
    if let Store::Wal { history } = store {
        return copies.first_needed_chunk(*history).is_some();
    }
    let mut due = copies.leftovers.iter().filter(|one| one.delete_at.is_some_and(|at| at <= state.time()));
    !due.any(|one| folder_at(&one.location).as_ref() == Some(store))
}

pub fn check(cluster: &mut Cluster, state: &State) {
    let known = known(state);
    for (store, owner) in &known {
        let Some(content) = cluster.disks.stores.get(store) else { continue };
        let project = cluster.records.identities.of_owner(state, owner);
        if project.is_some()
            && content.project.is_some()
            && project != content.project
            && is_readable(state, owner, store)
        {
            cluster.breaks("data stays in its project", format!("that of {owner}"));
        }
    }
    for folder in state.volumes().flat_map(|row| folders(state, &row.app).into_values()) {
        cluster.disks.stores.entry(folder).and_modify(|content| content.used_at = Some(cluster.now));
    }
    let in_trash = BTreeSet::from_iter(state.trash().flat_map(|deletion| &cluster.records.trash[&deletion.id].stores));
    let forgotten =
        cluster.disks.stores.extract_if(.., |store, _| !known.contains_key(store) && !in_trash.contains(store));
    for (store, content) in Vec::from_iter(forgotten) {
        let Some(used_at) = content.used_at else { continue };
        if cluster.now.since(used_at) >= KEPT {
            cluster.coverage.reached(&Depth::ExpiredData);
        } else if let lost @ 1.. = count_lost(cluster, &content.tokens) {
            cluster.breaks("data can be brought back for 48 hours", format!("{lost} writes went with {store:?}"));
        }
    }
}

/// Only what is in the backup target is left.
pub fn note_disaster(cluster: &mut Cluster) {
    cluster.records.data.given_up.extend(0..cluster.disks.writes.len());
    cluster.records.expected.clear();
    cluster.outside = Default::default();
    cluster.disks.stores.retain(|store, _| !matches!(store, Store::Folder(..)));
}
