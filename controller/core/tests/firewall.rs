//! Source addresses of balancers, and hosts with open servo ports.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::common::{World, refused};
use pontoon_core::command::*;
use pontoon_core::{Op, RejectedKind};
use pontoon_model::*;

fn addresses(all: &[&str]) -> BTreeSet<IpAddr> {
    all.iter().map(|address| address.parse().unwrap()).collect()
}

fn report(balancer: &str, all: &[&str], complete: bool) -> SetSources {
    SetSources { balancer: balancer.parse().unwrap(), addresses: addresses(all), complete }
}

#[test]
fn the_list_of_sources_exists_only_while_all_balancers_have_reported_theirs() {
    let mut world = World::with_apps();
    assert_eq!(world.state.balancer_sources(), None, "without a balancer nobody would be let in");
    refused(world.apply(report("lb", &["10.0.0.1"], true)), RejectedKind::Conflict, "lb is not registered");
    world.balancer("lb", "east");
    world.apply(report("lb", &["10.0.0.1"], true)).unwrap();
    assert_eq!(world.state.balancer_sources(), Some(addresses(&["10.0.0.1"])));
    world.balancer("new", "west");
    assert_eq!(world.state.balancer_sources(), None, "the new one would be cut off");
    world.apply(report("new", &["10.0.0.2"], true)).unwrap();
    assert_eq!(world.state.balancer_sources(), Some(addresses(&["10.0.0.1", "10.0.0.2"])));
    let forget = |world: &World| Op::ForgetBalancer {
        name: "new".parse().unwrap(),
        version: world.state.balancer(&"new".parse().unwrap()).unwrap().version,
    };
    let ops = vec![forget(&world)];
    world.apply(ApplyPlan { ops }).unwrap();
    assert_eq!(world.state.balancer_sources(), Some(addresses(&["10.0.0.1"])));
}

#[test]
fn known_addresses_are_kept_until_a_balancer_reports_a_complete_list() {
    let mut world = World::with_apps();
    world.balancer("lb", "east");
    world.apply(report("lb", &["10.0.0.1", "203.0.113.7"], true)).unwrap();
    world.apply(report("lb", &["10.0.0.2"], false)).unwrap();
    assert_eq!(world.state.balancer_sources(), Some(addresses(&["10.0.0.1", "10.0.0.2", "203.0.113.7"])));
    world.apply(report("lb", &["10.0.0.2"], true)).unwrap();
    assert_eq!(world.state.balancer_sources(), Some(addresses(&["10.0.0.2"])));
    let many = (0..=SourcesRow::MOST as u32).map(|n| IpAddr::from(n.to_be_bytes())).collect();
    let too_many = SetSources { addresses: many, ..report("lb", &[], true) };
    refused(world.apply(too_many), RejectedKind::Invalid, "1001 addresses are too many");
}

#[test]
fn the_reason_for_open_ports_is_stored_while_they_are_open() {
    let mut world = World::with_apps();
    let host: HostName = "a".parse().unwrap();
    let open = |why: Option<&str>| SetOpenPorts { host: host.clone(), why: why.map(str::to_owned) };
    refused(world.apply(open(Some("why"))), RejectedKind::Conflict, "host a is not registered");
    world.host("a", "east", MemoryBytes::mib(1024));
    world.apply(open(Some("why"))).unwrap();
    assert_eq!(world.state.firewall().open_ports_of(&host).unwrap().why, "why");
    world.apply(open(None)).unwrap();
    assert!(world.state.firewall().open_ports_of(&host).is_none());
}
