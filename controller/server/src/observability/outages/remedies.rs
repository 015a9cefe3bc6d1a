//! The changes that `pontoon protect` and the dashboard offer beside a gap, and what they cost.

use pontoon_api::data::protection::MissingCopy;
use pontoon_api::data::volumes::Volume;
use pontoon_core::State;
use pontoon_core::command::{ProtectionScope, SetSecondCopies};
use pontoon_core::data::protection::{self, Change};
use pontoon_core::data::{replication, volume_replica, volumes};
use pontoon_core::what_if::outage::Effect;
use pontoon_model::{
    Action, AppName, Engine, Failover, Layout, MemoryBytes, ProcessName, Safeguard, ServiceSettings, Timestamp,
};

/// `None` if there is none, or it would be refused. `measured` has the sizes of volumes.
pub(super) fn of(state: &State, app: &AppName, effect: &Effect, measured: &[Volume]) -> Option<Action> {
    volume_replica::check_sites(state, app).ok().filter(|()| super::apps::can_be_protected(state, app))?;
    match effect {
        Effect::Restarts { process } | Effect::Stops { process, .. } if *process == ProcessName::web() => {
            second_servo(state, app)
        }
        Effect::LosesVolumes { .. } => copy(state, app, measured),
        _ => None,
    }
}

fn protect(app: &AppName, by: Safeguard, memory: MemoryBytes, disk: Option<MemoryBytes>) -> Action {
    Action::Protect { app: app.clone(), by, memory, disk }
}

fn second_servo(state: &State, app: &AppName) -> Option<Action> {
    let (scale, release) = (state.app(app)?.scale_of(&ProcessName::web()), state.live_release(app)?);
    (scale.count.total() == 1 && state.group_of(app).is_none() && state.autoscale_of(app).is_none()).then_some(())?;
    let bundle = release.blobs_for(None).map(|blob| blob.size).sum();
    Some(protect(app, Safeguard::SecondServo(scale.count.anywhere + 1), scale.size.memory, Some(bundle)))
}

fn copy(state: &State, app: &AppName, measured: &[Volume]) -> Option<Action> {
    let has_declared = volume_replica::declared(state, app).is_some();
    if state.protection().sites.failover == Some(Failover::Auto) && !has_declared {
        return second_copy(state, app, measured);
    }
    let data = measured.iter().filter(|volume| volume.app == *app).map(|volume| volume.used).sum();
    Some(match declared_copy(state, app)? {
        by @ (Safeguard::Standby | Safeguard::ValkeyStandby) => {
            protect(app, by, volumes::total_memory(state, app), data)
        }
        by @ Safeguard::AutomaticFailover => protect(app, by, MemoryBytes(0), Some(MemoryBytes(0))),
        // A replica runs nothing until it takes over.
        by => protect(app, by, MemoryBytes(0), data),
    })
}

/// What the cluster would do by itself, with the setting on and in the app's turn.
fn second_copy(state: &State, app: &AppName, measured: &[Volume]) -> Option<Action> {
    let state = &turned_on(state, app)?;
    let needed = protection::needed(state, app).filter(|change| protection::check(state, app, *change).is_ok())?;
    let by = if needed == Change::Mirror { Safeguard::DefaultReplica } else { Safeguard::DefaultStandby };
    let MissingCopy { app, memory, disk, .. } = crate::data::protection::cost(state, app, needed, measured);
    Some(protect(&app, by, memory, disk))
}

pub(super) fn of_written_files(state: &State, app: &AppName, now: Timestamp) -> Option<Action> {
    let state = &turned_on(state, app).filter(|state| state.protection().sites.failover == Some(Failover::Auto))?;
    protection::adoption_of(state, state.app(app)?, now)?;
    Some(protect(state.data_owner(app), Safeguard::VolumeWithReplica, MemoryBytes(0), None))
}

fn turned_on(state: &State, app: &AppName) -> Option<State> {
    state.with_second_copies(&SetSecondCopies { of: ProtectionScope::App(app.clone()), is_on: true }).ok()
}

/// The copy that the app has to ask for.
fn declared_copy(state: &State, app: &AppName) -> Option<Safeguard> {
    let (row, wanted) = (state.volumes_of(app)?, volume_replica::wanted(state, app));
    (state.replication_of(app).is_none() && wanted != Some(Failover::Auto)).then_some(())?;
    let has_room =
        || replication::check_room(state, app, &row.host, volumes::total_memory(state, app), Layout::Two).is_ok();
    if state.engine_of(app) == Engine::Valkey && has_room() {
        return Some(Safeguard::ValkeyStandby);
    }
    state.standby_of(app).is_none().then_some(())?;
    if state.service(app).is_some_and(|service| service.kind == ServiceSettings::POSTGRES) {
        return has_room().then_some(Safeguard::Standby);
    }
    volume_replica::setting::changeable_release(state, app, Some(Failover::Auto)).ok()?;
    volume_replica::new_host(state, row).ok()?;
    Some(if wanted.is_some() { Safeguard::AutomaticFailover } else { Safeguard::Replica })
}
