//! Decisions about volumes: which tasks are due, and which hosts get copies.

mod apply;
pub mod disk_use;
pub mod dumps;
mod new_image;
mod replaced;
mod service_setup;
mod snapshots;
mod tasks;
mod upgrade;

use std::cmp::Reverse;
use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{
    AppName, Architecture, DeploymentId, Host, HostName, HostState, Location, MemoryBytes, Place, ProcessName, Release,
    Repository, ServiceSettings, Size, SnapshotSchedule, Takeover, Timestamp, Volume, VolumeAction, VolumeSnapshot,
    VolumesRow,
};

use super::commands::StartVolumeTask;
use super::{adoption, protection, rescue, volume_replica, wal_archive};
use crate::level::HOURLY_SNAPSHOTS;
use crate::outcome::Rejected;
pub use crate::placement::total_memory;
use crate::placement::{self, Refusal, RunsOn, Want, groups};
use crate::state::State;
use crate::state::progress::has_started;

/// New data gets a copy at once, if there is another place for it.
const FIRST_COPY: Duration = Duration::from_secs(30);
/// Most apps are set up by then, and should not wait for the schedule.
const FIRST_SNAPSHOT: Duration = Duration::from_secs(5 * 60);
/// The dump of a large database and its test take hours, for which the hourly snapshots of other apps cannot wait.
const SNAPSHOT_HOLDS_UP_OTHERS: Duration = Duration::from_secs(10 * 60);
/// After a test restore has failed. Each try is a full dump, so a lasting failure goes back to the schedule.
const DUMP_RETRY: Duration = Duration::from_secs(2 * 60);
const MOST_DUMP_RETRIES: u32 = 2;
/// After an automatic failover has failed.
const FAILOVER_RETRY: Duration = Duration::from_secs(30);
const FIRST_BACKOFF: Duration = Duration::from_mins(5);
/// The planner places the servos of an app within this time after a move.
const PLACED_WITHIN: Duration = Duration::from_secs(3);

fn own_schedule(state: &State, app: &AppName) -> Option<SnapshotSchedule> {
    let mut live = state.apps_of_owner(app).into_iter().filter_map(|app| state.live_release(app));
    live.find_map(|release| release.settings.snapshots)
}

pub fn schedule(state: &State, app: &AppName) -> SnapshotSchedule {
    own_schedule(state, app).unwrap_or_else(|| {
        let is_hourly = match state.feature_level() >= HOURLY_SNAPSHOTS {
            // Its WAL is archived all the time.
            true => !wal_archive::has_base_backups(state, app),
            false => state.backups().is_some_and(|row| row.is_hourly) && state.service(app).is_none(),
        };
        let usual = SnapshotSchedule::default();
        SnapshotSchedule { every_secs: if is_hourly { 3600 } else { usual.every_secs }, ..usual }
    })
}

/// The task that the cluster should start by itself. It runs one snapshot and one move at a time: more would share the bandwidth, and
/// each app would be stopped for longer. The app that has waited longest is next, so one with slow snapshots cannot starve the others.
/// Failovers, adoptions and the snapshots before new images wait for nothing.
pub fn next_task(state: &State, now: Timestamp) -> Option<StartVolumeTask> {
    if state.holds_apps() {
        return rescue::next_task(state);
    }
    if let Some(row) = state.volumes().find(|row| fails_over(state, row, now)) {
        return Some(StartVolumeTask::new(row.app.clone(), AUTOMATIC));
    }
    if let Some(task) = adoption::next_task(state, now).or_else(|| new_image::next_task(state)) {
        return Some(task);
    }
    let running = state
        .copies()
        .filter_map(|row| row.copies.task.as_ref())
        .filter(|task| task.action != VolumeAction::Snapshot || now.since(task.started_at) < SNAPSHOT_HOLDS_UP_OTHERS);
    let running = Vec::from_iter(running.map(|task| discriminant(&task.action)));
    let all = state.volumes().filter_map(|row| {
        let action = due(state, row, now)?;
        let scheduled = action == VolumeAction::Snapshot;
        Some(StartVolumeTask { scheduled, ..StartVolumeTask::new(row.app.clone(), action) })
    });
    let possible = all.filter(|task| !running.contains(&discriminant(&task.action)));
    possible.min_by_key(|task| Some(state.copies_of(&task.app)?.ended.last()?.id))
}

const AUTOMATIC: VolumeAction = VolumeAction::UseReplica { how: Takeover::Automatic, synced_at: None };

fn fails_over(state: &State, row: &VolumesRow, now: Timestamp) -> bool {
    let Some(copies) = state.copies_of(&row.app).filter(|_| state.host_is(&row.host, HostState::Lost)) else {
        return false;
    };
    copies.task.as_ref().is_none_or(|task| task.action == VolumeAction::Snapshot)
        && copies.failures(&AUTOMATIC).next().is_none_or(|last| now.since(last.at) >= FAILOVER_RETRY)
        && volume_replica::usable(state, &row.app, Takeover::Automatic, now).is_ok()
}

/// A lost host without which the running task cannot end. The task would keep a failover or a restore waiting.
pub fn missing_host<'a>(state: &'a State, app: &AppName) -> Option<&'a HostName> {
    let source = state.volumes_of(app).map(|row| &row.host);
    let replica = volume_replica::current(state, app).map(|replica| &replica.host);
    let needed = match &state.volume_task(app)?.action {
        VolumeAction::Snapshot | VolumeAction::Destroy | VolumeAction::Import { .. } | VolumeAction::Upgrade { .. } => {
            [source, None]
        }
        VolumeAction::Mirror => [source, None],
        VolumeAction::Move { to } => [source, to.as_ref()],
        VolumeAction::Restore { to, .. } => [None, to.as_ref()],
        VolumeAction::Adopt(adoption) => [None, adoption.to.as_ref()],
        VolumeAction::UseReplica { how: Takeover::Planned, .. } => [source, replica],
        VolumeAction::UseReplica { .. } => [None, replica],
        // Its standby may already be promoted.
        VolumeAction::Failover { .. } => [None, None],
    };
    needed.into_iter().flatten().find(|host| state.is_lost_or_removed(host))
}

/// A move off a drained host, or a scheduled snapshot.
fn due(state: &State, row: &VolumesRow, now: Timestamp) -> Option<VolumeAction> {
    let (app, copies) = (&row.app, state.copies_of(&row.app));
    let every = Duration::from_secs(schedule(state, app).every_secs.into());
    let scheduled = match copies.and_then(|copies| copies.snapshots.last()) {
        Some(last) if must_replace_last_snapshot(state, row) && has_settled(state, app, now) => last.at,
        Some(last) if repeats_dump(state, app) => last.at.plus(every.min(DUMP_RETRY)),
        Some(last) => last.at.plus(every),
        None => row.volumes.values().map(|volume| volume.created_at).min()?.plus(every.min(FIRST_SNAPSHOT)),
    };
    let early = [due_for_target(state, row, now), due_while_new(state, row, now)];
    let next_snapshot = early.into_iter().flatten().fold(scheduled, Ord::min);
    // Also for an app that sleeps or only runs jobs. A standby has the data of its primary.
    let is_used = state.releases_with_volumes(app).next().is_some() && !state.awaits_rescue(row);
    let needs_snapshot = is_used
        && !every.is_zero()
        && state.is_target_open()
        && now >= next_snapshot
        && state.primary_of(app).is_none()
        && !wal_archive::awaits_first_base(state, app)
        && !wal_archive::is_between_primaries(state, app);
    let wanted =
        [(state.is_left(&row.host), VolumeAction::Move { to: None }), (needs_snapshot, VolumeAction::Snapshot)];
    wanted.into_iter().filter(|(is_wanted, _)| *is_wanted).map(|(_, action)| action).find(|action| {
        // Setting the target may have removed the cause of earlier failures.
        let is_first_try = *action == VolumeAction::Snapshot
            && state.backups().is_some()
            && state.volume_task(app).is_none()
            && failure_with_target(state, app).is_none();
        let may_start = is_first_try || (state.volume_task(app).is_none() && !backs_off(state, app, action, now));
        may_start && state.checked_action(app, action).is_ok()
    })
}

/// Whether the cluster waits before it repeats a failed task, since each attempt interrupts the app. The wait grows
/// from 5 minutes to more than 5 hours. It is the shortest if the host, a likely cause, has returned since.
pub(crate) fn backs_off(state: &State, app: &AppName, action: &VolumeAction, now: Timestamp) -> bool {
    let Some(copies) = state.copies_of(app) else { return false };
    let Some(last) = copies.failures(action).next() else { return false };
    let host = state.volumes_of(app).and_then(|row| state.host(&row.host));
    let has_returned = host.is_some_and(|host| host.registered_at > last.at);
    let failures = if has_returned { 1 } else { copies.failures(action).count() as u32 };
    now.since(last.at) < pontoon_model::backoff(failures, FIRST_BACKOFF, 64 * FIRST_BACKOFF)
}

/// The first copy of new volumes, and the snapshot that follows it.
fn due_while_new(state: &State, row: &VolumesRow, now: Timestamp) -> Option<Timestamp> {
    let created_at = row.volumes.values().map(|volume| volume.created_at).min()?;
    let is_wanted = state.feature_level() >= HOURLY_SNAPSHOTS && protection::is_on(state, &row.app);
    match state.copies_of(&row.app).and_then(|copies| copies.snapshots.last()) {
        _ if !is_wanted => None,
        None => (has_settled(state, &row.app, now) && is_apart(state, row, &snapshot_place(state, row)))
            .then(|| created_at.plus(FIRST_COPY)),
        Some(last) => {
            let second = created_at.plus(FIRST_SNAPSHOT);
            (last.number == 1 && !last.is_requested && last.base.is_none() && last.at < second).then_some(second)
        }
    }
}

/// When the backup target should get what it lacks. Only an empty new volume waits; all other data goes there at once.
fn due_for_target(state: &State, row: &VolumesRow, now: Timestamp) -> Option<Timestamp> {
    let since = state.backups()?.progress.since;
    // An app that never starts gets its snapshot all the same.
    let due = |changed_at: Timestamp, is_urgent: bool| match is_urgent && has_settled(state, &row.app, now) {
        true => changed_at.max(since),
        false => changed_at.max(since).plus(FIRST_SNAPSHOT),
    };
    let of_volume = |one: &Volume| due(one.changed_at(), one.filled_at.is_some() || one.created_at <= since);
    match state.copies_of(&row.app).and_then(|copies| copies.snapshots.last()) {
        Some(last) if must_replace_last_snapshot(state, row) => Some(due(last.at, last.at <= since)),
        Some(last) => not_in(row, last).map(|(_, one)| of_volume(one)).min(),
        None => row.volumes.values().map(of_volume).min(),
    }
}

/// The volumes that a snapshot lacks, or whose adopted, imported or restored files it lacks. It may have an earlier
/// volume of the same name.
pub(crate) fn not_in<'a>(
    row: &'a VolumesRow,
    snapshot: &'a VolumeSnapshot,
) -> impl Iterator<Item = (&'a String, &'a Volume)> {
    row.volumes.iter().filter(|(name, volume)| !snapshot.volumes.contains(*name) || snapshot.at < volume.changed_at())
}

/// Whether the last snapshot has lost files, or belongs in another place.
pub(crate) fn must_replace_last_snapshot(state: &State, row: &VolumesRow) -> bool {
    let last = state.copies_of(&row.app).and_then(|copies| copies.snapshots.last());
    last.is_some_and(|last| last.loss.is_some() || is_snapshot_misplaced(state, row, last))
}

/// Why the last snapshot has failed, if that was after the backup target was set.
pub(crate) fn failure_with_target<'a>(state: &'a State, app: &AppName) -> Option<&'a str> {
    let (last, since) =
        (state.copies_of(app)?.failures(&VolumeAction::Snapshot).next()?, state.backups()?.progress.since);
    Some(last.error.as_ref().filter(|_| last.at >= since)?.as_str())
}

/// A test restore also fails if its host restarts meanwhile, which says nothing about the next dump.
fn repeats_dump(state: &State, app: &AppName) -> bool {
    let snapshots = state.copies_of(app).map(|copies| copies.snapshots.as_slice()).unwrap_or_default();
    let Some(last) = snapshots.last().filter(|last| last.dump_of.is_some()) else { return false };
    // By their numbers, since those in between may have been pruned.
    let last_good = snapshots.iter().rfind(|one| one.unverified.is_none()).map_or(0, |one| one.number);
    let failures = last.number.saturating_sub(last_good);
    (1..=MOST_DUMP_RETRIES).contains(&failures) && loader_host(state, app).is_ok()
}

/// Whether the volumes have moved to the place of a snapshot or its WAL, or that is gone, and there is a better one.
fn is_snapshot_misplaced(state: &State, row: &VolumesRow, snapshot: &VolumeSnapshot) -> bool {
    (!is_apart(state, row, &snapshot.location.place) || wal_archive::is_chain_at_risk(state, row, snapshot))
        && is_apart(state, row, &snapshot_place(state, row))
}

/// Whether the app runs again after its last task. A service that is starting cannot make a dump, and pausing a container while its
/// health command starts can hang Docker.
pub(crate) fn has_settled(state: &State, app: &AppName, now: Timestamp) -> bool {
    let last = state.copies_of(app).and_then(|copies| copies.ended.last());
    last.is_none_or(|task| now.since(task.at) >= PLACED_WITHIN)
        && state.volume_users(app).all(|servo| servo.one_off.is_some() || has_started(state, servo))
}

/// Whether a snapshot in `place` is far enough from the volumes: in the backup target, or without one on another host.
pub fn is_apart(state: &State, row: &VolumesRow, place: &Place) -> bool {
    match place {
        Place::Host(_) if state.backups().is_some() => false,
        Place::Host(name) => *name != row.host && state.host(name).is_some_and(|host| !host.is_shut_out()),
        Place::Storage(url) => state.backups().is_some_and(|backups| backups.target.url == *url),
    }
}

/// Whether the app has snapshots, but none that [`is_apart`].
pub fn has_only_local_snapshots(state: &State, row: &VolumesRow) -> bool {
    let snapshots = state.copies_of(&row.app).map_or(&[][..], |copies| &copies.snapshots);
    !snapshots.is_empty() && !snapshots.iter().any(|snapshot| is_apart(state, row, &snapshot.location.place))
}

/// Where the next snapshot goes: to the backup target, or else as far from the volumes as possible.
pub fn snapshot_place(state: &State, row: &VolumesRow) -> Place {
    if let Some(backups) = state.backups() {
        return Place::Storage(backups.target.url.clone());
    }
    let site = state.host(&row.host).map(|host| &host.site);
    let lacks_chunks = |host: &Host| open_repository(state, &row.app, &Place::Host(host.name.clone())).is_none();
    // Full copies are spread, so that no host has all of an app's.
    let held = |host: &Host| {
        let all = state.copies_of(&row.app).into_iter().flat_map(|copies| &copies.snapshots);
        all.filter(|snapshot| snapshot.location.place == Place::Host(host.name.clone())).count()
    };
    let best = state
        .hosts()
        .filter(|host| takes_snapshots(state, host))
        .min_by_key(|host| (host.name == row.host, Some(&host.site) == site, lacks_chunks(host), held(host)));
    Place::Host(best.map_or(&row.host, |host| &host.name).clone())
}

/// The repository in `place` that takes the app's next snapshot.
pub fn open_repository<'a>(state: &'a State, app: &AppName, place: &Place) -> Option<&'a Repository> {
    let is_open = |one: &&Repository| one.location.place == *place && !one.damaged && one.epoch == state.epoch();
    state.copies_of(app)?.repositories.iter().rfind(is_open)
}

/// What to do about files that the cluster no longer needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disposal {
    Delete,
    /// Their place no longer belongs to the cluster, and keeps them.
    Forget,
    /// Their host is down, or the cluster that this one was restored from may need them.
    Wait,
}

pub fn disposal(state: &State, Location { place, path }: &Location) -> Disposal {
    match place {
        Place::Host(name) => match state.host(name).filter(|host| !host.is_shut_out()) {
            None => Disposal::Forget,
            Some(host) if host.state == HostState::Up && !state.serial_of(place).is_newer => Disposal::Delete,
            Some(_) => Disposal::Wait,
        },
        Place::Storage(url) if state.backups().is_none_or(|row| row.target.url != *url) => Disposal::Forget,
        Place::Storage(_) if state.is_target_open() && state.backup_writer().may_delete(path) => Disposal::Delete,
        Place::Storage(_) => Disposal::Wait,
    }
}

/// Whether the host can work with repositories and updates.
pub(crate) fn has_updates(state: &State, host: &HostName) -> bool {
    state.host(host).is_some_and(|host| !host.predates_groups())
}

pub(crate) fn takes_snapshots(state: &State, host: &Host) -> bool {
    host.state == HostState::Up && !host.is_left() && !host.is_low_on_disk() && unfit_for_data(state, host).is_none()
}

/// The architecture that the app's volumes were written on, if they have PostgreSQL's files. Before version 18, its trigram indexes miss
/// rows after going between x86 and ARM.
pub fn data_architecture<'a>(state: &'a State, app: &AppName) -> Option<&'a Architecture> {
    let is_postgres = |release: &Release| {
        release.settings.service.as_ref().is_some_and(|service| service.kind == ServiceSettings::POSTGRES)
            // As in the images that compose files use.
            || release.settings.volumes.values().any(|volume| volume.path.contains("/postgresql"))
    };
    let has_postgres = state.releases_with_volumes(app).any(|release| is_postgres(release));
    if !has_postgres || state.predates_data_architecture() {
        return None;
    }
    state.host(&state.volumes_of(app)?.host)?.facts.architecture.as_ref()
}

/// Leaves the hosts that have `architecture`, if there is one; at least one.
pub(crate) fn of_architecture<'a>(
    mut hosts: Vec<&'a Arc<Host>>,
    architecture: Option<&Architecture>,
    app: &AppName,
) -> Result<Vec<&'a Arc<Host>>, Rejected> {
    let Some(architecture) = architecture else { return Ok(hosts) };
    hosts.retain(|host| host.facts.architecture.as_ref() == Some(architecture));
    if hosts.is_empty() {
        return Err(Rejected::conflict(format!(
            "the PostgreSQL files of {app} were written on {architecture}, and no host of that architecture can take them; add one. \
             A move or a restore can also go to another with --to HOST, after which some indexes must be rebuilt"
        )));
    }
    Ok(hosts)
}

/// Another host with room for all servos of the app: `wanted`, or the best one, preferably in the same site.
pub fn new_host(state: &State, app: &AppName, wanted: Option<&HostName>) -> Result<HostName, Rejected> {
    new_host_for(state, app, wanted, data_architecture(state, app))
}

/// Like [`new_host`], for data of this architecture. That does not limit `wanted`.
pub(crate) fn new_host_for(
    state: &State,
    app: &AppName,
    wanted: Option<&HostName>,
    architecture: Option<&Architecture>,
) -> Result<HostName, Rejected> {
    let current = state.volumes_of(app).and_then(|row| state.host(&row.host));
    let hosts = hosts_for(state, app, total_memory(state, app), wanted, current.map(|host| &host.name))?;
    let hosts = of_architecture(hosts, architecture.filter(|_| wanted.is_none()), app)?;
    let is_far = |host: &Host| current.is_some_and(|current| current.site != host.site);
    Ok(best(state, hosts, is_far))
}

/// The host for the standby of a service: `wanted`, or the best one, preferably in another site.
pub fn standby_host(state: &State, primary: &AppName, wanted: Option<&HostName>) -> Result<HostName, Rejected> {
    let current = state.volumes_of(primary).and_then(|row| state.host(&row.host));
    let hosts = hosts_for(state, primary, total_memory(state, primary), wanted, current.map(|host| &host.name))?;
    let hosts = of_architecture(hosts, data_architecture(state, primary), primary)?;
    Ok(best(state, hosts, |host| current.is_some_and(|current| current.site == host.site)))
}

/// The host for the test restore of a dump: preferably that of the service, which has its image.
pub fn loader_host(state: &State, app: &AppName) -> Result<HostName, Rejected> {
    let memory = loader_size(state, app).memory;
    let hosts = hosts_for(state, app, memory, None, None).or_else(|no_room| {
        let mut lenders = hosts_for(state, app, MemoryBytes(0), None, None)?;
        lenders.retain(|host| placement::lending::can_lend(state, host, memory));
        if lenders.is_empty() { Err(no_room) } else { Ok(lenders) }
    })?;
    Ok(best(state, hosts, |host| state.volumes_of(app).is_some_and(|row| row.host != host.name)))
}

/// Loading a dump takes a server like that of the service.
pub(crate) fn loader_size(state: &State, app: &AppName) -> Size {
    let process = state.live_release(app).and_then(|release| release.main_process());
    state.app(app).zip(process).map(|(app, process)| app.scale_of(process).size).unwrap_or_default()
}

fn best(state: &State, mut hosts: Vec<&Arc<Host>>, is_worse: impl Fn(&Host) -> bool) -> HostName {
    hosts.sort_by_key(|host| (is_worse(host), Reverse(placement::free(state, host))));
    hosts[0].name.clone()
}

/// The hosts that could run the app or group if they had its volumes; at least one.
pub(crate) fn hosts_for<'a>(
    state: &'a State,
    app: &AppName,
    memory: MemoryBytes,
    only: Option<&HostName>,
    except: Option<&HostName>,
) -> Result<Vec<&'a Arc<Host>>, Rejected> {
    let (process, size) = (ProcessName::web(), Size { memory, ..Size::default() });
    let any = Want { app, process: &process, deployment: DeploymentId(0), size, site: None, runs_on: RunsOn::Any };
    let live = state.apps_of_owner(app).into_iter().filter_map(|app| state.live_release(app));
    let wants: Vec<_> =
        live.map(|release| Want { app: &release.app, runs_on: RunsOn::Moved(release), ..any }).collect();
    let group = state.group_named(app);
    let unfit = |host: &Host| {
        let is_pinned = group.and_then(|project| project.pinned_to()).is_some_and(|pinned| *pinned != host.name);
        (wants.iter().skip(1).find_map(|want| placement::refusal(state, host, want)))
            .or(is_pinned.then_some(Refusal::Ungranted))
            .or((group.is_some() && !groups::runs_groups(host)).then_some(Refusal::Unprivileged))
            .or_else(|| unfit_for_data(state, host))
    };
    let is_candidate = |host: &&Arc<Host>| only.is_none_or(|only| *only == host.name) && Some(&host.name) != except;
    let candidates: Vec<_> = state.hosts_that_belong().filter(is_candidate).collect();
    if candidates.is_empty() {
        return Err(Rejected::conflict(match only {
            Some(host) if only == except => format!("the data of {app} is already on {host}; choose another host"),
            Some(host) => format!("there is no host {host}; see `pontoon host list`"),
            None => format!("there is no other host for the data of {app}; add one"),
        }));
    }
    placement::fitting_among(state, candidates, wants.first().unwrap_or(&any), unfit)
        .map_err(|no_fit| Rejected::conflict(format!("there is no place for the data of {app}: {no_fit}")))
}

fn unfit_for_data(state: &State, host: &Host) -> Option<Refusal> {
    match host.facts.privileged {
        true => placement::is_rented(state, host).then_some(Refusal::Rented),
        false => Some(Refusal::Unprivileged),
    }
}
