//! Valkey answers before its standby has a write, confirms from memory, and forgets its offset when it restarts.

use super::*;

fn pair() -> (Cluster, HostName, HostName) {
    let mut cluster = Cluster::of(Engine::Valkey, &THREE_SITES, Layout::Two);
    run_until_settled(&mut cluster);
    let (primary, standby) = (name(&primary(&cluster)), name(&standbys(&cluster)[0]));
    (cluster, primary, standby)
}

/// The standby's host is drained, and the last write is on the primary and on the member that joins. Returns the hosts
/// in this order.
fn with_write_of_joining_member() -> (Cluster, [HostName; 3]) {
    let (mut cluster, primary, standby) = pair();
    cluster.world.apply(DrainHost { host: standby.clone(), drain: true }).unwrap();
    cluster.run_until(|change| matches!(change, Change::Place { .. }));
    cluster.plan();
    let joining = cluster.members().all().last().unwrap().1.host.clone();
    [&primary, &joining, &joining].into_iter().for_each(|host| cluster.work(host));
    let before = cluster.acknowledged.len();
    cluster.write();
    cluster.replicate(&joining, 1);
    assert_eq!(cluster.acknowledged.len(), before + 1);
    (cluster, [standby, primary, joining])
}

#[test]
fn a_blackout_during_a_drain_loses_no_write_although_the_standby_starts_first() {
    let (mut cluster, hosts) = with_write_of_joining_member();
    hosts.iter().for_each(|host| cluster.crash(host));
    let [standby, primary, _] = &hosts;
    // The agents are back, and the primary's says that its server is not.
    cluster.step(primary);
    cluster.report(primary);
    for _ in 0..10 {
        cluster.world.tick(Duration::from_secs(1));
        cluster.plan();
        cluster.work(standby);
    }
    run_until_settled(&mut cluster);
}

#[test]
fn a_write_that_only_a_joining_member_has_confirmed_survives_the_primary() {
    let (mut cluster, [_, primary, joining]) = with_write_of_joining_member();
    // It is not admitted meanwhile.
    cluster.world.silent.push(joining);
    cluster.crash(&primary);
    cluster.step(&primary);
    cluster.report(&primary);
    cluster.plan();
    cluster.mend();
    cluster.lose(primary.as_str());
    cluster.run(20);
    assert!(cluster.members().is_serving(), "{:?}", cluster.members().row);
    assert_eq!(cluster.lost(), [0; 0]);
}

/// Cuts the members' link as the switchover begins, and delays the primary's report.
fn cut_at_switchover(cluster: &mut Cluster) {
    cluster.clients_wait = false;
    cluster.run_until(|change| matches!(change, Change::HandOver { .. }));
    let (old, standby) = (primary(cluster), name(&standbys(cluster)[0]));
    cluster.cut_off.insert(name(&old));
    cluster.write();
    (0..2).for_each(|_| cluster.work(&name(&old)));
    cluster.plan();
    for _ in 0..20 {
        cluster.world.tick(Duration::from_secs(1));
        cluster.work(&standby);
        cluster.plan();
    }
    assert!(cluster.members().survivor().is_err(), "nobody is told to force anything");
    cluster.run(10);
    assert!(cluster.members().is_serving(), "{:?}", cluster.members().row);
    assert_eq!((primary(cluster), cluster.lost()), (old, vec![]));
}

#[test]
fn a_switchover_that_would_drop_a_write_is_given_up_and_tried_again() {
    for cause in ["first", "restart", "drain"] {
        let mut cluster = Cluster::of(Engine::Valkey, &THREE_SITES[..2], Layout::Two);
        if cause != "first" {
            run_until_settled(&mut cluster);
            let drain = DrainHost { host: name(&primary(&cluster)), drain: true };
            let command = if cause == "drain" { Command::from(drain) } else { Restart { app: name("db") }.into() };
            cluster.world.apply(command).unwrap();
        }
        cut_at_switchover(&mut cluster);
        let old = primary(&cluster);
        cluster.mend();
        cluster.run(20);
        assert!(cluster.members().is_serving() && primary(&cluster) != old, "{cause}");
        assert_eq!(cluster.lost(), [0; 0], "{cause}");
        assert!(matches!(last_phase(&cluster), Phase::Done { .. }), "{cause}");
    }
}

#[test]
fn a_restart_fails_if_its_switchover_cannot_be_made() {
    let (mut cluster, ..) = pair();
    cluster.world.apply(Restart { app: name("db") }).unwrap();
    cut_at_switchover(&mut cluster);
    cluster.run(60);
    assert!(matches!(last_phase(&cluster), Phase::Failed { reason, .. } if reason.contains("does not replicate")));
    assert_eq!((cluster.members().is_serving(), cluster.lost()), (true, vec![]));
}

#[test]
fn a_standby_that_has_kept_running_takes_over_at_once() {
    let (mut cluster, old, standby) = pair();
    cluster.lose(old.as_str());
    cluster.run(7);
    assert!(cluster.members().is_serving() && primary(&cluster) == standby.as_str());
}

#[test]
fn a_standby_that_exits_before_its_first_report_gets_its_former_servo_back() {
    let (mut cluster, primary, standby) = pair();
    cluster.world.apply(Restart { app: name("db") }).unwrap();
    cluster.run_until(|change| matches!(change, Change::Place { .. }));
    let servo = cluster.members().standbys().next().unwrap().1.servo.unwrap();
    let status = ServoStatus::exited(Exit { code: 137, reason: "ran out of memory".into(), last_lines: Vec::new() });
    let report = ServoReport {
        servo,
        status,
        address: None,
        restarts: 3,
        limits_enforced: true,
        waits_for: None,
        other_ports: 0,
    };
    cluster.world.apply(ReportServos { host: standby, incarnation: Incarnation(1), reports: vec![report] }).unwrap();
    for _ in 0..70 {
        cluster.world.tick(Duration::from_secs(1));
        cluster.plan();
        cluster.work(&primary);
    }
    assert!(matches!(last_phase(&cluster), Phase::Failed { .. }));
    assert!(cluster.world.state.servo(servo).is_none_or(|servo| !servo.desired.is_run()));
    run_until_settled(&mut cluster);
}
