//! The standby that the cluster adds by itself must not disturb its primary.

use super::*;

fn settled_by_default() -> Cluster {
    let mut cluster = Cluster::with_default_standby(&THREE_SITES);
    run_until_settled(&mut cluster);
    cluster
}

fn switchovers(cluster: &Cluster) -> usize {
    count(cluster, |change| matches!(change, Change::HandOver { .. } | Change::Depose { .. }))
}

#[test]
fn the_server_keeps_running_and_its_standby_takes_over_with_every_commit() {
    let mut cluster = settled_by_default();
    assert_eq!((primary(&cluster).as_str(), switchovers(&cluster)), ("a", 0));
    assert_eq!(cluster.members().survives(), Survives::Site);
    cluster.lose("a");
    cluster.run(15);
    assert!(cluster.members().is_serving() && primary(&cluster) != "a");
    cluster.mend();
    run_until_settled(&mut cluster);
    assert!(primary(&cluster) != "a" && switchovers(&cluster) == 0, "its app has left that site too");
}

#[test]
fn after_a_restart_the_primary_is_where_it_was() {
    let mut cluster = settled_by_default();
    for _ in 0..2 {
        let before = cluster.members().row.primary().unwrap().servo;
        cluster.world.apply(Restart { app: name("db") }).unwrap();
        cluster.run(20);
        run_until_settled(&mut cluster);
        assert_eq!(primary(&cluster), "a");
        assert_ne!(cluster.members().row.primary().unwrap().servo, before);
    }
}

#[test]
fn the_setting_removes_only_a_standby_that_nobody_has_asked_for() {
    for has_asked in [false, true] {
        let mut cluster = settled_by_default();
        if has_asked {
            cluster.world.apply(SetReplicated::new(name("db"), Some(Layout::Two))).unwrap();
        }
        cluster.world.apply(SetSecondCopies { of: ProtectionScope::Cluster, is_on: false }).unwrap();
        cluster.world.apply(Protect { owner: name("db") }).unwrap();
        assert_eq!(cluster.world.state.replication_of(&name("db")).is_some(), has_asked);
    }
}

#[test]
fn a_server_that_was_made_single_gets_no_standby_again() {
    let mut cluster = settled_by_default();
    cluster.world.apply(SetReplicated::new(name("db"), None)).unwrap();
    assert_eq!(pontoon_core::data::protection::needed(&cluster.world.state, &name("db")), None);
}
