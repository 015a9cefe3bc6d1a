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
