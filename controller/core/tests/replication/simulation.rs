//! Random faults between any two steps. No acknowledged commit is ever lost, and the service recovers once the faults end.

use std::time::Duration;

use pontoon_core::command::{DrainHost, Restart, SetReplicated};
use pontoon_core::planner::op::ReplicationChange;
use pontoon_model::{Engine, Layout};
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::machines::{Cluster, Sabotage, name};

const STEPS: u32 = 1500;

/// `PONTOON_SIM_SEEDS` says how many; `PONTOON_SIM_SEED` replays one.
#[expect(clippy::disallowed_methods, reason = "it only chooses the seeds")]
fn seeds() -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    number("PONTOON_SIM_SEED").map_or(0..number("PONTOON_SIM_SEEDS").unwrap_or(40), |seed| seed..seed + 1)
}

/// Returns the cluster after the faults, or the commits that were lost.
fn simulate(seed: u64, engine: Engine, layout: Layout, sabotage: Option<Sabotage>) -> Result<Cluster, Vec<u64>> {
    let hosts = &["a/east", "b/west", "c/north", "d/east", "e/west"][..layout.members() + seed as usize % 3];
    let mut cluster = Cluster::of(engine, hosts, layout);
    cluster.sabotage = sabotage;
    run_faults(seed, engine, cluster)
}

fn run_faults(seed: u64, engine: Engine, mut cluster: Cluster) -> Result<Cluster, Vec<u64>> {
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed.to_le_bytes(); 4].concat());
    let mut below = |limit: usize| random.next_u32() as usize % limit;
    let (has_two, is_default) = (cluster.members().row.layout != Layout::Three, cluster.members().row.is_default);
    cluster.run(below(2) as u32 * 10);
    for _ in 0..STEPS {
        let host = cluster.hosts[below(cluster.hosts.len())].clone();
        match below(400) {
            0..2 => cluster.crash(&host),
            2 => cluster.lose(host.as_str()),
            3..5 => cluster.world.silent.push(host),
            5 => drop(cluster.cut_off.insert(host)),
            6..9 => cluster.mend(),
            9 if has_two => wipe_by_itself(&mut cluster, &host),
            9 if cluster.members().is_settled() && cluster.is_identical() => cluster.wipe(&host),
            10 => drop(cluster.world.apply_unchecked(DrainHost { host, drain: below(2) == 0 })),
            11 => drop(cluster.world.apply_unchecked(Restart { app: name("db") })),
            12 => cluster.world.tick(Duration::from_secs(31 * 60)),
            13..15 => cluster.run(2),
            360..370 => cluster.resume(&host),
            370..378 if has_two => cluster.repeat_suspension(&host),
            378 if has_two && !is_default && engine == Engine::Postgres => {
                let layout = [Layout::Two, Layout::Two, Layout::StrictTwo, Layout::Three][below(4)];
                drop(cluster.world.apply_unchecked(SetReplicated::new(name("db"), Some(layout))));
            }
            15..35 => cluster.world.tick(Duration::from_millis(below(4000) as u64)),
            35..80 => cluster.plan(),
            80..140 => cluster.assign(&host),
            140..240 => cluster.step(&host),
            240..300 => cluster.report(&host),
            300..360 => cluster.replicate(&host, 1 + below(8)),
            _ => cluster.write(),
        }
        check(&cluster)?;
    }
    cluster.mend();
    for host in cluster.hosts.clone() {
        cluster.world.apply_unchecked(DrainHost { host, drain: false }).unwrap();
    }
    cluster.run(40);
    check(&cluster).map(|()| cluster)
}

/// Two members survive the loss of one's data only if the other does not fail at the same time.
fn wipe_by_itself(cluster: &mut Cluster, host: &pontoon_model::HostName) {
    cluster.mend();
    cluster.run(5);
    if cluster.members().is_settled() {
        cluster.wipe(host);
        cluster.run(5);
    }
}

fn check(cluster: &Cluster) -> Result<(), Vec<u64>> {
    Some(cluster.lost()).filter(|lost| !lost.is_empty()).map_or(Ok(()), Err)
}

#[test]
fn a_default_standby_loses_no_commit_beside_a_primary_that_was_never_restarted() {
    for seed in seeds() {
        let cluster = run_faults(seed, Engine::Postgres, Cluster::with_default_standby(&super::THREE_SITES));
        let cluster = cluster.unwrap_or_else(|lost| panic!("seed {seed} loses the commits {lost:?}"));
        let members = cluster.members();
        assert!(members.is_settled() && cluster.is_identical(), "seed {seed} does not recover: {:?}", members.row);
    }
}

/// Returns the planner's changes of all seeds.
fn survive_all_seeds(engine: Engine, layout: Layout) -> Vec<ReplicationChange> {
    let survive = |seed| {
        let cluster = simulate(seed, engine, layout, None)
            .unwrap_or_else(|lost| panic!("seed {seed} loses the commits {lost:?}"));
        let members = cluster.members();
        assert!(members.is_settled() && cluster.is_identical(), "seed {seed} does not recover: {:?}", members.row);
        cluster.changes
    };
    seeds().flat_map(survive).collect()
}

#[test]
fn two_members_lose_no_commit_either_also_while_their_number_changes() {
    let changes = survive_all_seeds(Engine::Postgres, Layout::Two);
    let elections = changes.iter().filter(|change| matches!(change, ReplicationChange::Elect { .. })).count();
    let suspensions = changes.iter().filter(|change| **change == ReplicationChange::Suspend).count();
    println!("{elections} elections, {suspensions} times a primary alone");
    assert!(seeds().count() == 1 || elections.min(suspensions) > 2 * seeds().count(), "the faults are too mild");
}

#[test]
fn valkey_loses_no_write_that_a_replica_has_confirmed() {
    let changes = survive_all_seeds(Engine::Valkey, Layout::Two);
    let elections = changes.iter().filter(|change| matches!(change, ReplicationChange::Elect { .. })).count();
    assert!(seeds().count() == 1 || elections > 2 * seeds().count(), "the faults are too mild");
}

#[test]
fn no_acknowledged_commit_is_lost_and_the_service_recovers() {
    let changes = survive_all_seeds(Engine::Postgres, Layout::Three);
    let elections = changes.iter().filter(|change| matches!(change, ReplicationChange::Elect { .. })).count();
    let removals = changes.iter().filter(|change| matches!(change, ReplicationChange::Retire { .. })).count();
    println!("{elections} elections, {removals} voters replaced");
    assert!(seeds().count() == 1 || (elections > 2 * seeds().count() && removals > 0), "the faults are too mild");
}

#[test]
fn the_simulation_notices_each_broken_rule() {
    let of_three = [Sabotage::Asynchronous, Sabotage::WrongStandby, Sabotage::NoFence].map(|one| (Layout::Three, one));
    let of_two = [Sabotage::WrongStandby, Sabotage::ForgetsResuming].map(|one| (Layout::Two, one));
    for (layout, sabotage) in of_three.into_iter().chain(of_two) {
        let is_noticed = (0..200).any(|seed| simulate(seed, Engine::Postgres, layout, Some(sabotage)).is_err());
        assert!(is_noticed, "{sabotage:?} loses nothing with {layout:?}");
    }
}
