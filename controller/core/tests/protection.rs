//! Second copies that nobody has asked for. The tests take the steps of the leader themselves.

use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::data::protection::{self, Change, turns};
use pontoon_core::data::{volume_replica, volumes};
use pontoon_core::{RejectedKind, level};
use pontoon_model::*;

use crate::common::{World, assignment, refused};
use crate::replica::*;

const THREE: [&str; 3] = ["a/east", "b/west", "c/north"];
const MINUTE: Duration = Duration::from_secs(60);

pub fn note_sites(world: &mut World, failover: Option<Failover>) {
    world.apply(NoteSites { sites: Sites { failover, ..Sites::default() } }).unwrap();
}

fn set(world: &mut World, of: ProtectionScope, is_on: bool) {
    world.apply(SetSecondCopies { of, is_on }).unwrap();
}

fn next(world: &World, is_window_open: bool) -> Option<AppName> {
    turns::next(&world.state, is_window_open, world.input().now).map(|protect| protect.owner)
}

fn is_mirrored(world: &World) -> bool {
    assignment(&world.state, &host(world)).mirrors.get(&app()).is_some_and(|orders| !orders.folders.is_empty())
}

fn servo(world: &World) -> Servo {
    Servo::clone(world.state.servos_of(&app()).next().unwrap())
}

fn with_new_app(failover: Failover) -> World {
    let mut world = world(&THREE);
    note_sites(&mut world, Some(failover));
    deploy(&mut world, None).unwrap();
    world
}

/// It was deployed before there were other sites.
fn with_older_app(failover: Failover) -> World {
    let mut world = world(&THREE);
    deploy(&mut world, None).unwrap();
    note_sites(&mut world, Some(failover));
    upgrade_agent(&mut world);
    world
}

/// From then on, the planner asks it for files outside volumes before it replaces a servo.
fn upgrade_agent(world: &mut World) {
    let own = world.state.host(&host(world)).unwrap().clone();
    let facts = HostFacts { level: level::STREAMS, ..own.facts.clone() };
    world.apply(DescribeHost { host: own.name.clone(), incarnation: own.incarnation, facts }).unwrap();
}

fn bring_into_sync(world: &mut World) {
    while let Some(step) = volume_replica::next_step(&world.state, &app(), world.input().now) {
        world.apply(AdvanceReplica { app: app(), step }).unwrap();
    }
    let (replica, at) = (copies(world).replica.unwrap(), world.input().now);
    let is_strict = volume_replica::wanted(&world.state, &app()) == Some(Failover::Auto);
    for step in [
        ReplicaStep::Updated { generation: replica.generation, at, streaming: Streaming::Starting { id: 7 } },
        ReplicaStep::Stream { id: 7, event: StreamEvent::CaughtUp },
        ReplicaStep::Stream { id: 7, event: StreamEvent::Confirmed { at, is_strict } },
    ] {
        world.apply(AdvanceReplica { app: app(), step }).unwrap();
    }
}

#[test]
fn new_volumes_get_a_replica_without_a_restart_and_again_after_a_failover() {
    let mut world = with_new_app(Failover::Auto);
    assert!(is_mirrored(&world));
    assert_eq!(protection::needed(&world.state, &app()), None);
    for _ in 0..2 {
        assert!(!protection::has_second_copy(&world.state, &app()));
        bring_into_sync(&mut world);
        assert!(protection::has_second_copy(&world.state, &app()));
        let (old, replica) = (host(&world), copies(&world).replica.unwrap().host);
        lose(&mut world, old.as_str());
        assert!(fails_over(&world));
        start(&mut world, use_replica(Takeover::Automatic)).unwrap();
        finish(&mut world).unwrap();
        assert!(host(&world) == replica && is_mirrored(&world));
        world.silent.clear();
        pass(&mut world, MINUTE);
    }
}

#[test]
fn a_default_replica_needs_no_lease_and_stays_lossless_through_a_deploy() {
    let mut world = with_new_app(Failover::Auto);
    bring_into_sync(&mut world);
    deploy(&mut world, None).unwrap();
    assert!(!volume_replica::is_leased(&world.state, &servo(&world)));
    assert_eq!(volume_replica::lease_holder(&world.state, &app()), None);
    assert!(copies(&world).replica.unwrap().is_lossless());
}

#[test]
fn a_default_replica_that_only_gets_updates_never_takes_over_by_itself() {
    let mut world = with_new_app(Failover::Auto);
    assert!(advance(&mut world));
    lose(&mut world, "a");
    assert!(!fails_over(&world));
    refused(start(&mut world, use_replica(Takeover::Automatic)), RejectedKind::Conflict, "may lack answered writes");
    start(&mut world, use_replica(Takeover::Forced)).unwrap();
}

#[test]
fn older_volumes_restart_once_while_balancers_hold_their_requests() {
    let mut world = with_older_app(Failover::Auto);
    let before = servo(&world).id;
    assert_eq!((next(&world, false), is_mirrored(&world)), (None, false));
    pass(&mut world, MINUTE);
    assert_eq!(next(&world, false), Some(app()));
    world.apply(Protect { owner: app() }).unwrap();
    assert_eq!(next(&world, false), None);
    refused(step(&mut world, TaskStep::Mirrored), RejectedKind::Conflict, "still use its volumes");
    step(&mut world, TaskStep::Halt).unwrap();
    world.converge();
    assert!(world.state.app(&app()).unwrap().files.is_restarting);
    step(&mut world, TaskStep::Mirrored).unwrap();
    let id = world.state.app(&app()).unwrap().id;
    world.apply(NoteWrittenFiles { app: app(), id, is_check: true, deployment: None, hosts: [].into() }).unwrap();
    world.converge();
    assert!(is_mirrored(&world) && servo(&world).id != before);
    assert!(!world.state.app(&app()).unwrap().files.is_restarting);
    assert_eq!(protection::needed(&world.state, &app()), None);
}

#[test]
fn two_sites_wait_for_a_third_and_then_make_copies_that_a_person_fails_over_to() {
    let mut world = with_older_app(Failover::Manual);
    pass(&mut world, 9 * MINUTE);
    assert_eq!(next(&world, false), None);
    pass(&mut world, 2 * MINUTE);
    assert_eq!(next(&world, false), Some(app()));

    let mut world = with_new_app(Failover::Manual);
    bring_into_sync(&mut world);
    lose(&mut world, "a");
    assert!(!fails_over(&world));

    let mut world = with_new_app(Failover::Manual);
    bring_into_sync(&mut world);
    let before = servo(&world).id;
    // The third site needs no restart.
    note_sites(&mut world, Some(Failover::Auto));
    for is_strict in [false, true] {
        assert!(!copies(&world).replica.unwrap().is_lossless());
        let event = StreamEvent::Confirmed { at: world.input().now, is_strict };
        world.apply(AdvanceReplica { app: app(), step: ReplicaStep::Stream { id: 7, event } }).unwrap();
    }
    assert!(copies(&world).replica.unwrap().is_lossless() && servo(&world).id == before);
}

#[test]
fn apps_from_before_the_upgrade_wait_for_the_maintenance_window() {
    let mut world = cluster_at(level::SECOND_COPIES - 1, &THREE);
    world.apply(CreateApp { name: app() }).unwrap();
    deploy(&mut world, None).unwrap();
    world.apply(RaiseFeatureLevel { to: level::SECOND_COPIES }).unwrap();
    note_sites(&mut world, Some(Failover::Auto));
    pass(&mut world, MINUTE);
    assert_eq!(next(&world, true), None, "its agent is too old");
    upgrade_agent(&mut world);
    assert_eq!((next(&world, false), next(&world, true)), (None, Some(app())));
}

#[test]
fn the_nearest_setting_counts_and_off_removes_the_replica_without_a_restart() {
    let mut world = with_new_app(Failover::Auto);
    bring_into_sync(&mut world);
    let (before, project) = (servo(&world).id, ProtectionScope::Project(ProjectName::of_other_apps()));
    set(&mut world, ProtectionScope::Cluster, false);
    advance(&mut world);
    world.converge();
    assert!(copies(&world).replica.is_none() && !is_mirrored(&world) && servo(&world).id == before);
    for (scope, is_on) in [(project.clone(), true), (ProtectionScope::App(app()), false)] {
        set(&mut world, scope, is_on);
        assert_eq!(protection::needed(&world.state, &app()), is_on.then_some(Change::Mirror));
    }
}

#[test]
fn whoever_asks_for_one_copy_keeps_one() {
    let mut world = with_new_app(Failover::Auto);
    world.apply(SetVolumeReplica { app: app(), replica: None }).unwrap();
    assert_eq!((volume_replica::wanted(&world.state, &app()), protection::needed(&world.state, &app())), (None, None));

    let mut world = with_new_app(Failover::Auto);
    let live = world.state.live_release(&app()).unwrap().settings.clone();
    world.build_with(&app(), HealthCheck::default(), ReleaseSettings { declines_replica: true, ..live }).unwrap();
    world.converge();
    assert_eq!((volume_replica::wanted(&world.state, &app()), protection::needed(&world.state, &app())), (None, None));
    let on = SetSecondCopies { of: ProtectionScope::App(app()), is_on: true };
    refused(world.apply(on), RejectedKind::Conflict, "replicas = 1");
}

#[test]
fn the_replica_goes_to_the_nearest_site() {
    for (west, north, nearest) in [(80, 12, "c"), (12, 80, "b")] {
        let mut world = with_new_app(Failover::Auto);
        let round_trips = [(name("east"), [(name("north"), north), (name("west"), west)].into())].into();
        let sites = Sites { round_trips, ..world.state.protection().sites.clone() };
        world.apply(NoteSites { sites }).unwrap();
        advance(&mut world);
        assert_eq!(copies(&world).replica.unwrap().host.as_str(), nearest);
    }
}

pub fn note_too_full(world: &mut World, owner: AppName, hosts: &[&str]) {
    let too_full = [(owner, hosts.iter().map(|host| name(host)).collect())].into();
    world.apply(NoteSites { sites: Sites { too_full, ..world.state.protection().sites.clone() } }).unwrap();
}

#[test]
fn a_first_copy_leaves_a_disk_that_is_too_small_for_it() {
    let mut world = with_new_app(Failover::Auto);
    let step = volume_replica::next_step(&world.state, &app(), world.input().now).unwrap();
    assert_eq!(step, ReplicaStep::Add(name("b")));
    world.apply(AdvanceReplica { app: app(), step }).unwrap();
    note_too_full(&mut world, app(), &["b"]);
    bring_into_sync(&mut world);
    assert_eq!(copies(&world).replica.unwrap().host.as_str(), "c");

    let mut world = with_older_app(Failover::Auto);
    note_too_full(&mut world, app(), &["b", "c"]);
    refused(world.apply(Protect { owner: app() }), RejectedKind::Conflict, "free disk space");
}

#[test]
fn nothing_restarts_for_a_copy_that_has_no_place() {
    let mut world = with_older_app(Failover::Auto);
    for other in ["b", "c"] {
        lose(&mut world, other);
    }
    assert_eq!(next(&world, true), None);
    refused(world.apply(Protect { owner: app() }), RejectedKind::Conflict, "no place");
}

#[test]
fn a_failover_is_automatic_only_if_no_site_holds_up_the_quorum() {
    let of = |hosts: &[&str], voters: &str| {
        let sites = Vec::<SiteName>::from_iter(voters.split(' ').map(name));
        protection::failover_of_sites(&cluster(hosts).state, &sites)
    };
    assert_eq!(of(&THREE, "east west north"), Some(Failover::Auto));
    assert_eq!(of(&THREE[..2], "east east west west north"), Some(Failover::Auto));
    assert_eq!([of(&THREE, "east"), of(&THREE, "east east west")], [Some(Failover::Manual); 2]);
    assert_eq!(of(&["a/east", "b/east"], "east west north"), None);
}

#[test]
fn new_volumes_have_a_snapshot_elsewhere_within_a_minute() {
    let mut world = with_new_app(Failover::Auto);
    let is_due = |world: &World| volumes::next_task(&world.state, world.input().now).is_some();
    assert!(!is_due(&world));
    pass(&mut world, Duration::from_secs(45));
    assert!(is_due(&world));
    assert_eq!(volumes::schedule(&world.state, &app()).every_secs, 3600);
}
