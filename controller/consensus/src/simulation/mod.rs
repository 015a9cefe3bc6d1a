//! Simulates a cluster of three or five controllers in one thread, with simulated time, network, disks and crashes.
//! Every random choice comes from a seed, so a failed run can be repeated.
//!
//! **From production**: all of [`super::Consensus`] — openraft, the proposer and batcher, the state machine and
//! `core::State`, the log store (group commit, record layout, journal, recovery), the snapshot files, the gRPC clients
//! and services with their retries and deadlines, and the bytes of every message.
//!
//! **Simulated**: time (tokio's paused clock, so no test waits), the time of day, random numbers ([`seam`]), processes
//! ([`life`]: crashes and pauses), HTTP/2 over TCP ([`wire`], [`network`]: delays, lost packets, resets, all kinds of
//! partitions), and the disk under the log ([`disk`]: a crash loses what was not synced from some batch on, writes to
//! the journal tear, syncs are slow or stall).
//!
//! **Not covered**: TLS, HTTP/2 and tonic's transport; sled and the kernel's file systems (see the power-cut tests);
//! partly written snapshot files (they are real files in a memory folder, each complete or missing); clocks that run at
//! different speeds; memory; REST, agents, balancers and the planner. Members are removed and rejoin, are promoted, and
//! lose their stores, also during other faults. A removed controller rejoins under its old id; joining with a token is
//! tested with real processes.
//!
//! Why not turmoil: it simulates hosts and sockets, but openraft's random numbers, the log's thread, fsync and what a
//! crash leaves on a disk would still have to be simulated here, and those are where the faults are.
//!
//! `make sim` runs thousands of seeds. `PONTOON_SIM_SEED=N make sim` repeats one and prints its events.
//! `PONTOON_SIM_SEEDS=N` sets the number of seeds, `PONTOON_SIM_FROM=N` the first one (0).
//!
//! Planted faults ([`plan::Planted`]) test that the simulation finds faults. On 2026-12-19, seed 0 found writes that
//! were acknowledged before the disk had them, seed 0 a forgotten vote, and seed 3 reads that did not ask the leader;
//! the tests print which seed finds them now. `PONTOON_SIM_PLANTED=AcknowledgedEarly PONTOON_SIM_SEED=0 make sim` shows
//! the first.

mod client;
mod controller;
mod disk;
pub(super) mod events;
mod failover;
mod invariants;
mod judge;
mod life;
mod model;
mod nemesis;
mod network;
mod plan;
mod run;
pub(super) mod seam;
mod tests;
mod trace;
pub(super) mod watch;
pub(super) mod wire;
mod world;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Mutex, MutexGuard, PoisonError};

use openraft::EntryPayload;
use pontoon_core::State;
use pontoon_model::ControllerId;

pub(super) use self::controller::open_log;
use self::events::{At, Event};
use self::life::Life;
use super::layout::encode_entry;
use super::types::{Applied, Entry, LogId, SnapshotMeta};

/// States are compared at every multiple of this index.
const COMPARE: u64 = 4;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The first Raft id of controller `node`.
fn id_of(node: usize) -> ControllerId {
    ControllerId(1_000 * (node as u64 + 1))
}

fn at(id: &LogId) -> At {
    At { term: **id.committed_leader_id(), index: id.index() }
}

fn hash_of(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn hash_of_state(state: &State) -> u64 {
    let mut hasher = DefaultHasher::new();
    for record in state.to_records() {
        record.expect("a state can be encoded").hash(&mut hasher);
    }
    hasher.finish()
}

/// Reports that the state machine applied `entry`.
pub(super) fn applied(entry: &Entry, applied: &Applied, state: &State) {
    let Some(life) = Life::current() else { return };
    let at = at(&entry.log_id);
    let commands = match &entry.payload {
        EntryPayload::Normal(bytes) => Some(bytes.0.clone()),
        _ => None,
    };
    let seen = events::Entry {
        hash: hash_of(&encode_entry(entry).expect("an entry can be encoded")),
        commands,
        accepted: applied.outcomes.iter().map(Result::is_ok).collect(),
    };
    life.world.observe(Event::Applied { node: life.node, life: life.number, at, entry: seen });
    if at.index.is_multiple_of(COMPARE) {
        life.world.observe(Event::State { node: life.node, index: at.index, hash: hash_of_state(state) });
    }
}

/// Reports that the state machine installed a snapshot.
pub(super) fn installed(meta: &SnapshotMeta, state: &State) {
    let Some(life) = Life::current() else { return };
    let at = meta.last_log_id.as_ref().map(at);
    life.world.observe(Event::Installed { node: life.node, life: life.number, at });
    if let Some(at) = at.filter(|at| at.index % COMPARE == 0) {
        life.world.observe(Event::State { node: life.node, index: at.index, hash: hash_of_state(state) });
    }
}
