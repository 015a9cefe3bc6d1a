//! What the planner asks of pools, and what a pool may be changed to.

use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::placement::Shortage;
use pontoon_core::{Outcome, RejectedKind};
use pontoon_model::*;

use crate::common::{World, refused};

fn shop() -> AppName {
    "shop".parse().unwrap()
}

fn put_pool(world: &mut World, change: impl FnOnce(&mut MachineTemplate)) -> Outcome {
    let mut template = MachineTemplate {
        provider: Provider::Ec2,
        site: "cloud".parse().unwrap(),
        region: "eu-central-1".into(),
        kind: "t3.small".into(),
        image: "ami-1".into(),
        options: Default::default(),
        endpoint: Some("http://127.0.0.1:1".into()),
    };
    change(&mut template);
    let settings =
        PoolSettings { template, min: 0, max: 1, account: None, secret: "key".into(), version: 0, dry_run: false };
    world.apply(PutPool { name: "cloud".into(), settings })
}

/// A host with 1G, on which the build of `shop` has ended, and a pool.
fn world(memory: u64, build: impl FnOnce(&mut World) -> Outcome) -> World {
    let mut world = World::with_apps();
    world.host("own", "home", MemoryBytes::mib(1024));
    put_pool(&mut world, |_| {}).unwrap();
    let (process, memory) = (ProcessName::web(), Some(MemoryBytes::mib(memory)));
    world.apply(SetScale { app: shop(), process, anywhere: Some(1), in_site: None, memory, cpu: None }).unwrap();
    build(&mut world).unwrap();
    world.converge();
    world
}

fn wait(world: &mut World, minutes: u64) {
    world.tick(Duration::from_secs(minutes * 60));
    world.converge();
}

#[test]
fn a_deployment_waits_for_the_machine_of_a_pool() {
    let mut world = world(2048, |world| world.build(&shop()));
    assert_eq!(world.plan().shortages, [Shortage { app: shop(), memory: MemoryBytes::mib(2048), site: None }].into());
    wait(&mut world, 5);
    world.host("cloud-1", "cloud", MemoryBytes::mib(4096));
    world.converge();
    assert!(world.state.app(&shop()).unwrap().live.is_some());
    assert!(world.plan().shortages.is_empty());
}

#[test]
fn a_deployment_fails_if_no_machine_comes() {
    let mut world = world(2048, |world| world.build(&shop()));
    wait(&mut world, 16);
    assert!(matches!(world.state.newest_over(&shop()).unwrap().phase, Phase::Failed { .. }));
    assert!(world.plan().shortages.is_empty());
}

#[test]
fn nothing_is_rented_for_an_app_that_no_new_host_could_take() {
    let labels = [("disk".to_owned(), "ssd".to_owned())].into();
    let labelled = world(2048, |world| world.build_placed(&shop(), PlacementRules { labels, ..Default::default() }));
    for mut world in [labelled, world(2048, |world| world.build_with_volume(&shop()))] {
        let plan = world.plan();
        assert!(plan.waiting.contains_key(&shop()) && plan.shortages.is_empty(), "{plan:?}");
    }
}

#[test]
fn a_site_without_hosts_is_a_shortage_for_its_pool_only() {
    let mut world = world(64, |world| world.build(&shop()));
    let in_site = Some([("cloud".parse().unwrap(), 1), ("home".parse().unwrap(), 99)].into());
    let process = ProcessName::web();
    world.apply(SetScale { app: shop(), process, anywhere: Some(0), in_site, memory: None, cpu: None }).unwrap();
    world.converge();
    let (shortages, pool) = (world.plan().shortages, world.state.pool("cloud").unwrap());
    let concerns = |site: &str| {
        let shortage = shortages.iter().find(|shortage| shortage.site == site.parse().ok());
        shortage.unwrap().concerns(pool)
    };
    assert!(concerns("cloud") && !concerns("home"));
}

#[test]
fn a_pool_does_not_move_to_where_it_would_lose_sight_of_its_machines() {
    let mut world = World::with_apps();
    put_pool(&mut world, |template| template.region = "us-east-1".into()).unwrap();
    put_pool(&mut world, |_| {}).unwrap();
    world
        .apply(ChangePool { name: "cloud".into(), change: PoolChange::Want { replaces: None }, why: String::new() })
        .unwrap();
    refused(
        put_pool(&mut world, |template| template.region = "us-east-1".into()),
        RejectedKind::Conflict,
        "second pool",
    );
    refused(
        put_pool(&mut world, |template| template.provider = Provider::Hetzner),
        RejectedKind::Conflict,
        "second pool",
    );
    put_pool(&mut world, |template| template.kind = "t3.large".into()).unwrap();
    let misspelt = put_pool(&mut world, |template| template.options = [("subnt".into(), "a".into())].into());
    refused(misspelt, RejectedKind::Invalid, "it has: subnet");
}

#[test]
fn a_provider_that_is_sold_out_is_asked_for_as_long_as_it_takes() {
    let mut world = crate::replica::cluster(&[]);
    put_pool(&mut world, |_| {}).unwrap();
    let mut after_ten = |change: PoolChange| {
        for _ in 0..10 {
            world.apply(ChangePool { name: "cloud".into(), change: change.clone(), why: String::new() }).unwrap();
        }
        world.state.pool("cloud").unwrap().may_create(world.now.plus(Duration::from_secs(8 * 60)))
    };
    assert!(after_ten(PoolChange::SoldOut { error: "why".into() }));
    assert!(!after_ten(PoolChange::Failed { error: "why".into() }));
}

#[test]
fn the_size_of_a_disk_is_checked() {
    let disk = |world: &mut World, size: &str| {
        put_pool(world, |template| template.options = [("disk".into(), size.into())].into())
    };
    let mut world = World::new();
    (2..=7).for_each(|to| drop(world.apply(RaiseFeatureLevel { to })));
    refused(disk(&mut world, "30G"), RejectedKind::Invalid, "a size in GiB");
    disk(&mut world, "30").unwrap();
}
