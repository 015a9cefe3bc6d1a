//! Injects faults as the seed decides: crashes, partitions, pauses, bad disks and wrong clocks; also snapshots,
//! handovers and changes of the membership.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pontoon_model::ControllerId;

use super::controller::{crash, name_of, start};
use super::disk::Cut;
use super::events::Event;
use super::life::Life;
use super::network::address_of;
use super::world::{Fault, Step, World};
use crate::log_store::IdentityRecord;
use crate::{Change, Consensus, Joining, MemberStatus, Progress, Replacement};

/// How far a wall clock may be off in either direction, in milliseconds: keys are remembered for ten minutes of the
/// entries' time, and twice this is less.
const MAX_SKEW: u64 = 240_000;

/// Timeout for a leader's permission to set a store aside.
const PERMISSION_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a fault waits for a step of a membership change; a lost store has to be set aside first.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// Interval between checks for the step, which may take no longer than one write on a fast disk.
const POLL_INTERVAL: Duration = Duration::from_micros(250);

/// Percentage of faults that are changes of the membership: some in each run, each at the same time as other faults.
const MEMBERSHIP_PERCENT: u64 = 20;

/// Injects faults for as long as the plan says.
pub(super) async fn run(world: Arc<World>) {
    let end = world.now() + world.plan.trouble;
    while world.now() < end {
        inject_fault(&world).await;
        let (least, most) = world.plan.pause;
        tokio::time::sleep(world.millis(least, most)).await;
    }
}

pub(super) fn heal(world: &Arc<World>) {
    note(world, "all is healed".to_owned());
    world.network.heal();
    for (node, slot) in world.slots.iter().enumerate() {
        slot.disk.heal();
        if let Some(life) = slot.life() {
            life.resume();
        }
        start(world, node);
    }
}

fn note(world: &World, text: String) {
    world.observe(Event::Trouble(text));
}

fn any_node(world: &World) -> usize {
    world.below(world.plan.nodes as u64) as usize
}

/// A random controller, but the leader more often than the others.
fn leader_or_any(world: &World) -> usize {
    let leader = (0..world.plan.nodes).find(|node| world.slots[*node].leads());
    leader.filter(|_| world.percent(40)).unwrap_or_else(|| any_node(world))
}

/// Calls `then` after `wait`.
fn later(world: &Arc<World>, wait: Duration, then: impl FnOnce(&Arc<World>) + Send + 'static) {
    let world = world.clone();
    pontoon_kit::spawn(async move {
        tokio::time::sleep(wait).await;
        then(&world);
    });
}

fn restart_later(world: &Arc<World>, node: usize) {
    let wait = if world.percent(60) { world.millis(0, 800) } else { world.millis(0, 4_000) };
    later(world, wait, move |world| start(world, node));
}

async fn inject_fault(world: &Arc<World>) {
    // Rolled separately, so that the shares of the other faults stay the same.
    if world.percent(MEMBERSHIP_PERCENT) {
        return change_members(world);
    }
    match world.below(100) {
        0..12 => kill(world, leader_or_any(world)),
        12..18 => cut_power(world, leader_or_any(world)),
        18..30 => cut_power_while_writing(world, leader_or_any(world)).await,
        30..35 => crash_several(world),
        35..50 => partition(world),
        50..56 => {
            let (one, other) = (any_node(world), any_node(world));
            note(world, format!("the connections between {one} and {other} are reset"));
            world.network.reset(one, other);
        }
        56..64 => pause(world, leader_or_any(world)),
        64..70 => skew_clock(world),
        70..78 => bad_disk(world),
        78..86 => snapshot(world, any_node(world)).await,
        86..95 => hand_over(world),
        95..97 => elect(world, any_node(world)).await,
        97..99 => stop(world, leader_or_any(world)),
        _ => note(world, "nothing".to_owned()),
    }
}

fn kill(world: &Arc<World>, node: usize) {
    crash(world, node, "killed", true);
    restart_later(world, node);
}

fn cut_power(world: &Arc<World>, node: usize) {
    crash(world, node, "without power", false);
    restart_later(world, node);
}

/// Cuts the power during the node's next write, if there is one soon.
async fn cut_power_while_writing(world: &Arc<World>, node: usize) {
    let Some(life) = world.slots[node].life() else { return };
    let cut = *world.pick(&[Cut::InSync, Cut::InJournal, Cut::AfterSync]);
    note(world, format!("the power of {node} will go: {cut:?}"));
    world.slots[node].disk.arm(cut);
    let _ = tokio::time::timeout(Duration::from_millis(1_500), life.ended.cancelled()).await;
    crash(world, node, "without power", false);
    restart_later(world, node);
}

fn crash_several(world: &Arc<World>) {
    let count = 1 + world.below(world.plan.nodes as u64) as usize;
    let first = any_node(world);
    let power = world.percent(50);
    for node in (0..count).map(|at| (first + at) % world.plan.nodes) {
        if power { cut_power(world, node) } else { kill(world, node) }
    }
}

fn partition(world: &Arc<World>) {
    world.record_fault(Fault::Partition);
    let nodes = world.plan.nodes;
    let alone = leader_or_any(world);
    let others = (0..nodes).filter(|node| *node != alone);
    let mut cuts = Vec::new();
    let kind = match world.below(4) {
        0 => {
            others.for_each(|node| cuts.extend([(alone, node), (node, alone)]));
            format!("{alone} is cut off")
        }
        1 => {
            others.for_each(|node| cuts.push((alone, node)));
            format!("nobody hears {alone}")
        }
        2 => {
            others.for_each(|node| cuts.push((node, alone)));
            format!("{alone} hears nobody")
        }
        _ => {
            // One controller reaches all the others, which are split into two halves that do not reach each other.
            let left = |node: usize| (node + nodes - alone) % nodes <= nodes / 2;
            for one in others.clone() {
                others.clone().filter(|other| left(one) != left(*other)).for_each(|other| cuts.push((one, other)));
            }
            format!("{alone} is the bridge")
        }
    };
    note(world, format!("{kind}: {cuts:?}"));
    for (from, to) in cuts {
        world.network.cut(world, from, to);
    }
    later(world, world.millis(200, 6_000), |world| {
        note(world, "partitions end".to_owned());
        world.network.heal();
    });
}

fn pause(world: &Arc<World>, node: usize) {
    let Some(life) = world.slots[node].life() else { return };
    note(world, format!("{node} is paused"));
    life.pause();
    later(world, world.millis(50, 4_000), move |world| {
        note(world, format!("{node} goes on"));
        life.resume();
    });
}

fn skew_clock(world: &Arc<World>) {
    let node = any_node(world);
    let skew = world.below(2 * MAX_SKEW) as i64 - MAX_SKEW as i64;
    note(world, format!("the clock of {node} is {skew} ms ahead"));
    world.set_skew(node, skew);
}

fn bad_disk(world: &Arc<World>) {
    let node = any_node(world);
    let disk = world.slots[node].disk.clone();
    match world.below(3) {
        0 => {
            note(world, format!("the disk of {node} is full"));
            disk.set_full(true);
        }
        1 => {
            let percent = 300 + world.below(10_000);
            note(world, format!("the disk of {node} takes {percent} % of its time"));
            disk.set_slowness(percent);
        }
        _ => {
            note(world, format!("the disk of {node} stalls"));
            disk.set_stalled(true);
        }
    }
    later(world, world.millis(200, 3_000), move |_| disk.heal());
}

/// Takes a snapshot and purges the log up to it, so that followers that are behind need the snapshot.
async fn snapshot(world: &Arc<World>, node: usize) {
    let Some((life, consensus)) = world.slots[node].consensus() else { return };
    let raft = consensus.raft.clone();
    drop(consensus);
    note(world, format!("{node} makes a snapshot"));
    let before = world.millis(20, 600);
    life.spawn(async move {
        use openraft::async_runtime::watch::WatchReceiver;
        raft.trigger().snapshot().await.ok()?;
        tokio::time::sleep(before).await;
        let upto = raft.metrics().borrow_watched().snapshot?.index();
        raft.trigger().purge_log(upto).await.ok()
    });
}

fn hand_over(world: &Arc<World>) {
    let to = any_node(world);
    // Not through openraft directly: its leader stops leading even if the other controller cannot take over.
    ask_for(world, &[Step::HandOver], |_| Some(Change::Transfer { to: Some(name_of(to)) }));
}

/// Lets a controller lose its store or leave; mostly it comes back soon. Production gives a controller that comes back
/// a new id; the resulting log entries are the same.
fn change_members(world: &Arc<World>) {
    if world.percent(25) {
        inject_fault_during(world, &[Step::AddLearner, Step::CatchUp, Step::TakePlace]);
        return lose_store(world, leader_or_any(world));
    }
    let (one, force) = (any_node(world), world.percent(50));
    // With `force` the removal would be allowed, and too few voters might be left.
    if !world.replacing.load(Ordering::Relaxed) {
        ask_for(world, &[Step::Remove], |_| Some(Change::Remove { name: name_of(one), force }));
    }
    if world.percent(80) {
        pontoon_kit::spawn(bring_back(world.clone()));
    }
}

/// Lets controllers that left rejoin, either as a voter at once or as a learner that is promoted later.
async fn bring_back(world: Arc<World>) {
    for _ in 0..3 {
        tokio::time::sleep(world.millis(200, 1_200)).await;
        if world.now() > world.plan.trouble {
            return;
        }
        let votes = world.percent(50);
        // Listed several times, since the last step is often not reached.
        let steps = [Step::AddLearner, Step::CatchUp, Step::MakeVoter, Step::MakeVoter, Step::MakeVoter];
        ask_for(&world, &steps, |members| {
            let is_voter = |node: &usize| {
                let of_name = |member: &&MemberStatus| member.name == name_of(*node);
                members.iter().find(of_name).is_some_and(|member| member.role != "learner")
            };
            let node = (0..world.plan.nodes).find(|node| !is_voter(node))?;
            Some(rejoin_change(&world, node, members, votes))
        });
    }
}

/// Requests a change from every controller that leads or believes so, mostly with another fault during the change.
fn ask_for(world: &Arc<World>, steps: &[Step], change: impl Fn(&[MemberStatus]) -> Option<Change>) {
    for node in 0..world.plan.nodes {
        let Some((_, consensus)) = world.slots[node].consensus().filter(|_| world.slots[node].leads()) else {
            continue;
        };
        if let Some(change) = change(&consensus.members()) {
            inject_fault_during(world, steps);
            let answer = consensus.membership().ask(&change);
            note(world, format!("{node} is asked: {change:?}: {answer:?}"));
        }
    }
}

/// Mostly injects another fault during a change, when it gets to one of `steps`.
fn inject_fault_during(world: &Arc<World>, steps: &[Step]) {
    let (step, kills) = (*world.pick(steps), world.percent(50));
    if !world.percent(85) {
        return;
    }
    let world = world.clone();
    pontoon_kit::spawn(async move {
        let end = world.now() + STEP_TIMEOUT;
        while !world.steps().contains(&step) {
            if world.now() > end {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        note(&world, format!("{step:?} is met"));
        if kills { kill(&world, leader_or_any(&world)) } else { partition(&world) }
    });
}

/// The change that brings controller `node` back: it replaces its old id if that is still a member; otherwise it joins
/// as a voter, or as a learner that is promoted by the next request.
pub(super) fn rejoin_change(world: &World, node: usize, members: &[MemberStatus], voter: bool) -> Change {
    let (id, name, grpc) = (world.id_of(node), name_of(node), address_of(node));
    if members.iter().any(|member| member.name == name && member.id != id) {
        return Change::Replace(Replacement { new: id, name, grpc });
    }
    match members.iter().any(|member| member.id == id) {
        true => Change::Promote { name },
        false => Change::Join(Joining { id, name, grpc, voter, empty: false }),
    }
}

/// The leader; if two controllers believe that they lead, the one that was elected last.
pub(super) fn leader(world: &World) -> Option<(Arc<Life>, Arc<Consensus>)> {
    let leaders = world.slots.iter().filter(|slot| slot.leads()).filter_map(|slot| slot.consensus());
    leaders.max_by_key(|(_, consensus)| consensus.position().term)
}

/// Loses the store of a controller. Only one at a time, and only while all others vote: recovering from the loss of a
/// majority takes a person.
fn lose_store(world: &Arc<World>, node: usize) {
    let Some((_, consensus)) = leader(world) else { return };
    let members = consensus.members();
    let votes = |node| members.iter().any(|member| member.id == world.id_of(node) && member.role != "learner");
    let whole = (0..world.plan.nodes).all(votes) && consensus.membership().is_idle();
    if !whole || world.replacing.swap(true, Ordering::Relaxed) {
        return note(world, format!("{node} might have lost its store"));
    }
    drop(consensus);
    crash(world, node, "with its store lost", true);
    world.slots[node].disk.lose();
    pontoon_kit::spawn(replace(world.clone(), node));
}

/// What the controller itself does in production: it asks for permission to set its store aside, and then to replace
/// its old id.
async fn replace(world: Arc<World>, node: usize) {
    loop {
        tokio::time::sleep(world.millis(20, 200)).await;
        let Some((life, consensus)) = leader(&world) else { continue };
        let queue = consensus.membership();
        drop(consensus);
        let allowed = life.spawn(async move { queue.may_be_replaced(&name_of(node)).await });
        if let Ok(Ok(Ok(()))) = tokio::time::timeout(PERMISSION_TIMEOUT, allowed).await {
            break;
        }
    }
    let id = ControllerId(world.id_of(node).0 + 1);
    world.slots[node].disk.replace(IdentityRecord::beginning(id));
    // Snapshots are real files; there may be none yet.
    let _ = std::fs::remove_dir_all(world.folder_of(node));
    world.observe(Event::Replaced { node, id: id.0 });
    start(&world, node);
    let change = Change::Replace(Replacement { new: id, name: name_of(node), grpc: address_of(node) });
    while leader(&world).is_none_or(|(_, consensus)| consensus.membership().ask(&change) != Progress::Done) {
        tokio::time::sleep(world.millis(20, 200)).await;
    }
    note(&world, format!("{node} is in its place again"));
    world.replacing.store(false, Ordering::Relaxed);
}

async fn elect(world: &Arc<World>, node: usize) {
    if let Some((life, consensus)) = world.slots[node].consensus() {
        note(world, format!("{node} asks to lead"));
        let raft = consensus.raft.clone();
        let pre_vote = world.percent(50);
        life.spawn(async move { raft.trigger().elect(pre_vote).await });
    }
}

/// A planned stop, as on SIGTERM.
fn stop(world: &Arc<World>, node: usize) {
    let Some((life, consensus)) = world.slots[node].consensus() else { return };
    note(world, format!("{node} is told to stop"));
    life.stopping.store(true, Ordering::Relaxed);
    let stopping = life.spawn(async move { consensus.shutdown().await });
    let world = world.clone();
    pontoon_kit::spawn(async move {
        let _ = tokio::time::timeout(Duration::from_secs(10), stopping).await;
        if world.slots[node].life().is_some_and(|now| now.number == life.number) {
            crash(&world, node, "stopped", true);
            restart_later(&world, node);
        }
    });
}
