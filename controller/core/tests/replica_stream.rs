//! When a replica counts as having every answered write. The tests take the steps of the leader themselves.

use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::data::volume_replica::{self, Readiness};
use pontoon_core::{Outcome, RejectedKind};
use pontoon_model::*;

use crate::common::{World, assignment, refused};
use crate::replica::*;

const ID: u64 = 77;

fn update(world: &mut World, streaming: Streaming) -> Outcome {
    let (generation, at) = (copies(world).replica.unwrap().generation, world.input().now);
    world.apply(AdvanceReplica { app: app(), step: ReplicaStep::Updated { generation, at, streaming } })
}

fn report(world: &mut World, event: StreamEvent) -> Outcome {
    world.apply(AdvanceReplica { app: app(), step: ReplicaStep::Stream { id: ID, event } })
}

fn confirm(world: &mut World, is_strict: bool) -> Outcome {
    report(world, StreamEvent::Confirmed { at: world.input().now, is_strict })
}

fn failure() -> StreamEvent {
    StreamEvent::Failed { why: "the replica is gone".into(), worked_until: None }
}

/// After this many of the steps that lead into sync.
fn after(steps: usize, failover: Failover) -> World {
    let mut world = replicated(failover);
    let all: [&dyn Fn(&mut World) -> Outcome; 4] = [
        &|world| update(world, Streaming::Starting { id: ID }),
        &|world| report(world, StreamEvent::CaughtUp),
        &|world| confirm(world, failover == Failover::Auto),
        &|world| report(world, failure()),
    ];
    for step in &all[..steps] {
        step(&mut world).unwrap();
    }
    world
}

fn in_sync(failover: Failover) -> World {
    after(3, failover)
}

fn orders(world: &World) -> Option<MirrorOrders> {
    assignment(&world.state, &name("a")).mirrors.remove(&app())
}

fn hold(world: &World) -> Option<Hold> {
    orders(world).unwrap().hold()
}

#[test]
fn a_replica_takes_over_by_itself_only_while_its_host_has_confirmed_that_answers_wait() {
    let mut generation = 0;
    for (steps, holds, takes_over) in [(1, false, false), (2, true, false), (3, true, true), (4, false, false)] {
        let mut world = after(steps, Failover::Auto);
        assert_eq!(hold(&world), holds.then_some(Hold { stream: ID, is_strict: true }), "{steps}");
        let before = std::mem::replace(&mut generation, assignment(&world.state, &name("a")).generation);
        assert_eq!(generation > before, steps != 3, "{steps}: only new orders need a new assignment");
        lose(&mut world, "a");
        assert_eq!(fails_over(&world), takes_over, "{steps}");
    }
}

#[test]
fn no_step_skips_the_confirmation() {
    let mut world = after(1, Failover::Auto);
    refused(confirm(&mut world, true), RejectedKind::Conflict, "changed meanwhile");
    refused(update(&mut world, Streaming::Starting { id: 78 }), RejectedKind::Conflict, "changed meanwhile");
    let mut world = after(4, Failover::Auto);
    refused(confirm(&mut world, true), RejectedKind::Conflict, "changed meanwhile");
    refused(update(&mut world, Streaming::InSync { id: ID }), RejectedKind::Invalid, "cannot make answers wait");
}

#[test]
fn the_old_host_is_never_told_to_release_its_answers_once_a_failover_has_begun() {
    let mut world = in_sync(Failover::Auto);
    pass(&mut world, Duration::from_secs(3600));
    lose(&mut world, "a");
    start(&mut world, use_replica(Takeover::Automatic)).unwrap();
    refused(report(&mut world, failure()), RejectedKind::Conflict, "changed meanwhile");
    assert!(hold(&world).is_some());
    finish(&mut world).unwrap();
    assert_eq!((host(&world).as_str(), orders(&world)), ("c", None));
    let old = &copies(&world).leftovers[0];
    assert!(old.has_writes_after.is_none() && old.delete_at > Some(world.input().now), "{old:?}");
}

#[test]
fn only_the_files_of_the_last_failover_without_loss_are_kept() {
    let mut world = in_sync(Failover::Auto);
    let fail_over = |world: &mut World| {
        lose(world, host(world).as_str());
        start(world, use_replica(Takeover::Automatic)).unwrap();
        finish(world).unwrap();
    };
    fail_over(&mut world);
    world.silent.clear();
    pass(&mut world, Duration::from_secs(15));
    assert!(advance(&mut world));
    update(&mut world, Streaming::Starting { id: ID }).unwrap();
    report(&mut world, StreamEvent::CaughtUp).unwrap();
    confirm(&mut world, true).unwrap();
    fail_over(&mut world);

    let (leftovers, now) = (copies(&world).leftovers, world.input().now);
    let kept = leftovers.iter().map(|one| (one.location.place.to_string(), one.delete_at > Some(now)));
    assert_eq!(Vec::from_iter(kept), [("a".to_owned(), false), ("c".to_owned(), true)]);
}

#[test]
fn an_app_goes_on_alone_also_during_another_task_and_is_then_caught_up_at_once() {
    let mut world = in_sync(Failover::Auto);
    pass(&mut world, Replica::INTERVAL * 2);
    assert!(volume_replica::due(&world.state, &app(), world.input().now).is_none());
    confirm(&mut world, true).unwrap();
    start(&mut world, VolumeAction::Move { to: Some(name("b")) }).unwrap();
    report(&mut world, failure()).unwrap();
    assert!(hold(&world).is_none() && volume_replica::due(&world.state, &app(), world.input().now).is_some());
}

#[test]
fn a_host_that_may_go_on_alone_by_itself_must_confirm_a_strict_hold_before_a_failover_is_automatic() {
    let mut world = in_sync(Failover::Manual);
    let is_lossless = |world: &World| copies(world).replica.unwrap().is_lossless();
    assert!(hold(&world).is_some_and(|hold| !hold.is_strict) && !is_lossless(&world));
    deploy(&mut world, Some(Failover::Auto)).unwrap();
    assert!(volume_replica::stream::needs_confirmation(&world.state, &app(), world.input().now));
    for _ in 0..2 {
        confirm(&mut world, false).unwrap();
        assert!(hold(&world).is_some_and(|hold| hold.is_strict) && !is_lossless(&world));
    }
    confirm(&mut world, true).unwrap();
    assert!(is_lossless(&world));
}

#[test]
fn a_restored_cluster_does_not_believe_that_a_replica_is_in_sync() {
    let world = in_sync(Failover::Auto);
    let restored = world.state.clone().into_next_epoch(None, world.input().now);
    assert!(!restored.copies_of(&app()).unwrap().replica.as_ref().unwrap().is_lossless());
    assert_eq!(assignment(&restored, &name("a")).mirrors[&app()].hold(), None);
}

#[test]
fn a_host_without_a_mirror_fails_over_on_its_last_update_and_says_what_is_lost() {
    let mut world = replicated(Failover::Auto);
    update(&mut world, Streaming::Unavailable { why: "it has no FUSE".into() }).unwrap();
    lose(&mut world, "a");
    start(&mut world, use_replica(Takeover::Automatic)).unwrap();
    finish(&mut world).unwrap();
    assert!(copies(&world).leftovers[0].has_writes_after.is_some());
}

#[test]
fn a_host_is_told_when_its_app_needs_no_mirror_any_more() {
    let mut world = in_sync(Failover::Auto);
    deploy(&mut world, None).unwrap();
    advance(&mut world);
    assert_eq!(orders(&world), Some(MirrorOrders::default()));
}

#[test]
fn advice_prefers_a_replica_that_was_in_sync_after_the_last_snapshot() {
    let advice = |world: &World| pontoon_core::data::recovery::advice(&world.state, &app()).text;
    for (is_later, copy) in [(true, "volume failover"), (false, "volume restore")] {
        let mut world = in_sync(Failover::Manual);
        pass(&mut world, Duration::from_secs(10));
        let before = world.input().now;
        pass(&mut world, Duration::from_secs(10));
        snapshot(&mut world);
        assert!(advice(&world).contains("volume failover"));
        pass(&mut world, Duration::from_secs(10));
        let worked_until = Some(if is_later { world.input().now } else { before });
        report(&mut world, StreamEvent::Failed { why: "the replica is gone".into(), worked_until }).unwrap();
        assert!(advice(&world).contains(copy), "{}", advice(&world));
    }
}

#[test]
fn a_replica_is_ready_only_while_it_is_in_sync() {
    let readiness = |steps| volume_replica::readiness(&after(steps, Failover::Auto).state, &app());
    assert!(matches!([1, 2].map(readiness), [Readiness::UnderWay(_), Readiness::UnderWay(_)]));
    assert_eq!([3, 4].map(readiness), [Readiness::Ready, Readiness::Hindered("the replica is gone".into())]);
}

#[test]
fn advice_names_a_replica_whose_host_is_down_too() {
    let mut world = in_sync(Failover::Manual);
    ["c", "a"].into_iter().for_each(|host| lose(&mut world, host));
    let advice = pontoon_core::data::recovery::advice(&world.state, &app()).text;
    assert!(advice.starts_with("bring back c") && advice.ends_with("there is no other copy"), "{advice}");
    refused(start(&mut world, use_replica(Takeover::Forced)), RejectedKind::Conflict, "on c, which is down");
}

#[test]
fn a_replica_outlives_a_restore_or_removal_of_volumes_whose_host_is_down() {
    for is_restored in [true, false] {
        let mut world = in_sync(Failover::Manual);
        snapshot(&mut world);
        let replica = copies(&world).replica.unwrap();
        let first = Location::on(&name("a"), replica.of["data"].clone());
        lose(&mut world, "a");
        if is_restored {
            start(&mut world, VolumeAction::restore(1, Some(name("d")))).unwrap();
            finish(&mut world).unwrap();
        } else {
            world.apply(RemoveVolume { app: app(), volume: "data".into() }).unwrap();
        }
        advance(&mut world);

        let location = Location::on(&replica.host, replica.folders(&app())["data"].clone());
        let kept = copies(&world).leftovers.into_iter().find(|one| one.location == location).unwrap();
        assert!(kept.delete_at.is_none() && kept.has_writes_after.is_some(), "{kept:?}");

        pass(&mut world, Duration::from_secs(60));
        let replaced = Location::on(&host(&world), world.state.volumes_of(&app()).unwrap().folders()["data"].clone());
        start(&mut world, VolumeAction::restore(kept.saved_as.unwrap().number, None)).unwrap();
        finish(&mut world).unwrap();
        let lacking =
            copies(&world).leftovers.into_iter().filter_map(|one| Some((one.location, one.has_writes_after?)));
        assert_eq!(Vec::from_iter(lacking), [(first, kept.has_writes_after.unwrap()), (replaced, kept.since)]);
    }
}
