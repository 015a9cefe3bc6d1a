use pontoon_model::{Capacity, HostFacts, Incarnation, RuntimeKind, Timestamp};
use pontoon_proto::network::{NetworkReply, Path, Presence, PresentMachine, Way};

use super::*;
use crate::machines::problems::controllers::tests::row;

fn machine(role: MachineRole, name: &str, paths: Vec<Path>) -> PresentMachine {
    PresentMachine { role, name: name.into(), round_trip: None, presence: Presence { paths, ..Presence::default() } }
}

fn path(role: MachineRole, name: &str, way: Option<Way>) -> Path {
    Path { role, name: name.into(), way, round_trip: None }
}

fn names(letters: &str) -> Vec<String> {
    letters.chars().map(String::from).collect()
}

/// Controllers with one-letter names, each in a site of its own, and an agent `x` elsewhere. Only those in `open` can be dialled.
fn graph(all: &str, open: &str) -> Graph {
    let controller = |from: &String| {
        let way = |to: &String| match (open.contains(to), open.contains(from)) {
            (true, _) => Way::Direct,
            (false, true) => Way::Reverse,
            (false, false) => Way::Relayed(open[..1].to_owned()),
        };
        let others = names(all).into_iter().filter(|to| to != from);
        machine(
            MachineRole::Controller,
            from,
            others.map(|to| path(MachineRole::Controller, &to, Some(way(&to)))).collect(),
        )
    };
    let reply = |name: String| NetworkReply {
        machines: names(if open.contains(&name) { all } else { &name })
            .iter()
            .map(controller)
            .chain(open.contains(&name).then(|| machine(MachineRole::Agent, "x", Vec::new())))
            .collect(),
        controller: name,
        released_balancers: Vec::new(),
    };
    Graph::new(names(all).into_iter().map(reply))
}

fn sites_at_risk(all: &str, open: &str) -> Vec<String> {
    let rows: Vec<_> = names(all).iter().map(|name| row(name, name, "voter")).collect();
    sites_that_relay_the_quorum(&rows, &graph(all, open)).into_iter().map(|problem| problem.subject).collect()
}

#[test]
fn it_takes_two_reachable_controllers_to_survive_any_site() {
    assert_eq!(sites_at_risk("abc", "a"), ["a"]);
    assert_eq!(sites_at_risk("abcde", "b"), ["b"]);
    for (all, open) in [("abc", "ab"), ("abc", "abc"), ("abcde", "ab"), ("a", "a"), ("ab", "a")] {
        assert_eq!(sites_at_risk(all, open), Vec::<String>::new(), "{open} of {all}");
    }
}

#[test]
fn the_last_controller_that_can_be_dialled_is_needed() {
    for (all, open, without, cut_off) in [
        ("abc", "a", "a", "bcx"),
        ("ab", "a", "a", "x"),
        ("abc", "a", "b", ""),
        ("abc", "ab", "a", ""),
        ("abcde", "ab", "b", ""),
    ] {
        let found: String = graph(all, open).cut_off_without(without).iter().map(|(_, name)| name.as_str()).collect();
        assert_eq!(found, cut_off, "{open} of {all} without {without}");
    }
}

fn host(name: &str, site: &str, is_upgraded: bool) -> Host {
    Host {
        name: name.parse().unwrap(),
        site: site.parse().unwrap(),
        registered_at: Timestamp(0),
        version: 0,
        generation: 0,
        incarnation: Incarnation(1),
        state: HostState::Up,
        capacity: Capacity::default(),
        runtime: RuntimeKind::Docker,
        facts: HostFacts { servo_ip: is_upgraded.then(|| [10, 0, 0, 1].into()), ..HostFacts::default() },
    }
}

#[test]
fn a_host_is_reported_if_every_balancer_that_tries_fails() {
    let balancer = |name, ways: &[(&str, Option<Way>)]| {
        machine(
            MachineRole::Balancer,
            name,
            ways.iter().map(|(host, way)| path(MachineRole::Agent, host, way.clone())).collect(),
        )
    };
    let machines = vec![balancer("x", &[("half", None), ("none", None)]), balancer("y", &[("half", Some(Way::Plain))])];
    let graph = Graph::new([NetworkReply { machines, ..NetworkReply::default() }]);
    let hosts = ["half", "none", "idle"].map(|name| host(name, "s", true));
    let problems = unreachable_servos(&hosts.each_ref(), &graph);
    assert_eq!(problems.iter().map(|problem| &problem.subject).collect::<Vec<_>>(), ["none"]);
}

#[test]
fn a_controller_that_is_stuck_is_reported_although_it_is_no_member() {
    let mut stuck = machine(MachineRole::Controller, "c", Vec::new());
    stuck.presence.is_stuck_joining = true;
    let machines = vec![machine(MachineRole::Controller, "a", Vec::new()), stuck];
    let problems = all(
        &State::default(),
        &[row("a", "a", "leader")],
        &Graph::new([NetworkReply { machines, ..NetworkReply::default() }]),
    );
    assert_eq!(problems.iter().map(Problem::id).collect::<Vec<_>>(), [(Kind::ControllerNotVoting, "c".to_owned())]);
}
