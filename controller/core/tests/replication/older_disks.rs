//! Members whose disk has gone back in time, while the only other member with the last commits is away.

use super::*;
use crate::older_disks::older_on;

/// Returns the acknowledged commits that are lost once all members are back.
fn lost_with(layout: Layout, hits_primary: bool, is_noticed: bool) -> Vec<u64> {
    let mut cluster = Cluster::with_layout(&THREE_SITES, layout);
    run_until_settled(&mut cluster);
    let (primary, mut standbys) = (primary(&cluster), standbys(&cluster));
    let standby = standbys.remove(0);
    standbys.iter().for_each(|lagging| cluster.lose(lagging));
    cluster.run(5);
    let (older, newer) = if hits_primary { (primary, standby) } else { (standby, primary) };
    cluster.mend();
    cluster.lose(&newer);
    cluster.go_back(&name(&older), 10);
    let note = older_on(&mut cluster.world, "db", &older, CopyKind::Wal { history: 1 });
    if is_noticed {
        cluster.world.apply(note).unwrap();
    }
    cluster.run(20);
    cluster.mend();
    cluster.run(20);
    assert!(cluster.members().is_settled(), "{:?}", cluster.members().row);
    cluster.lost()
}

#[test]
fn a_member_that_has_gone_back_in_time_decides_no_election() {
    for layout in [Layout::Three, Layout::Two, Layout::StrictTwo] {
        for hits_primary in [true, false] {
            assert_eq!(lost_with(layout, hits_primary, true), [0; 0], "{layout:?} {hits_primary}");
            // A pair needs no serial for that.
            let is_lossless = lost_with(layout, hits_primary, false).is_empty();
            assert_eq!(is_lossless, layout != Layout::Three, "{layout:?} {hits_primary}");
        }
    }
}

#[test]
fn a_state_that_has_gone_back_with_the_primary_waits_for_the_other_member() {
    let mut cluster = Cluster::with_layout(&THREE_SITES, Layout::Two);
    run_until_settled(&mut cluster);
    cluster.run(5);
    let (older, newer) = (primary(&cluster), standbys(&cluster).remove(0));
    cluster.lose(&newer);
    cluster.go_back(&name(&older), 10);
    cluster.world.apply(NoteNewerPlace { place: Place::Storage(crate::backups::URL.into()) }).unwrap();
    cluster.run(20);
    cluster.mend();
    cluster.run(20);
    assert!(cluster.members().is_settled(), "{:?}", cluster.members().row);
    assert_eq!(cluster.lost(), [0; 0]);
}

#[test]
fn an_older_primary_that_another_controller_may_have_used_wins_no_election() {
    let mut cluster = Cluster::with_layout(&THREE_SITES, Layout::Two);
    run_until_settled(&mut cluster);
    let (app, older, newer) = (name("db"), primary(&cluster), standbys(&cluster).remove(0));
    let world = &mut cluster.world;
    let note = older_on(world, "db", &older, CopyKind::Wal { history: 1 });
    world.state = world.state.clone().into_next_epoch(None, world.input().now);
    world.apply(NoteOlderFolders { may_have_changed: true, ..note }).unwrap();

    assert!(world.state.older_volumes(&app).is_some());
    let kept = world.state.copies_of(&app).unwrap().leftovers.last().unwrap();
    assert_eq!((&kept.location.place, kept.delete_at), (&Place::Host(name(&newer)), None));
    let more_members = SetReplicated { app, replicated: true, layout: Layout::Three };
    refused(world.apply(more_members), RejectedKind::Conflict, "gone back in time");
}

fn pair(engine: Engine) -> (Cluster, String, String) {
    let mut cluster = Cluster::of(engine, &THREE_SITES, Layout::Two);
    run_until_settled(&mut cluster);
    let (primary, standby) = (primary(&cluster), standbys(&cluster).remove(0));
    (cluster, primary, standby)
}

#[test]
fn a_member_that_returns_alone_waits_for_its_partner_or_for_a_person() {
    for engine in [Engine::Postgres, Engine::Valkey] {
        for (is_primary, is_forced) in [(true, false), (false, false), (true, true), (false, true)] {
            let case = format!("{engine:?}, primary: {is_primary}, forced: {is_forced}");
            let (mut cluster, primary, standby) = pair(engine);
            let (older, newer) = if is_primary { (primary, standby) } else { (standby, primary) };
            cluster.lose(&newer);
            cluster.crash(&name(&newer));
            cluster.go_back(&name(&older), 10);
            cluster.run(20);
            cluster.world.tick(Duration::from_secs(3600));
            cluster.run(5);
            let members = cluster.members();
            let awaited = Vec::from_iter(members.waits_for().into_iter().map(|member| member.host.as_str()));
            assert_eq!((members.is_serving(), awaited), (false, vec![&*newer]), "{case}");
            let member = members.survivor().unwrap();
            if is_forced {
                cluster.world.apply(ForcePrimary { app: name("db"), member }).unwrap();
                assert_eq!(cluster.world.state.volumes_of(&name("db")).unwrap().host.as_str(), older, "{case}");
            } else {
                cluster.mend();
                run_until_settled(&mut cluster);
            }
        }
    }
}

#[test]
fn a_member_does_not_wait_for_a_partner_that_is_known_to_have_less() {
    for engine in [Engine::Postgres, Engine::Valkey] {
        let (mut cluster, primary, standby) = pair(engine);
        cluster.lose(&standby);
        cluster.run(10);
        cluster.crash(&name(&primary));
        cluster.run(5);
        assert!(cluster.members().is_serving(), "{engine:?}: the standby was away before");

        let (mut cluster, primary, standby) = pair(engine);
        cluster.wipe(&name(&primary));
        cluster.crash(&name(&standby));
        run_until_settled(&mut cluster);
    }
}

#[test]
fn a_primary_that_has_started_again_by_itself_does_not_commit_alone() {
    let (mut cluster, primary, standby) = pair(Engine::Postgres);
    let host = name(&primary);
    cluster.lose(&standby);
    cluster.go_back(&host, 10);
    cluster.step(&host);
    cluster.resume(&host);
    cluster.step(&host);
    cluster.report(&host);
    cluster.run(20);
    assert_eq!((cluster.members().is_serving(), cluster.members().waits_for().len()), (false, 1));
    cluster.mend();
    run_until_settled(&mut cluster);
}

#[test]
fn a_report_from_before_a_reboot_does_not_let_the_primary_commit_alone() {
    let (mut cluster, primary, standby) = pair(Engine::Postgres);
    cluster.lose(&standby);
    let Host { name, site, capacity, runtime, .. } = Host::clone(cluster.world.state.host(&name(&primary)).unwrap());
    cluster.world.apply(RegisterHost { name, site, incarnation: Incarnation(2), capacity, runtime }).unwrap();
    for _ in 0..10 {
        cluster.world.tick(Duration::from_secs(1));
        cluster.plan();
    }
    assert_eq!(cluster.members().row.term.protection, Protection::Full);
    // Only the agent has restarted.
    cluster.run(2);
    assert!(cluster.members().is_serving() && cluster.members().row.term.protection.has_single_copy());
}
