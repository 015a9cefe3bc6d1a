//! The commands of `pontoon volume`.

use pontoon_core::command::*;
use pontoon_core::data::volume_replica;
use pontoon_core::operations::steps;

use super::*;
use pontoon_simulator::cluster::person;
use pontoon_simulator::cluster::written::PLACES;

pub fn volume_owner(cluster: &Cluster, dice: &mut Dice) -> Option<AppName> {
    dice.named(cluster.state.volumes().map(|row| row.app.clone()))
}

/// A name with snapshots or leftovers. Its app may be gone.
pub fn data_owner(cluster: &Cluster, dice: &mut Dice) -> Option<AppName> {
    dice.named(cluster.state.copies().map(|row| row.app.clone()))
}

pub fn start_task(cluster: &mut Cluster, app: AppName, action: VolumeAction) -> Option<()> {
    let plan = steps::volume_task(&cluster.state, &app, action.clone(), person());
    cluster.start(format!("{app}: {action}"), plan, Some(vec![StartVolumeTask::new(app, action).into()]))
}

pub fn snapshot(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    start_task(cluster, volume_owner(cluster, dice)?, VolumeAction::Snapshot)
}

pub fn restore_snapshot(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = data_owner(cluster, dice)?;
    let snapshot = dice.recent(&cluster.state.copies_of(&app)?.snapshots)?;
    let halfway = RecoveryTarget::Time(Timestamp(snapshot.at.0.midpoint(cluster.now.0)));
    let until = snapshot.wal().and(dice.of(&[None, Some(RecoveryTarget::Latest), Some(halfway)]));
    start_task(cluster, app, VolumeAction::Restore { snapshot: snapshot.number, to: None, until, from: None })
}

/// With the number that the restore has printed.
pub fn undo_restore(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = data_owner(cluster, dice)?;
    let saved = dice.recent(cluster.state.copies_of(&app)?.leftovers.iter().filter_map(|one| one.saved_as.as_ref()))?;
    start_task(cluster, app, VolumeAction::restore(saved.number, None))
}

pub fn move_volumes(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    start_task(cluster, volume_owner(cluster, dice)?, VolumeAction::Move { to: None })
}

pub fn import_volume(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = volume_owner(cluster, dice)?;
    let volume = dice.named(cluster.state.volumes_of(&app)?.volumes.keys())?.clone();
    cluster.send(BeginImport { app: app.clone(), volume: volume.clone() });
    start_task(cluster, app, VolumeAction::Import { volume, generation: cluster.state.index() })
}

pub fn set_volume_replica(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, |state, app| is_plain(state, app) && state.volumes_of(app).is_some())?;
    let replica = dice.of(&[Some(Failover::Auto), Some(Failover::Auto), Some(Failover::Manual), None]);
    cluster.send(SetVolumeReplica { app, replica })
}

pub fn note_sites(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let failover = dice.of(&[Some(Failover::Auto), Some(Failover::Auto), Some(Failover::Manual), None]);
    cluster.send(NoteSites { sites: Sites { failover, ..Sites::default() } })
}

pub fn set_second_copies(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = ProtectionScope::App(volume_owner(cluster, dice)?);
    let (of, is_on) = (dice.of(&[app.clone(), app, ProtectionScope::Cluster]), dice.of(&[true, true, false]));
    cluster.send(SetSecondCopies { of, is_on })
}

pub fn protect(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let owners = cluster.state.volumes().map(|row| &row.app);
    let lacking = owners.filter(|owner| pontoon_core::data::protection::needed(&cluster.state, owner).is_some());
    let owner = dice.named(lacking)?.clone();
    cluster.send(Protect { owner })
}

pub fn use_replica(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, |state, app| volume_replica::current(state, app).is_some())?;
    let how = dice.of(&[Takeover::Planned, Takeover::Forced]);
    start_task(cluster, app, VolumeAction::UseReplica { how, synced_at: None })
}

pub fn keep_older_volumes(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    cluster.send(KeepOlderVolumes { app: app_where(cluster, dice, |state, app| state.older_volumes(app).is_some())? })
}

pub fn write_file(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let place @ (path, is_loose) = dice.of(&PLACES);
    let volume = if is_loose { Written::LOOSE_FILES } else { path };
    let lacks_volume = |spec: &&ServoSpec| spec.keeps_files_for.is_some() && !spec.volumes.contains_key(volume);
    let spec = dice.recent(cluster.containers().map(|(_, spec)| spec).filter(lacks_volume))?.clone();
    cluster.tell(format!("{} of {} writes {path}", spec.id, spec.app));
    cluster.write_outside(&spec, place);
    Some(())
}

pub fn adopt_files(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, |state, app| is_live(state, app) && state.service(app).is_none())?;
    let owner = cluster.state.data_owner(&app).clone();
    start_task(cluster, owner, VolumeAction::Adopt(Adoption { takes_undecided: true, ..Adoption::automatic(app) }))
}

pub fn call_disposable(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (app, id) = (any_app(cluster, dice)?, format!("no_volume:{}", dice.of(&PLACES).0));
    cluster.send(DismissFinding { app, id, is_dismissed: !dice.one_in(3) })
}
