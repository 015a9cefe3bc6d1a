//! The standby that the cluster adds by itself must not disturb its primary.

use pontoon_core::data::{protection, volume_replica};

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
    assert_eq!(protection::needed(&cluster.world.state, &name("db")), None);
}

/// Right after the cluster has reacted to that table.
fn with_unlogged_table() -> Cluster {
    let (mut cluster, db) = (settled_by_default(), name("db"));
    cluster.has_unlogged_table = true;
    cluster.run(2);
    assert_eq!(protection::needed(&cluster.world.state, &db), Some(protection::Change::RemoveStandby));
    cluster.world.apply(Protect { owner: db.clone() }).unwrap();
    cluster.world.converge();
    cluster
}

#[test]
fn a_database_with_an_unlogged_table_gets_a_replica_of_its_volume_without_a_switchover() {
    let (cluster, db) = (with_unlogged_table(), name("db"));
    let state = &cluster.world.state;
    assert!(state.replication_of(&db).is_none() && volume_replica::is_default(state, &db));
    assert_eq!((state.volumes_of(&db).unwrap().host.as_str(), switchovers(&cluster)), ("a", 0));
    assert_eq!(protection::needed(state, &db), None);
}

#[test]
fn the_standby_returns_for_good_if_the_host_cannot_stream_to_a_replica() {
    let (Cluster { mut world, .. }, db) = (with_unlogged_table(), name("db"));
    let step = volume_replica::next_step(&world.state, &db, world.input().now).unwrap();
    world.apply(AdvanceReplica { app: db.clone(), step }).unwrap();
    let generation = volume_replica::current(&world.state, &db).unwrap().generation;
    let streaming = Streaming::Unavailable { why: "no FUSE".into() };
    let step = ReplicaStep::Updated { generation, at: world.input().now, streaming };
    world.apply(AdvanceReplica { app: db.clone(), step }).unwrap();
    world.apply(Protect { owner: db.clone() }).unwrap();

    let mut cluster = Cluster::around(world);
    cluster.has_unlogged_table = true;
    run_until_settled(&mut cluster);
    assert!(protection::has_unreplicated_data(cluster.members().row));
    assert_eq!(protection::needed(&cluster.world.state, &db), None);
}

#[test]
fn a_standby_is_a_second_copy_only_while_it_follows() {
    let has_copy = |cluster: &Cluster| protection::has_second_copy(&cluster.world.state, &name("db"));
    assert!(!has_copy(&Cluster::with_default_standby(&THREE_SITES)));
    let mut cluster = settled_by_default();
    assert!(has_copy(&cluster));
    let standby = cluster.members().standbys().next().unwrap().1.host.clone();
    cluster.lose(standby.as_str());
    cluster.run(15);
    assert!(!has_copy(&cluster));
}

#[test]
fn the_standby_goes_to_a_disk_with_room() {
    for (full, other) in [("b", "c"), ("c", "b")] {
        let mut cluster = Cluster::with_default_standby(&THREE_SITES);
        crate::protection::note_too_full(&mut cluster.world, name("db"), &[full]);
        run_until_settled(&mut cluster);
        assert_eq!(cluster.members().standbys().next().unwrap().1.host.as_str(), other);
    }
}
