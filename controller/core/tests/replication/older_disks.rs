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
            assert_ne!(lost_with(layout, hits_primary, false), [0; 0], "{layout:?} {hits_primary}");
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
