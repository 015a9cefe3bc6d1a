//! The changes that `pontoon protect` and the dashboard offer beside a gap, and what they cost.

use pontoon_api::SetScale;
use pontoon_api::data::protection::MissingCopy;
use pontoon_api::data::replication::SetReplicas;
use pontoon_api::data::volumes::Volume;
use pontoon_api::observability::outages::{Remedy, RemedyChange};
use pontoon_core::State;
use pontoon_core::command::{ProtectionScope, SetSecondCopies};
use pontoon_core::data::protection::{self, Change};
use pontoon_core::data::{replication, volume_replica, volumes};
use pontoon_core::what_if::outage::Effect;
use pontoon_model::{AppName, Engine, Failover, Layout, MemoryBytes, ProcessName, ServiceSettings, Timestamp};

const REPLICA: &str = "a replica of its volumes, which takes over by itself with every answered write";
const STANDBY: &str = "a standby, which takes over by itself and loses no commit";

/// `None` if there is none, or it would be refused. `measured` has the sizes of volumes.
pub(super) fn of(state: &State, app: &AppName, effect: &Effect, measured: &[Volume]) -> Option<Remedy> {
    volume_replica::check_sites(state, app).ok().filter(|()| super::apps::can_be_protected(state, app))?;
    let data =
        measured.iter().filter(|volume| volume.app == *app).map(|volume| volume.used).sum::<Option<MemoryBytes>>();
    let has_declared = volume_replica::declared(state, app).is_some();
    let fails_over = state.protection().sites.failover == Some(Failover::Auto);
    if matches!(effect, Effect::LosesVolumes { .. }) && fails_over && !has_declared {
        return second_copy(state, app, measured);
    }
    if matches!(effect, Effect::LosesVolumes { .. }) && can_stream(state, app) {
        let what = "a standby, which takes over by itself and may lack the last second of writes";
        let (memory, change) = (volumes::total_memory(state, app), two_replicas(Some(Failover::Auto)));
        return Some(Remedy { streams: true, ..remedy(app, what, memory, data, change) });
    }
    let (what, memory, disk, change) = match effect {
        Effect::Restarts { process } | Effect::Stops { process, .. } if *process == ProcessName::web() => {
            let (row, release) = (state.app(app)?, state.live_release(app)?);
            let scale = row.scale_of(process);
            (scale.count.total() == 1 && state.group_of(app).is_none() && state.autoscale_of(app).is_none())
                .then_some(())?;
            let change = RemedyChange::Scale(SetScale { count: Some(scale.count.anywhere + 1), ..SetScale::default() });
            let bundle = release.blobs_for(None).map(|blob| blob.size).sum();
            ("a second servo", scale.size.memory, Some(bundle), change)
        }
        Effect::LosesVolumes { .. } => {
            let (what, failover) = copy_for(state, app)?;
            let change = two_replicas(failover);
            // A replica runs nothing until it takes over.
            let memory = if failover.is_some() { MemoryBytes(0) } else { volumes::total_memory(state, app) };
            let has_replica = volume_replica::wanted(state, app).is_some();
            (what, memory, if has_replica && failover.is_some() { Some(MemoryBytes(0)) } else { data }, change)
        }
        _ => return None,
    };
    Some(remedy(app, what, memory, disk, change))
}

fn remedy(app: &AppName, what: &str, memory: MemoryBytes, disk: Option<MemoryBytes>, change: RemedyChange) -> Remedy {
    let (app, what) = (app.clone(), what.to_owned());
    Remedy { app, what, memory, disk, change, streams: false, turns_on_second_copies: false }
}

fn two_replicas(failover: Option<Failover>) -> RemedyChange {
    RemedyChange::Replicas(SetReplicas { replicas: 2, strict: false, failover, stream: false })
}

/// What the cluster would do by itself, with the setting on and in the app's turn.
fn second_copy(state: &State, app: &AppName, measured: &[Volume]) -> Option<Remedy> {
    let state = &turned_on(state, app)?;
    let needed = protection::needed(state, app).filter(|change| protection::check(state, app, *change).is_ok())?;
    let (what, failover) = if needed == Change::Mirror { (REPLICA, Some(Failover::Auto)) } else { (STANDBY, None) };
    let MissingCopy { app, memory, disk, .. } = crate::data::protection::cost(state, app, needed, measured);
    Some(Remedy { turns_on_second_copies: true, ..remedy(&app, what, memory, disk, two_replicas(failover)) })
}

pub(super) fn of_written_files(state: &State, app: &AppName, now: Timestamp) -> Option<Remedy> {
    let state = &turned_on(state, app).filter(|state| state.protection().sites.failover == Some(Failover::Auto))?;
    protection::adoption_of(state, state.app(app)?, now)?;
    let (what, change) = ("a volume for its files, with a replica", two_replicas(Some(Failover::Auto)));
    Some(Remedy { turns_on_second_copies: true, ..remedy(state.data_owner(app), what, MemoryBytes(0), None, change) })
}

fn turned_on(state: &State, app: &AppName) -> Option<State> {
    state.with_second_copies(&SetSecondCopies { of: ProtectionScope::App(app.clone()), is_on: true }).ok()
}

fn can_stream(state: &State, app: &AppName) -> bool {
    let has_room =
        |host| replication::check_room(state, app, host, volumes::total_memory(state, app), Layout::Two).is_ok();
    state.engine_of(app) == Engine::Valkey
        && state.replication_of(app).is_none()
        && volume_replica::wanted(state, app) != Some(Failover::Auto)
        && state.volumes_of(app).is_some_and(|row| has_room(&row.host))
}

/// With the failover of a replica; PostgreSQL's members need none.
fn copy_for(state: &State, app: &AppName) -> Option<(&'static str, Option<Failover>)> {
    const FAILOVER: &str = "automatic failover to its replica, which has every answered write";
    let has_copy = state.replication_of(app).is_some() || state.standby_of(app).is_some();
    (!has_copy && volume_replica::wanted(state, app) != Some(Failover::Auto)).then_some(())?;
    let row = state.volumes_of(app)?;
    if state.service(app).is_some_and(|service| service.kind == ServiceSettings::POSTGRES) {
        replication::check_room(state, app, &row.host, volumes::total_memory(state, app), Layout::Two).ok()?;
        return Some((STANDBY, None));
    }
    volume_replica::setting::changeable_release(state, app, Some(Failover::Auto)).ok()?;
    let what = if volume_replica::wanted(state, app).is_some() { FAILOVER } else { REPLICA };
    volume_replica::new_host(state, row).ok().map(|_| (what, Some(Failover::Auto)))
}
