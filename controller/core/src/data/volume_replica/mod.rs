//! Decisions about the replicas of volumes: where they are, who gets a lease, and when an app fails over (docs/decisions/0040).

mod apply;
pub mod setting;
pub mod stream;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{
    Action, AppName, CopiesRow, Failover, Host, HostName, HostState, MemoryBytes, Replica, Servo, Streaming, Takeover,
    Timestamp, VolumeAction, VolumesRow, advice,
};

use super::commands::ReplicaStep;
use super::{protection, recovery, volumes};
use crate::outcome::Rejected;
use crate::placement::{self, is_automatic};
use crate::state::State;

/// A replica whose host is down for this long is replaced, if there is another host for it.
const REPLACED_AFTER: Duration = Duration::from_secs(30 * 60);
/// The cluster gives up no more writes by itself than those of this time, or of three intervals.
const MOST_LOST: Duration = Duration::from_secs(10 * 60);

/// `None` if the app is to have no replica. A replicated PostgreSQL service has its members instead.
pub fn wanted(state: &State, app: &AppName) -> Option<Failover> {
    declared(state, app).or_else(|| {
        let has_mirror = protection::has_mirror(state, app) && state.replication_of(app).is_none();
        state.releases_with_volumes(app).next().filter(|_| has_mirror)?;
        protection::failover(state, app)
    })
}

/// The replica that its source or a person has asked for.
pub fn declared(state: &State, app: &AppName) -> Option<Failover> {
    state
        .releases_with_volumes(app)
        .find_map(|release| release.settings.replica)
        .filter(|_| state.replication_of(app).is_none())
}

/// Whether the cluster has chosen the replica. Such a one takes over by itself only with every answered write, so its
/// app needs no lease.
pub fn is_default(state: &State, app: &AppName) -> bool {
    declared(state, app).is_none() && wanted(state, app).is_some()
}

/// Whether its host cannot stream to a default replica, which therefore never takes over by itself.
pub fn only_gets_updates(state: &State, app: &AppName) -> bool {
    is_default(state, app)
        && current(state, app).is_some_and(|one| matches!(one.streaming, Streaming::Unavailable { .. }))
}

/// How far a replica has got that somebody has asked for.
#[derive(Debug, PartialEq, Eq)]
pub enum Readiness {
    /// It is in sync, or is updated if its hosts can do no more.
    Ready,
    UnderWay(String),
    Hindered(String),
}

pub fn readiness(state: &State, app: &AppName) -> Readiness {
    let Some(replica) = current(state, app) else {
        return match state.volumes_of(app).map(|row| new_host(state, row)) {
            Some(Ok(_)) => Readiness::UnderWay("choosing a host for the replica".into()),
            Some(Err(rejected)) => Readiness::Hindered(rejected.message),
            None => Readiness::Hindered(format!("it has no volumes yet; see `pontoon volume show --app {app}`")),
        };
    };
    match (&replica.error, &replica.streaming) {
        (Some(why), _) | (None, Streaming::Alone { why, .. }) => Readiness::Hindered(why.clone()),
        (None, stream) if replica.synced_at.is_some() && (stream.id().is_none() || stream.is_in_sync()) => {
            Readiness::Ready
        }
        (None, _) => Readiness::UnderWay(format!("copying to the replica on {}", replica.host)),
    }
}

/// Whether the servo stops without a lease.
pub fn is_leased(state: &State, servo: &Servo) -> bool {
    !State::is_loader(servo) && state.release(&servo.app, servo.release).is_some_and(|release| is_automatic(release))
}

/// The host whose lease the leader renews. `state` must include every entry that was committed before the host asked.
pub fn lease_holder<'a>(state: &'a State, app: &AppName) -> Option<&'a HostName> {
    let is_needed = state.volume_users(app).any(|servo| is_leased(state, servo));
    state.volumes_of(app).filter(|_| is_needed && !is_failing_over(state, app)).map(|row| &row.host)
}

/// Whether the replica is taking over without the host of the volumes.
pub fn is_failing_over(state: &State, app: &AppName) -> bool {
    let action = state.volume_task(app).map(|task| &task.action);
    matches!(action, Some(VolumeAction::UseReplica { how, .. }) if *how != Takeover::Planned)
}

/// See [`Replica::fenced`].
fn is_fenced(state: &State, app: &AppName) -> bool {
    wanted(state, app) == Some(Failover::Auto)
        && (is_default(state, app) || state.volume_users(app).all(|servo| is_leased(state, servo)))
}

/// The replica, if it is one of the volumes as they are now.
pub fn current<'a>(state: &'a State, app: &AppName) -> Option<&'a Replica> {
    let replica = state.copies_of(app)?.replica.as_ref()?;
    state.volumes_of(app).is_some_and(|row| row.host != replica.host && row.folders() == replica.of).then_some(replica)
}

/// Refuses a replica in a cluster with one site.
pub fn check_sites(state: &State, app: &AppName) -> Result<(), Rejected> {
    let sites: BTreeSet<_> = state.hosts_that_belong().map(|host| &host.site).collect();
    match sites.len() {
        0 | 1 => Err(Rejected::conflict(format!(
            "a replica of the volumes of {app} needs a host in a second site; add one, or leave out `replicas`"
        ))),
        _ => Ok(()),
    }
}

/// The host for a new replica.
pub fn new_host(state: &State, row: &VolumesRow) -> Result<HostName, Rejected> {
    let site = state.host(&row.host).map(|host| &host.site);
    let mut hosts = volumes::hosts_for(state, &row.app, volumes::total_memory(state, &row.app), None, Some(&row.host))?;
    hosts.retain(|host| {
        Some(&host.site) != site && volumes::takes_snapshots(state, host) && volumes::has_updates(state, &host.name)
    });
    if hosts.is_empty() {
        return Err(Rejected::conflict("no host in another site is up, has room, and runs this version of Pontoon"));
    }
    hosts.retain(|host| !state.protection().sites.is_too_full(&host.name, &row.app));
    if hosts.is_empty() {
        return Err(Rejected::conflict(
            "no host in another site has enough free disk space for a copy; free some space, or add a host",
        ));
    }
    let hosts = volumes::of_architecture(hosts, volumes::data_architecture(state, &row.app), &row.app)?;
    let replicas_on = |host: &Host| {
        let is_there = |other: &&Arc<CopiesRow>| other.copies.replica.as_ref().is_some_and(|one| one.host == host.name);
        Vec::from_iter(state.copies().filter(is_there).map(|other| &other.app))
    };
    // All that this site loses at once must fit there.
    let is_crowded = |host: &Host| {
        let site_of = |app: &AppName| Some(&state.host(&state.volumes_of(app)?.host)?.site);
        let others = replicas_on(host).into_iter().filter(|app| **app != row.app && site_of(app) == site);
        let needed = others.chain([&row.app]).map(|app| volumes::total_memory(state, app)).sum::<MemoryBytes>();
        state.protection().sites.failover.is_some() && placement::free(state, host) < needed
    };
    let rank = |host: &Host| (is_crowded(host), protection::distance(state, site, &host.site), replicas_on(host).len());
    Ok(hosts.into_iter().min_by_key(|host| rank(host)).expect("there is one").name.clone())
}

/// Whether a replica is to be added or removed now. One that is of use is never given up while the volumes' host is down.
pub fn next_step(state: &State, app: &AppName, now: Timestamp) -> Option<ReplicaStep> {
    let row = state.volumes_of(app).filter(|row| !row.volumes.is_empty() && wanted(state, app).is_some());
    let is_up = row.is_some_and(|row| state.host_is(&row.host, HostState::Up));
    let other_host =
        || row.filter(|row| is_up && volumes::has_updates(state, &row.host)).and_then(|row| new_host(state, row).ok());
    let is_busy = state.volume_task(app).is_some_and(|task| task.action != VolumeAction::Snapshot);
    if is_busy || state.older_volumes(app).is_some() {
        return None;
    }
    let Some(replica) = state.copies_of(app).and_then(|copies| copies.replica.as_ref()) else {
        return other_host().map(ReplicaStep::Add);
    };
    let site = |name: &HostName| state.host(name).map(|host| &host.site);
    let is_misplaced = match state.host(&replica.host).filter(|host| !host.is_shut_out()) {
        None => is_up,
        Some(host) => {
            let is_away =
                host.state == HostState::Lost && replica.synced_at.is_none_or(|at| now.since(at) > REPLACED_AFTER);
            let is_drained = host.facts.drained_since.is_some();
            let is_too_full = replica.synced_at.is_none() && state.protection().sites.is_too_full(&host.name, app);
            (is_away || is_drained || is_too_full || row.is_some_and(|row| site(&row.host) == Some(&host.site)))
                && other_host().is_some()
        }
    };
    (row.is_none() || current(state, app).is_none() || is_misplaced || (is_up && takes_needed_room(state, app)))
        .then_some(ReplicaStep::Remove { generation: replica.generation })
}

/// Whether a replica that nobody has asked for is on a nearly full disk that running apps write to.
fn takes_needed_room(state: &State, app: &AppName) -> bool {
    let host = current(state, app).and_then(|replica| state.host(&replica.host));
    let is_needed = |host: &Host| state.servos().any(|servo| servo.host == host.name && servo.desired.is_run());
    is_default(state, app)
        && host.is_some_and(|host| host.state == HostState::Up && host.is_low_on_disk() && is_needed(host))
}

/// The replica that should be updated now.
pub fn due<'a>(state: &'a State, app: &AppName, now: Timestamp) -> Option<&'a Replica> {
    let (replica, row) = current(state, app).zip(state.volumes_of(app))?;
    let is_due = match replica.streaming {
        Streaming::Starting { .. } | Streaming::Joining { .. } | Streaming::InSync { .. } => false,
        Streaming::Alone { was_in_sync: true, .. } => true,
        _ => replica.synced_at.is_none_or(|at| now.since(at) >= replica.interval()),
    };
    let are_up = [&replica.host, &row.host].into_iter().all(|host| state.host_is(host, HostState::Up));
    let has_files = row.volumes.values().any(|volume| volume.has_files);
    (is_due && are_up && has_files && state.older_volumes(app).is_none()).then_some(replica)
}

/// The replica that the app can continue on, or why there is none.
pub fn usable<'a>(state: &'a State, app: &AppName, how: Takeover, now: Timestamp) -> Result<&'a Replica, Rejected> {
    let (Some(replica), Some(row)) = (current(state, app), state.volumes_of(app)) else {
        let step = match state.readable_volumes(app).is_ok() && state.replicated(app).is_none() {
            true => advice!("{} takes them to another host", Action::MoveVolumes { app: app.clone() }),
            false => recovery::advice(state, app),
        };
        return Err(Rejected::conflict(step.within(|step| format!("{app} has no replica of its volumes; {step}"))));
    };
    let refused = |why: String| Err(Rejected::conflict(why));
    let Some(synced_at) = replica.synced_at else {
        return refused(format!("the first copy to the replica of {app} on {} has not finished", replica.host));
    };
    if !state.host_is(&replica.host, HostState::Up) {
        return refused(format!("the replica of {app} is on {}, which is down; bring that host back", replica.host));
    }
    volumes::hosts_for(state, app, volumes::total_memory(state, app), Some(&replica.host), None)?;
    let age = now.since(synced_at);
    let awaits_stream =
        is_default(state, app) || !matches!(replica.streaming, Streaming::Off | Streaming::Unavailable { .. });
    match how {
        Takeover::Planned if !state.host_is(&row.host, HostState::Up) => refused(format!(
            "{} is down, so its last writes cannot be copied; make sure that it is off, and add --force",
            row.host
        )),
        Takeover::Automatic if wanted(state, app) != Some(Failover::Auto) => refused("its failover is manual".into()),
        Takeover::Automatic if !replica.fenced => {
            refused("its replica was not updated since its failover became automatic".into())
        }
        Takeover::Automatic if awaits_stream && !replica.is_lossless() => {
            refused("its replica is not in sync, and may lack answered writes".into())
        }
        Takeover::Automatic if !awaits_stream && age > MOST_LOST.max(3 * replica.interval()) => refused(format!(
            "its replica is {} minutes old, which is too old to fail over by itself",
            age.as_secs() / 60
        )),
        Takeover::Automatic if !state.host_is(&row.host, HostState::Lost) => {
            refused(format!("{} is not lost", row.host))
        }
        _ => Ok(replica),
    }
}
