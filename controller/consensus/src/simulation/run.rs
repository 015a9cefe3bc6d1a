//! Runs one seed from beginning to end.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pontoon_core::check;

use super::client::{self, Clients, contents};
use super::controller::start;
use super::events::{Event, Op};
use super::judge::Violation;
use super::plan::{Plan, Planted};
use super::world::{Fault, Step, World};
use super::{hash_of_state, nemesis};
use crate::Progress;

/// Timeout for a write after all faults have ended: it may take an election, dead connections and the backlog of a slow
/// disk.
const ALIVE_WITHIN: Duration = Duration::from_secs(30);

/// Timeout until all controllers have that write: they may need a snapshot first.
const EQUAL_WITHIN: Duration = Duration::from_secs(60);

/// Result of a seed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RunResult {
    pub(super) seed: u64,
    pub(super) trace: u64,
    pub(super) acknowledged: u64,
    pub(super) virtual_time: Duration,
    /// Which faults occurred during which steps of membership changes.
    pub(super) met: BTreeSet<(Step, Fault)>,
    pub(super) violation: Option<Violation>,
}

/// In memory if possible: nothing here has to survive.
fn folder() -> tempfile::TempDir {
    let memory = PathBuf::from("/dev/shm");
    let prefix = tempfile::Builder::new().prefix("pontoon-sim-").to_owned();
    let made = if memory.is_dir() { prefix.tempdir_in(memory) } else { prefix.tempdir() };
    made.expect("a temporary folder")
}

pub(super) fn run(seed: u64, planted: Planted, print: bool) -> RunResult {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("a runtime of this thread");
    let folder = folder();
    runtime.block_on(async {
        let plan = Plan::new(seed, planted);
        let world = World::new(plan, folder.path(), print);
        world.observe(Event::Trouble(format!("{plan:?}")));
        let clients = Arc::new(Clients::default());
        let ended = tokio::select! {
            biased;
            () = world.violated.notified() => Ok(()),
            ended = run_cluster(&world, &clients) => ended,
        };
        let violation = match (world.violation(), ended) {
            (Some(violation), _) | (None, Err(violation)) => Some(violation),
            (None, Ok(())) => world.conclude().err(),
        };
        let ran = RunResult {
            seed,
            trace: world.trace_hash(),
            acknowledged: clients.acknowledged.load(Ordering::Relaxed),
            virtual_time: world.now(),
            met: world.met(),
            violation,
        };
        world.clear();
        ran
    })
}

async fn run_cluster(world: &Arc<World>, clients: &Arc<Clients>) -> Result<(), Violation> {
    (0..world.plan.nodes).for_each(|node| start(world, node));
    let running: Vec<_> =
        (0..world.plan.clients).map(|_| pontoon_kit::spawn(client::run(world.clone(), clients.clone()))).collect();
    nemesis::run(world.clone()).await;
    nemesis::heal(world);
    clients.stop.store(true, Ordering::Relaxed);
    for client in running {
        client.await.map_err(|error| violated("that clients end", error.to_string()))?;
    }
    // Faults still in progress end in this time, and delayed restarts happen.
    tokio::time::sleep(Duration::from_secs(6)).await;
    nemesis::heal(world);
    settle(world, clients).await
}

fn violated(invariant: &'static str, what: String) -> Violation {
    Violation { invariant, what }
}

/// Makes every controller a voter again: removed ones, learners, and those with a new id that is not a member yet.
async fn make_all_voters(world: &Arc<World>) {
    for node in 0..world.plan.nodes {
        let asked = || {
            // A controller that was cut off during a handover may still believe that it leads: it hears nothing from
            // those that removed it. So ask the newest leader.
            let (_, newest) = nemesis::leader(world)?;
            Some(newest.membership().ask(&nemesis::rejoin_change(world, node, &newest.members(), true)))
        };
        while asked() != Some(Progress::Done) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Checks that all controllers agree and that the cluster works.
async fn settle(world: &Arc<World>, clients: &Clients) -> Result<(), Violation> {
    if tokio::time::timeout(EQUAL_WITHIN, make_all_voters(world)).await.is_err() {
        let what = format!("not all are members again within {EQUAL_WITHIN:?}");
        return Err(violated("that a healed cluster works", what));
    }
    let Some(index) = client::write(world, clients, clients.commands(world), ALIVE_WITHIN).await else {
        return Err(violated("that a healed cluster works", format!("no write is answered within {ALIVE_WITHIN:?}")));
    };
    for (node, slot) in world.slots.iter().enumerate() {
        let state = async {
            loop {
                if let Some((_, consensus)) = slot.consensus() {
                    let feed = consensus.feed();
                    let state = feed.snapshot();
                    if state.index() >= index {
                        return state;
                    }
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let Ok(state) = tokio::time::timeout(EQUAL_WITHIN, state).await else {
            let what = format!("controller {node} does not have entry {index} within {EQUAL_WITHIN:?}");
            return Err(violated("that a healed cluster works", what));
        };
        let op = Op(u64::MAX - node as u64);
        world.observe(Event::Read { op, node, index: state.index(), found: contents(&state) });
        world.observe(Event::State { node, index: state.index(), hash: hash_of_state(&state) });
        if let Some(found) = check::violations(&state).into_iter().next() {
            return Err(violated("that states are sound", format!("controller {node}: {found}")));
        }
    }
    Ok(())
}
