//! One simulated cluster: its seed, clocks, controllers and network, and the events so far.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pontoon_model::ControllerId;
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::controller::Slot;
use super::disk::SimDisk;
use super::events::Event;
use super::judge::{Judge, Violation};
use super::lock;
use super::network::Network;
use super::plan::Plan;
use super::trace::Trace;
use crate::log_store::IdentityRecord;
use crate::network::tap;

/// Maximum number of refused connections per second between two controllers; more is a retry loop without pauses.
/// Normal are a few streams, votes and the attempts of every client.
const MAX_REFUSED: u32 = 200;

/// The initial time of the wall clocks.
const INITIAL_UNIX_MILLIS: u64 = 1_700_000_000_000;

pub(super) struct World {
    pub(super) plan: Plan,
    pub(super) network: Network,
    pub(super) slots: Vec<Slot>,
    /// Notified when an invariant was violated.
    pub(super) violated: Notify,
    folder: PathBuf,
    began: Instant,
    rng: Mutex<SmallRng>,
    seen: Mutex<Seen>,
    /// How far each controller's wall clock is ahead, in milliseconds.
    skew: Mutex<Vec<i64>>,
    /// Refused connections by direction: the last second with one, and their number in it.
    refused: Mutex<BTreeMap<(usize, usize), (u64, u32)>>,
    met: Mutex<BTreeSet<(Step, Fault)>>,
    /// Whether a controller has lost its store and is not a member again yet.
    pub(super) replacing: AtomicBool,
}

/// Faults that a membership change must survive at each [`Step`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// A controller crashes.
    Kill,
    /// Some controllers cannot reach others.
    Partition,
}

impl Fault {
    pub(super) const ALL: [Self; 2] = [Self::Kill, Self::Partition];
}

/// The steps of membership changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    AddLearner,
    CatchUp,
    MakeVoter,
    TakePlace,
    Remove,
    HandOver,
}

impl Step {
    pub(super) const ALL: [Self; 6] =
        [Self::AddLearner, Self::CatchUp, Self::MakeVoter, Self::TakePlace, Self::Remove, Self::HandOver];

    /// Part of the progress text that `membership::worker` reports during this step.
    fn words(self) -> &'static str {
        match self {
            Self::AddLearner => "being added as a learner",
            Self::CatchUp => "is catching up",
            Self::MakeVoter => "being made a voter",
            Self::TakePlace => "replacing its old id",
            Self::Remove => "is being removed",
            Self::HandOver => "leadership is being transferred",
        }
    }
}

struct Seen {
    trace: Trace,
    judge: Judge,
    violation: Option<Violation>,
}

impl World {
    /// A world whose controllers keep their snapshots in `folder`.
    pub(super) fn new(plan: Plan, folder: &Path, print: bool) -> Arc<Self> {
        let slots = (0..plan.nodes).map(|node| Slot::new(SimDisk::new(node))).collect();
        Arc::new(Self {
            network: Network::new(plan.delays),
            slots,
            violated: Notify::new(),
            folder: folder.to_owned(),
            began: Instant::now(),
            rng: Mutex::new(SmallRng::seed_from_u64(plan.seed)),
            seen: Mutex::new(Seen { trace: Trace::new(print), judge: Judge::default(), violation: None }),
            skew: Mutex::new(vec![0; plan.nodes]),
            refused: Mutex::default(),
            met: Mutex::default(),
            replacing: AtomicBool::new(false),
            plan,
        })
    }

    pub(super) fn random(&self) -> u64 {
        lock(&self.rng).next_u64()
    }

    /// A random number below `end`; 0 if that is 0.
    pub(super) fn below(&self, end: u64) -> u64 {
        if end == 0 { 0 } else { lock(&self.rng).random_range(0..end) }
    }

    /// True with this probability in percent.
    pub(super) fn percent(&self, share: u64) -> bool {
        self.below(100) < share
    }

    /// A random duration between the two, in milliseconds.
    pub(super) fn millis(&self, least: u64, most: u64) -> Duration {
        Duration::from_millis(least + self.below(most - least + 1))
    }

    pub(super) fn pick<'a, T>(&self, from: &'a [T]) -> &'a T {
        &from[self.below(from.len() as u64) as usize]
    }

    /// The newest index that any controller has applied.
    pub(super) fn newest_index(&self) -> u64 {
        let indexes = self.slots.iter().filter_map(|slot| Some(slot.consensus()?.1.feed().snapshot().index()));
        indexes.max().unwrap_or_default()
    }

    /// Simulated time since the start.
    pub(super) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    pub(super) fn unix_millis(&self, node: usize) -> u64 {
        (INITIAL_UNIX_MILLIS + self.now().as_millis() as u64).saturating_add_signed(lock(&self.skew)[node])
    }

    pub(super) fn set_skew(&self, node: usize, millis: i64) {
        lock(&self.skew)[node] = millis;
    }

    /// The current Raft id of controller `node`.
    pub(super) fn id_of(&self, node: usize) -> ControllerId {
        let disk = &self.slots[node].disk;
        disk.next().or_else(|| disk.identity()).map_or(super::id_of(node), IdentityRecord::id)
    }

    /// The steps that membership changes are at now.
    pub(super) fn steps(&self) -> Vec<Step> {
        let under_way = self.slots.iter().filter_map(|slot| slot.consensus()?.1.membership().under_way());
        under_way.flat_map(|said| Step::ALL.into_iter().filter(move |step| said.contains(step.words()))).collect()
    }

    /// Records that a fault happens, and during which steps of membership changes.
    pub(super) fn record_fault(&self, fault: Fault) {
        lock(&self.met).extend(self.steps().into_iter().map(|step| (step, fault)));
    }

    /// Which faults occurred during which steps.
    pub(super) fn met(&self) -> BTreeSet<(Step, Fault)> {
        lock(&self.met).clone()
    }

    pub(super) fn folder_of(&self, node: usize) -> PathBuf {
        self.folder.join(node.to_string())
    }

    /// Waits as long as blocking work would take.
    pub(super) async fn wait_for_a_thread(&self, node: usize) {
        let wait = self.slots[node].disk.read_delay(self);
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
    }

    /// Observes bytes sent from `from` to `to` on a gRPC route.
    pub(super) fn saw_bytes(&self, from: usize, to: usize, path: &str, bytes: &[u8]) {
        for message in super::wire::messages(bytes) {
            if let Some(message) = tap::read(self.id_of(to).0, path, message) {
                self.observe(Event::Sent { from, to, message });
            }
        }
    }

    /// Counts a refused connection: retrying without a pause would burn a core.
    pub(super) fn was_refused(&self, from: usize, to: usize) {
        let second = self.now().as_secs();
        let count = {
            let mut refused = lock(&self.refused);
            let (when, count) = refused.entry((from, to)).or_default();
            *count = if *when == second { *count + 1 } else { 1 };
            *when = second;
            *count
        };
        if count > MAX_REFUSED {
            let what = format!("controller {from} was refused by {to} {count} times within a second");
            let mut seen = lock(&self.seen);
            seen.violation.get_or_insert(Violation { invariant: "that nobody spins", what });
            self.violated.notify_one();
        }
    }

    pub(super) fn observe(&self, event: Event) {
        let now = self.now();
        let mut seen = lock(&self.seen);
        seen.trace.record(now, &event);
        if seen.violation.is_none()
            && let Err(violation) = seen.judge.see(&event)
        {
            seen.trace.note(now, &violation.to_string());
            seen.violation = Some(violation);
            self.violated.notify_one();
        }
    }

    pub(super) fn violation(&self) -> Option<Violation> {
        lock(&self.seen).violation.clone()
    }

    /// Checks the invariants that can only be checked at the end.
    pub(super) fn conclude(&self) -> Result<(), Violation> {
        let mut seen = lock(&self.seen);
        match &seen.violation {
            Some(violation) => Err(violation.clone()),
            None => seen.judge.conclude(),
        }
    }

    pub(super) fn trace_hash(&self) -> u64 {
        lock(&self.seen).trace.hash()
    }

    /// Breaks reference cycles.
    pub(super) fn clear(&self) {
        self.network.clear();
        self.slots.iter().for_each(Slot::clear);
    }
}
