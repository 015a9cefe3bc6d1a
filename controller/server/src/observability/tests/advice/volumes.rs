//! Causes the problems of volumes and databases.

use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::data::adoption;
use pontoon_core::data::older_volumes::Holder;
use pontoon_core::data::volume_replica;
use pontoon_core::data::volumes::standby_host;
use pontoon_core::operations::steps::{self, NewService};
use pontoon_model::*;
use pontoon_simulator::cluster::programs::volume;
use pontoon_simulator::cluster::{person, services};

use super::scene::{Scene, db, shop};
use crate::fixture::parsed;

/// The data is older than its third site, and so waits for the maintenance window.
fn add_third_site(scene: &mut Scene) {
    scene.wait(Duration::from_mins(10));
    scene.run(NoteSites { sites: Sites { failover: Some(Failover::Auto), ..Sites::default() } });
}

pub(super) fn a_volume_has_no_replica(scene: &mut Scene) {
    scene.deploy_with_volume();
    add_third_site(scene);
}

pub(super) fn a_database_has_no_standby(scene: &mut Scene) {
    scene.create_database();
    add_third_site(scene);
}

fn with_snapshot(scene: &mut Scene) {
    scene.deploy_with_volume();
    scene.run_task(&shop(), VolumeAction::Snapshot);
}

pub(super) fn only_a_snapshot_is_left(scene: &mut Scene) {
    with_snapshot(scene);
    scene.lose_host_of(&shop());
}

pub(super) fn a_replica_is_left(scene: &mut Scene) {
    scene.deploy_with_volume();
    scene.run(SetVolumeReplica { app: shop(), replica: Some(Failover::Manual) });
    scene.lose_host_of(&shop());
}

pub(super) fn an_archive_is_left(scene: &mut Scene) {
    scene.create_database();
    scene.wait(Duration::from_mins(10));
    scene.lose_host_of(&db());
}

pub(super) fn a_standby_is_left(scene: &mut Scene) {
    scene.create_database();
    let (app, host): (AppName, _) = (parsed("standby"), standby_host(&scene.sim.state, &db(), None).unwrap());
    let mut commands = vec![CreateApp { name: app.clone() }.into(), PlaceVolumes { app: app.clone(), host }.into()];
    commands.extend(services::set_up(&mut scene.sim, &app, ServiceSettings::POSTGRES, Some(&db())));
    let plan = steps::create_service(&app, ProjectName::of_other_apps(), NewService::default(), person());
    scene.run(StartOperation { plan, commands: Some(commands) });
    scene.lose_host_of(&db());
}

pub(super) fn one_member_is_left(scene: &mut Scene) {
    scene.create_database();
    scene.run(SetReplicated::new(db(), Some(Layout::Three)));
    let row = scene.sim.state.replicated(&db()).unwrap().clone();
    let standby = row.members.values().find(|member| member.host != row.primary().unwrap().host).unwrap();
    scene.sim.agents.retain(|host, _| *host == standby.host);
}

pub(super) fn a_move_fails_in_a_drain(scene: &mut Scene) {
    with_snapshot(scene);
    scene.sim.fails_next_task = true;
    scene.run(DrainHost { host: scene.host_of(&shop()), drain: true });
}

pub(super) fn an_adoption_fails(scene: &mut Scene) {
    scene.deploy();
    scene.sim.write_outside(&scene.servos()[0], ("/app/uploads", false));
    scene.sim.fails_next_task = true;
    let host = scene.sim.containers().next().unwrap().0.clone();
    scene.run(DrainHost { host, drain: true });
}

/// Nothing adopts the files of an app with several servos.
pub(super) fn files_are_set_aside(scene: &mut Scene) {
    scene.deploy();
    scene.scale(2);
    scene.sim.write_outside(&scene.servos()[0], ("/app/uploads", false));
    scene.run(Restart { app: shop() });
}

pub(super) fn files_are_set_aside_on_a_lost_host(scene: &mut Scene) {
    files_are_set_aside(scene);
    let state = &scene.sim.state;
    let host = adoption::set_aside_of(state, state.app(&shop()).unwrap()).next().unwrap().0.clone();
    scene.sim.agents.remove(&host);
}

pub(super) fn a_snapshot_fails(scene: &mut Scene) {
    with_snapshot(scene);
    scene.sim.fails_next_task = true;
    scene.run_task(&shop(), VolumeAction::Snapshot);
}

pub(super) fn a_second_host_joins_after_a_snapshot(scene: &mut Scene) {
    scene.deploy_with_volume();
    let own = scene.host_of(&shop());
    scene.sim.agents.retain(|host, _| *host == own);
    scene.sim.settle();
    scene.run_task(&shop(), VolumeAction::Snapshot);
    scene.sim.start_machines();
}

pub(super) fn the_dump_of_a_service_cannot_be_loaded(scene: &mut Scene) {
    scene.create_database();
    scene.sim.spoils_next_dump = true;
    scene.run_task(&db(), VolumeAction::Snapshot);
}

pub(super) fn the_dump_of_an_image_cannot_be_loaded(scene: &mut Scene) {
    scene.deploy_with(|settings| {
        (settings.volumes, settings.in_place) = ([volume("data", "/var/lib/postgresql")].into(), Some(true));
        settings.runtime = Some(Runtime::new("image", &[]));
    });
    scene.sim.spoils_next_dump = true;
    scene.run_task(&shop(), VolumeAction::Snapshot);
}

pub(super) fn a_host_returns_after_a_restore(scene: &mut Scene) {
    scene.deploy_with_volume();
    scene.run(SetVolumeReplica { app: shop(), replica: Some(Failover::Manual) });
    let replica = volume_replica::current(&scene.sim.state, &shop()).unwrap().host.clone();
    scene.sim.agents.remove(&replica);
    scene.sim.settle();
    scene.run_task(&shop(), VolumeAction::Snapshot);
    scene.lose_host_of(&shop());
    let snapshot = scene.sim.state.copies_of(&shop()).unwrap().snapshots.last().unwrap().number;
    scene.run_task(&shop(), VolumeAction::restore(snapshot, None));
    scene.sim.start_machines();
    // To go on with the files of the former host leaves out what was written since.
    scene.is_ended_only_by_first_action = true;
}

fn turn_disk_back(scene: &mut Scene, may_have_changed: bool) {
    with_snapshot(scene);
    let folders = Holder::source(scene.sim.state.volumes_of(&shop()).unwrap()).paths();
    scene.apply(NoteCopy { app: shop(), folders: folders.clone(), copy: LastCopy::at(9, CopyKind::Snapshot) });
    scene.apply(NoteOlderFolders { app: shop(), folders, found: 4, of_replica: 0, may_have_changed });
}

pub(super) fn a_disk_goes_back(scene: &mut Scene) {
    turn_disk_back(scene, true);
}

pub(super) fn an_unchanged_disk_goes_back(scene: &mut Scene) {
    turn_disk_back(scene, false);
}
