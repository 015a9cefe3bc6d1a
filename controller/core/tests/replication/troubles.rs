//! An operation waits for trouble to pass, however long its step has run before.

use pontoon_core::operations::{Next, Troubles, next};
use pontoon_model::operations::{Author, Kind, Plan, Step};

use super::*;
use crate::common::World;
use crate::operations::{operation, store};

/// An operation whose member on `a` has been copying for three minutes.
fn copying() -> (World, OperationId) {
    let cluster = settled(&THREE_SITES);
    let member = cluster.members().standbys().find(|(_, member)| member.host.as_str() == "a").unwrap().1.clone();
    let mut world = cluster.world;
    let report = MemberReport { state: MemberState::Copying, ..member.report.unwrap() };
    let incarnation = world.state.host(&member.host).unwrap().incarnation;
    let reports = [(member.servo.unwrap(), report)].into();
    world.apply(ReportMembers { host: member.host, incarnation, reports }).unwrap();
    let plan = Plan {
        kind: Kind::CreateService,
        app: Some(name("db")),
        project: ProjectName::of_other_apps(),
        author: Author::Cluster,
        steps: vec![Step::Replicate { service: name("db") }],
        created: Vec::new(),
    };
    let id = store(&mut world, plan, Some(Vec::new()));
    world.tick(Duration::from_secs(180));
    assert!(matches!(next(&world.state, &operation(&world, id), &world.input()), Next::Wait(_)));
    (world, id)
}

/// These hosts become suspect, and the others are up.
fn silence(world: &mut World, hosts: &[&str]) {
    world.silent = hosts.iter().map(|host| name(host)).collect();
    world.tick(Duration::from_secs(4));
    world.settle();
}

#[test]
fn trouble_late_in_a_step_gets_the_whole_grace_period() {
    let (mut world, id) = copying();
    silence(&mut world, &["a"]);
    let due = next(&world.state, &operation(&world, id), &world.input());
    assert!(matches!(due, Next::Trouble(_)), "{due:?}");
    let mut troubles = Troubles::default();
    assert!(!gives_up_within(&mut world, &mut troubles, 140));
    assert!(gives_up_within(&mut world, &mut troubles, 20));
}

#[test]
fn trouble_is_forgotten_only_after_it_has_stayed_away() {
    for (calm_secs, gives_up) in [(10, true), (60, false)] {
        let ((mut world, _), mut troubles) = (copying(), Troubles::default());
        silence(&mut world, &["a"]);
        assert!(!gives_up_within(&mut world, &mut troubles, 100));
        silence(&mut world, &[]);
        assert!(!gives_up_within(&mut world, &mut troubles, calm_secs));
        silence(&mut world, &["a"]);
        assert_eq!(gives_up_within(&mut world, &mut troubles, 100), gives_up, "after {calm_secs} s without trouble");
    }
}

fn gives_up_within(world: &mut World, troubles: &mut Troubles, seconds: u32) -> bool {
    (0..seconds).any(|_| {
        world.tick(Duration::from_secs(1));
        !troubles.overdue(&world.state, &world.input()).is_empty()
    })
}
