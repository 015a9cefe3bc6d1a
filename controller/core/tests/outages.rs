//! What an outage is said to do, and that it then does that.

use pontoon_core::command::*;
use pontoon_core::data::recovery::DataCopy;
use pontoon_core::data::volumes;
use pontoon_core::what_if::outage::{self, Effect, Outage};
use pontoon_model::*;

use crate::common::World;
use crate::replica::{cluster, lose, name, replicated};

pub fn effects(world: &World, hosts: &[&str], has_quorum: bool) -> Vec<Effect> {
    let outage = Outage { hosts: hosts.iter().map(|host| name(host)).collect(), has_quorum };
    outage::effects(&world.state, &outage, world.now).into_values().collect()
}

fn deploy(world: &mut World, app: &str, count: u32, mib: u64) {
    let (app, memory) = (name::<AppName>(app), Some(MemoryBytes::mib(mib)));
    world.apply(CreateApp { name: app.clone() }).unwrap();
    world.build(&app).unwrap();
    let (process, anywhere) = (ProcessName::web(), Some(count));
    world.apply(SetScale { app, process, anywhere, in_site: None, memory, cpu: None }).unwrap();
    world.converge();
}

fn running(world: &World) -> Vec<HostName> {
    let servos = world.state.servos().filter(|servo| servo.desired.is_run() && !world.silent.contains(&servo.host));
    servos.map(|servo| servo.host.clone()).collect()
}

#[test]
fn the_servos_that_are_said_to_be_left_are_left() {
    for (count, mib, left) in [(1, 256, 1), (2, 256, 2), (3, 3000, 2)] {
        let mut world = cluster(&["a/east", "b/west", "c/north"]);
        deploy(&mut world, "shop", count, mib);
        let host = running(&world).remove(0);
        match (count, &effects(&world, &[host.as_str()], true)[..]) {
            (1, [Effect::Restarts { .. }]) | (2, []) => {}
            (3, [Effect::Shrinks { left: 2, wanted: 3, why: Some(why), .. }]) => {
                assert!(why.contains("memory"), "{why}")
            }
            other => panic!("{other:?}"),
        }
        if count == 1 {
            assert_eq!(
                effects(&world, &[host.as_str()], false),
                [Effect::Stops { process: ProcessName::web(), why: None }]
            );
        }
        lose(&mut world, host.as_str());
        assert_eq!(running(&world).len(), left);
    }
}

#[test]
fn apps_compete_for_the_room_that_is_left() {
    let mut world = cluster(&["a/east", "b/east", "c/west"]);
    ["one", "two", "three"].into_iter().for_each(|app| deploy(&mut world, app, 1, 2000));
    let found = effects(&world, &["a", "b"], true);
    assert!(matches!(&found[..], [Effect::Restarts { .. }, Effect::Stops { why: Some(_), .. }]), "{found:?}");
}

#[test]
fn a_replica_takes_over_only_if_it_is_left_and_has_room_and_a_quorum() {
    let mut world = replicated(Failover::Auto);
    let (at, waits) = (world.now, |copy| [Effect::LosesVolumes { copy, why: None }]);
    assert_eq!(effects(&world, &["a", "b"], true), [Effect::FailsOver { to: name("c"), synced_at: at }]);
    assert_eq!(effects(&world, &["c"], true), []);
    assert_eq!(effects(&world, &["a"], false), waits(Some(DataCopy::Replica(at))));
    assert_eq!(effects(&replicated(Failover::Manual), &["a"], true), waits(Some(DataCopy::Replica(at))));
    assert!(matches!(&effects(&world, &["a", "c"], true)[..], [Effect::LosesVolumes { copy: None, why: Some(_) }]));

    deploy(&mut world, "large", 3, 4000);
    let found = effects(&world, &["a"], true);
    assert!(matches!(&found[..], [Effect::LosesVolumes { copy: Some(_), why: Some(_) }]), "{found:?}");
    lose(&mut world, "a");
    assert_eq!(volumes::next_task(&world.state, world.now), None);
}

#[test]
fn a_predicted_loss_is_the_worst_case_and_not_the_age_of_the_copy() {
    let most_lost = |failover, copy: fn(Timestamp) -> DataCopy, age: u64| {
        let world = replicated(failover);
        let now = world.now.plus(std::time::Duration::from_secs(age));
        copy(world.now).most_lost(&world.state, &name("notes"), now).unwrap().as_secs()
    };
    assert_eq!([4, 100].map(|age| most_lost(Failover::Auto, DataCopy::Replica, age)), [82, 120]);
    assert_eq!(most_lost(Failover::Manual, DataCopy::Replica, 4), 62);
    assert_eq!(most_lost(Failover::Manual, DataCopy::Snapshot, 4), 3600);

    let mut world = replicated(Failover::Manual);
    let snapshot = DataCopy::Snapshot(world.now);
    lose(&mut world, "a");
    let most = snapshot.most_lost(&world.state, &name("notes"), world.now);
    assert_eq!(most, snapshot.time().map(|at| world.now.since(at)), "a host that is lost has no later writes");
}

#[test]
fn a_drain_that_could_not_end_is_known_beforehand() {
    let obstacles =
        |world: &World| pontoon_core::what_if::drain::obstacles(&world.state, &name("a"), world.now).join("; ");
    let mut world = cluster(&["a/east"]);
    assert_eq!(obstacles(&world), "");
    deploy(&mut world, "shop", 1, 3000);
    assert!(obstacles(&world).starts_with("no other host can take the web servos of shop"));
    world.host("small", "east", MemoryBytes::mib(1024));
    assert!(obstacles(&world).contains("memory"), "{}", obstacles(&world));
    world.host("large", "east", MemoryBytes::mib(4096));
    assert_eq!(obstacles(&world), "");

    let mut world = replicated(Failover::Manual);
    assert_eq!(obstacles(&world), "");
    ["b", "c", "d"].into_iter().for_each(|host| lose(&mut world, host));
    assert!(obstacles(&world).contains("no place for the data of notes"));
    world.apply(DestroyApp { name: name("notes") }).unwrap();
    world.converge();
    assert!(obstacles(&world).contains("`pontoon volume remove NAME --app notes`"));
}
