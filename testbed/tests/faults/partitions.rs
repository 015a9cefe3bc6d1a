//! Cut links between controllers: in both directions, in one direction, and so that some controllers reach each other
//! only through others.

use anyhow::{Result, ensure};
use pontoon_api::call;
use pontoon_testbed::controllers::{Controllers, Kind};
use pontoon_testbed::until;

use super::workload::{PATIENCE, Workload};
use super::{rounds, some};

fn proxied(count: usize) -> Result<Controllers> {
    Controllers::start(&Kind { proxied: true, ..Kind::of(count) })
}

#[test]
fn a_leader_cut_off_from_both_others_is_replaced_and_follows_when_it_is_back() -> Result<()> {
    let mut controllers = proxied(3)?;
    let workload = Workload::start(&controllers)?;
    for _ in 0..rounds(2, 10) {
        workload.until_more(some())?;
        let leader = controllers.until_whole()?;
        controllers.isolate(&[leader])?;
        controllers.until_led(&controllers.others(leader))?;
        until("the isolated controller to report no leader", PATIENCE, || {
            let status = controllers.get(leader, call::show_status())?;
            ensure!(status["leader"].is_null(), "{status}");
            Ok(())
        })?;
        workload.until_more(some())?;
        controllers.heal();
        controllers.until_whole()?;
    }
    workload.finish(&mut controllers).map(drop)
}

#[test]
fn a_follower_cut_off_comes_back_without_an_election() -> Result<()> {
    let mut controllers = proxied(3)?;
    let workload = Workload::start(&controllers)?;
    let leader = controllers.until_whole()?;
    for follower in controllers.others(leader) {
        controllers.isolate(&[follower])?;
        until("the isolated follower to miss the leader", PATIENCE, || {
            let status = controllers.get(follower, call::show_status())?;
            ensure!(status["leader"].is_null(), "{status}");
            Ok(())
        })?;
        workload.until_more(some())?;
        controllers.heal();
        controllers.until_whole()?;
    }
    workload.finish(&mut controllers).map(drop)
}

#[test]
fn a_leader_behind_a_one_way_partition_is_replaced() -> Result<()> {
    let mut controllers = proxied(3)?;
    let workload = Workload::start(&controllers)?;
    for round in 0..rounds(2, 10) {
        workload.until_more(some())?;
        let leader = controllers.until_whole()?;
        let others = controllers.others(leader);
        for &other in &others {
            if round % 2 == 0 { controllers.cut(leader, other)? } else { controllers.cut(other, leader)? }
        }
        // A leader that receives nothing still sends heartbeats, so the others hold no election until it steps down.
        controllers.until_led(&others)?;
        workload.until_more(some())?;
        controllers.heal();
        controllers.until_whole()?;
    }
    workload.finish(&mut controllers).map(drop)
}

#[test]
fn two_controllers_that_reach_each_other_only_through_the_third_keep_working() -> Result<()> {
    let mut controllers = proxied(3)?;
    let workload = Workload::start(&controllers)?;
    for _ in 0..rounds(1, 5) {
        let leader = controllers.until_whole()?;
        let others = controllers.others(leader);
        // First with the leader as the one that connects the others, then with the leader at an end.
        for [one, other] in [[others[0], others[1]], [leader, others[0]]] {
            controllers.cut(one, other)?;
            controllers.cut(other, one)?;
            workload.until_more(some())?;
            controllers.heal();
            controllers.until_whole()?;
        }
    }
    workload.finish(&mut controllers).map(drop)
}

#[test]
fn two_pairs_of_five_keep_working_through_the_one_that_reaches_both() -> Result<()> {
    let mut controllers = proxied(5)?;
    let workload = Workload::start(&controllers)?;
    for _ in 0..rounds(1, 5) {
        workload.until_more(some())?;
        let leader = controllers.until_whole()?;
        let others = controllers.others(leader);
        // The leader is in one of the pairs, so the other pair loses it.
        let ([one, two], [three, four]) = ([leader, others[0]], [others[2], others[3]]);
        for (a, b) in [(one, three), (one, four), (two, three), (two, four)] {
            controllers.cut(a, b)?;
            controllers.cut(b, a)?;
        }
        workload.until_more(some())?;
        controllers.heal();
        controllers.until_whole()?;
    }
    workload.finish(&mut controllers).map(drop)
}

#[test]
fn a_minority_of_five_that_is_cut_off_with_the_leader_acknowledges_nothing() -> Result<()> {
    let mut controllers = proxied(5)?;
    let workload = Workload::start(&controllers)?;
    for _ in 0..rounds(1, 5) {
        workload.until_more(some())?;
        let leader = controllers.until_whole()?;
        let others = controllers.others(leader);
        controllers.isolate(&[leader, others[0]])?;
        controllers.until_led(&others[1..])?;
        workload.until_more(some())?;
        controllers.heal();
        controllers.until_whole()?;
    }
    workload.finish(&mut controllers).map(drop)
}
