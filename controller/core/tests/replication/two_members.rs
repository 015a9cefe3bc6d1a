//! A primary and one standby.

use pontoon_core::what_if::outage::Effect::{CommitsAlone, ElectsPrimary, LosesMembers};

use super::*;

const TWO_SITES: [&str; 2] = ["a/east", "b/west"];

fn two(hosts: &[&str], layout: Layout) -> Cluster {
    let mut cluster = Cluster::with_layout(hosts, layout);
    run_until_settled(&mut cluster);
    cluster
}

/// Whether a commit is acknowledged in the next second.
fn commits(cluster: &mut Cluster) -> bool {
    let before = cluster.acknowledged.len();
    cluster.run(1);
    cluster.acknowledged.len() > before
}

fn set_layout(cluster: &mut Cluster, layout: Layout) {
    cluster.world.apply(SetReplicated::new(name("db"), Some(layout))).unwrap();
}

#[test]
fn writes_go_on_after_the_loss_of_either_site() {
    let mut cluster = two(&TWO_SITES, Layout::Two);
    for loses_primary in [false, true] {
        assert_eq!(cluster.members().survives(), Survives::Site);
        let lost = if loses_primary { primary(&cluster) } else { standbys(&cluster).remove(0) };
        let effects = |has_quorum| crate::outages::effects(&cluster.world, &[&lost], has_quorum);
        assert_eq!(effects(true), [if loses_primary { ElectsPrimary } else { CommitsAlone }]);
        assert_eq!(effects(false), [LosesMembers { left: 1 }]);
        cluster.lose(&lost);
        cluster.run(6);
        assert!(commits(&mut cluster), "{loses_primary}: {:?}", cluster.members().row);
        assert!(primary(&cluster) != lost && !cluster.members().can_fail_over());
        cluster.mend();
        run_until_settled(&mut cluster);
    }
}

#[test]
fn the_standby_is_not_placed_in_a_home_while_a_server_has_room() {
    for (home, server) in [("b", "c"), ("c", "b")] {
        let mut cluster = Cluster::with_layout(&THREE_SITES, Layout::Two);
        let listen = "192.168.1.5:80".parse().unwrap();
        cluster.world.apply(RegisterBalancer { name: name(home), site: name("attic"), listen }).unwrap();
        cluster.world.apply(RegisterPeer { name: name(home), reach: Some(Reach::DialsOut) }).unwrap();
        run_until_settled(&mut cluster);
        assert_eq!(Vec::from_iter(cluster.members().all().map(|(_, member)| member.host.as_str())), ["a", server]);
    }
}

#[test]
fn a_standby_leaves_a_home_once_a_server_in_another_site_has_room() {
    let mut cluster = two(&["a/attic", "b/east"], Layout::Two);
    assert_eq!(standbys(&cluster), ["a"]);
    let listen = "192.168.1.5:80".parse().unwrap();
    cluster.world.apply(RegisterBalancer { name: name("a"), site: name("attic"), listen }).unwrap();
    cluster.world.apply(RegisterPeer { name: name("a"), reach: Some(Reach::DialsOut) }).unwrap();
    for (host, site, standby) in [("c", "east", "a"), ("d", "attic", "a"), ("e", "west", "e")] {
        add_host(&mut cluster.world, &format!("{host}/{site}"));
        cluster.hosts.push(name(host));
        run_until_settled(&mut cluster);
        assert_eq!(standbys(&cluster), [standby], "with a new host in {site}");
    }
}

#[test]
fn a_standby_that_has_missed_commits_is_only_promoted_by_force() {
    let mut cluster = two(&TWO_SITES, Layout::Two);
    let (first, (standby, _)) = (primary(&cluster), cluster.members().standbys().next().unwrap());
    cluster.lose(&standbys(&cluster)[0]);
    cluster.run(10);
    cluster.mend();
    cluster.lose(&first);
    cluster.run(60);
    assert!(!cluster.members().is_serving() && primary(&cluster) == first);
    assert_eq!(cluster.members().survivor(), Ok(standby));
    cluster.mend();
    run_until_settled(&mut cluster);
}

#[test]
fn a_strict_service_waits_for_its_standby_until_it_is_told_otherwise() {
    let mut cluster = two(&TWO_SITES, Layout::StrictTwo);
    assert_eq!(cluster.members().survives(), Survives::Nothing);
    cluster.lose(&standbys(&cluster)[0]);
    cluster.run(30);
    assert!(!commits(&mut cluster));
    set_layout(&mut cluster, Layout::Two);
    assert!(commits(&mut cluster));
    set_layout(&mut cluster, Layout::StrictTwo);
    cluster.run(1);
    assert!(!commits(&mut cluster));
}

#[test]
fn the_number_of_members_changes_without_a_pause() {
    let mut cluster = two(&THREE_SITES, Layout::Two);
    for layout in [Layout::Three, Layout::Two] {
        let (epoch, before) = (cluster.members().row.term.epoch, cluster.acknowledged.len());
        set_layout(&mut cluster, layout);
        run_until_settled(&mut cluster);
        assert_eq!((cluster.member_hosts().len(), cluster.members().row.term.epoch), (layout.members(), epoch));
        assert_eq!(cluster.acknowledged.len(), before + 80);
    }
    let mut cluster = two(&TWO_SITES, Layout::Two);
    let three = SetReplicated::new(name("db"), Some(Layout::Three));
    refused(cluster.world.apply(three), RejectedKind::Conflict, "only 2 can run db");
}

#[test]
fn a_restart_and_a_drain_are_one_switchover_each() {
    let mut cluster = two(&TWO_SITES, Layout::Two);
    cluster.world.apply(Restart { app: name("db") }).unwrap();
    run_until_settled(&mut cluster);
    assert_eq!(count(&cluster, |change| matches!(change, Change::Depose { .. })), 1);
    assert!(matches!(last_phase(&cluster), Phase::Done { .. }));

    let host: HostName = name(&primary(&cluster));
    cluster.world.apply(DrainHost { host: host.clone(), drain: true }).unwrap();
    cluster.run(20);
    assert!(commits(&mut cluster) && cluster.world.state.servos_on(&host).next().is_none());
    cluster.world.apply(DrainHost { host, drain: false }).unwrap();
    run_until_settled(&mut cluster);
}

#[test]
fn a_restored_cluster_needs_both_members() {
    let mut cluster = two(&TWO_SITES, Layout::Two);
    let (backup, first) = (cluster.world.state.clone(), primary(&cluster));
    cluster.lose(&first);
    cluster.run(10);
    let second = primary(&cluster);
    cluster.mend();
    cluster.lose(&second);
    cluster.changes.clear();
    cluster.world.restart_from(backup.into_next_epoch(None, cluster.world.now));
    cluster.run(30);
    assert_eq!(cluster.members().row.term.protection, Protection::Unknown);
    assert_eq!(count(&cluster, |change| *change == Change::Suspend), 0);
    cluster.mend();
    run_until_settled(&mut cluster);
}

#[test]
fn nothing_can_be_forced_on_a_single_server_that_is_getting_its_standby() {
    let mut cluster = Cluster::with_layout(&TWO_SITES, Layout::Two);
    cluster.plan();
    let members = cluster.members();
    assert!(members.is_adopting() && members.survivor().is_err(), "{:?}", members.row);
}

#[test]
fn a_single_server_that_is_getting_its_standby_is_left_to_start_again() {
    let mut cluster = Cluster::with_layout(&TWO_SITES, Layout::Two);
    (0..3).for_each(|_| cluster.plan());
    let (row, primary) = (cluster.members().row, cluster.members().row.primary().unwrap());
    assert_eq!((row.members.len(), row.term.stage), (2, Stage::Single));
    let (host, servo, epoch) = (primary.host.clone(), primary.servo.unwrap(), row.term.epoch);
    let state = MemberState::Down { why: "its container is being created".into() };
    let report = MemberReport {
        epoch,
        state,
        unreachable: Default::default(),
        notes: Default::default(),
        disk: Default::default(),
    };
    let reports = [(servo, report)].into();
    cluster.world.apply_unchecked(ReportMembers { host, incarnation: Incarnation(1), reports }).unwrap();
    let still_runs = |cluster: &mut Cluster| {
        (0..3).for_each(|_| cluster.plan());
        cluster.world.state.servo(servo).unwrap().desired.is_run()
    };
    assert!(still_runs(&mut cluster));
    cluster.world.apply(Restart { app: name("db") }).unwrap();
    assert!(!still_runs(&mut cluster));
}
