//! When a leader is replaced, in simulated time.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::controller::{crash, start};
use super::nemesis::leader;
use super::network::Delays;
use super::plan::{Plan, Planted};
use super::world::World;
use crate::config::Timing;

const ONE_WAY: Duration = Duration::from_millis(40);
const SEEDS: u64 = 8;

/// Calls `check` with clusters of three and five distant controllers, and the node and term of their leader.
async fn with_each_cluster(check: impl AsyncFn(&Arc<World>, usize, u64)) {
    for seed in 0..SEEDS {
        let delays = Delays { least: ONE_WAY, jitter: Duration::from_millis(2), lost: 0, again: Duration::ZERO };
        let nodes = if seed % 2 == 0 { 3 } else { 5 };
        let plan =
            Plan { nodes, delays, timing: Timing::wan(), auto_timing: false, ..Plan::new(seed, Planted::Nothing) };
        let folder = tempfile::tempdir().unwrap();
        let world = World::new(plan, folder.path(), false);
        (0..nodes).for_each(|node| start(&world, node));
        sleep(Duration::from_secs(10) + world.millis(0, 250)).await;
        let (life, consensus) = leader(&world).expect("a leader");
        check(&world, life.node, consensus.position().term).await;
        assert_eq!(world.violation(), None, "seed {seed}");
        (0..nodes).for_each(|node| crash(&world, node, "the test has ended", true));
        world.clear();
    }
}

fn term_of_leader(world: &World) -> Option<u64> {
    leader(world).map(|(_, consensus)| consensus.position().term)
}

#[tokio::test(start_paused = true)]
async fn a_crashed_leader_is_replaced_after_its_lease_in_one_election() {
    with_each_cluster(async |world, node, term| {
        crash(world, node, "killed", true);
        // The last heartbeat's way, a pre-vote and a vote, and a heartbeat interval for the margin and the disks.
        sleep(Timing::wan().election_max + ONE_WAY * 5 + Timing::wan().heartbeat).await;
        assert_eq!(term_of_leader(world), Some(term + 1), "seed {}", world.plan.seed);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_stalls_for_longer_than_its_lease_stays() {
    with_each_cluster(async |world, node, term| {
        let (life, timing) = (world.slots[node].life().expect("it runs"), Timing::wan());
        life.pause();
        sleep(timing.election_max + timing.election_min - timing.heartbeat - ONE_WAY).await;
        life.resume();
        sleep(Duration::from_secs(5)).await;
        assert_eq!(term_of_leader(world), Some(term), "seed {}", world.plan.seed);
    })
    .await;
}
