//! The queue for all changes of the membership: one change at a time, by the leader, each step safe to repeat.
//!
//! A change may be requested again at any time, of any leader; what is already done is not done again. A leader that
//! dies in the middle of a change leaves at most what its successor cleans up ([`worker`]).
//!
//! The last voter is never removed. Any other controller is removed only if a majority of the remaining voters answers,
//! unless that is forced.

mod change;
mod doubt;
mod worker;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use pontoon_model::{ControllerId, ControllerName};
use tokio::sync::{mpsc, watch};

use self::change::ids_of;
pub(super) use self::change::votes;
pub use self::change::{Change, Joining, Moved, Progress, Replacement};
use self::doubt::Doubt;
use self::worker::Worker;
use super::addresses::Addresses;
use super::handover;
use super::leadership::Leadership;
use super::proposer::Proposer;
use super::runtime;
use super::state_machine::StateFeed;
use super::timing::Pace;
use super::types::{Membership, Raft};

/// Capacity of the queue: one change per controller of the largest cluster. Refused callers ask again.
const MAX_QUEUED: usize = 8;

/// A voter counts as alive if it answered within this many longest election timeouts.
const ALIVE_ELECTIONS: u32 = 3;

/// Handle to the queue. Clones share it.
#[derive(Clone)]
pub struct MembershipQueue {
    raft: Raft,
    leadership: watch::Receiver<Leadership>,
    feed: StateFeed,
    pace: Pace,
    queue: mpsc::Sender<Change>,
    status: SharedStatus,
    addresses: Addresses,
}

/// State of the queue, shared with the worker: waiting changes, the current one with its progress, and the last
/// failure.
#[derive(Clone, Default)]
struct SharedStatus(Arc<Mutex<QueueStatus>>);

#[derive(Default)]
struct QueueStatus {
    waiting: Vec<Change>,
    under_way: Option<(Change, String)>,
    failed: Option<(Change, String)>,
    doubt: Doubt,
}

impl SharedStatus {
    fn lock(&self) -> MutexGuard<'_, QueueStatus> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl MembershipQueue {
    /// Starts the worker; it stops when all handles are dropped.
    pub(super) fn start(
        raft: Raft,
        leadership: watch::Receiver<Leadership>,
        feed: StateFeed,
        proposer: Proposer,
        pace: Pace,
        addresses: Addresses,
    ) -> Self {
        let (queue, waiting) = mpsc::channel(MAX_QUEUED);
        let status = SharedStatus::default();
        let (raft_, leadership_) = (raft.clone(), leadership.clone());
        let worker = Worker {
            raft: raft_,
            leadership: leadership_,
            feed: feed.clone(),
            proposer,
            pace: pace.clone(),
            status: status.clone(),
            addresses: addresses.clone(),
        };
        runtime::spawn(worker.run(waiting));
        Self { raft, leadership, feed, pace, queue, status, addresses }
    }

    /// Whether the controller called `name` may give up its store: this controller leads, `name` is a member, and a
    /// quorum without it answers a new request. The error says what is missing.
    /// Earlier answers do not count: their sender may have lost its store too, at the same time and for the same
    /// reason. If both got permission, no majority would be left.
    pub async fn may_be_replaced(&self, name: &ControllerName) -> Result<(), Progress> {
        self.check_leads()?;
        let membership = current(&self.raft);
        let ids = ids_of(&membership, name);
        if ids.is_empty() {
            return Err(Progress::Refused(format!(
                "{name} is not a member of this cluster; to add its machine again, run `pontoon controller join` in an empty folder"
            )));
        }
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let others = voters.difference(&ids).copied().collect();
        let heard =
            handover::wait_for_answers(&self.raft, &others, voters.len() / 2 + 1, self.pace.timing().election_max)
                .await;
        heard.map_err(|why| Progress::Wait(format!("without it, {why} ({} controllers vote)", voters.len())))?;
        // It may have lost leadership while it waited.
        self.check_leads()
    }

    /// Requests `change`, or returns its progress; callers repeat this until it is done.
    pub fn ask(&self, change: &Change) -> Progress {
        if let Err(progress) = self.check_leads() {
            return progress;
        }
        let membership = current(&self.raft);
        let decided = change.check(&membership).or_else(|| match self.check_quorum(change, &membership) {
            Some(Progress::Refused(_)) if !self.status.lock().doubt.confirm(change, self.recent()) => {
                Some(Progress::Wait("the leader is checking which controllers respond".into()))
            }
            progress => progress,
        });
        match decided {
            // The controller's row in the state is removed last; until then its removal is not done.
            Some(Progress::Unknown(_)) if self.has_row(change) => {
                return Progress::Wait("it is no longer a member; its entry in the state is removed next".to_owned());
            }
            Some(progress) => return progress,
            None => {}
        }
        let mut status = self.status.lock();
        if let Some((_, how_far)) = status.under_way.as_ref().filter(|(under_way, _)| under_way == change) {
            return Progress::Wait(how_far.clone());
        }
        let why = match status.failed.as_ref().filter(|(failed, _)| failed == change) {
            Some((_, why)) => format!("the last attempt failed ({why}); retrying"),
            None => "it waits for its turn".to_owned(),
        };
        if status.waiting.contains(change) {
            return Progress::Wait(why);
        }
        if self.queue.try_send(change.clone()).is_err() {
            return Progress::Wait("other membership changes come first".to_owned());
        }
        status.waiting.push(change.clone());
        Progress::Wait(why)
    }

    /// Answers for the leader whether `id` is a member; only a committed membership counts.
    pub fn standing(&self, id: ControllerId) -> Progress {
        if let Err(progress) = self.check_leads() {
            return progress;
        }
        match is_settled(&self.raft).filter(|membership| membership.get_node(&id.0).is_none()) {
            Some(_) => Progress::Unknown(format!("the controller with the id {id} was removed from this cluster")),
            None => Progress::Done,
        }
    }

    /// The progress of the current change, as callers are told.
    #[cfg(test)]
    pub(super) fn under_way(&self) -> Option<String> {
        self.status.lock().under_way.as_ref().map(|(_, how_far)| how_far.clone())
    }

    /// Whether no change is in progress or waiting.
    #[cfg(test)]
    pub(super) fn is_idle(&self) -> bool {
        let status = self.status.lock();
        status.under_way.is_none() && status.waiting.is_empty()
    }

    /// The leader's address, as far as this controller knows it.
    pub fn leader_address(&self) -> Option<SocketAddr> {
        let leader = self.leadership.borrow().leader?;
        let as_member = || current(&self.raft).get_node(&leader.0).map(|peer| peer.grpc);
        self.addresses.get(leader.0).or_else(as_member)
    }

    /// Notes that the controller called `name` announces `address` for its id `id`. From now on this controller tries
    /// that address, which an election may depend on; a leader also writes it into the membership.
    pub fn announce(&self, name: &ControllerName, id: ControllerId, address: SocketAddr) {
        let is_own = id.0 == *self.raft.node_id();
        if is_own || ids_of(&current(&self.raft), name).contains(&id.0) {
            self.addresses.announce(id.0, address);
            // A follower does nothing here: the next leader looks at the addresses that were announced to it before.
            self.ask(&Change::Move(Moved { id, name: name.clone(), grpc: address }));
        }
    }

    pub fn term(&self) -> u64 {
        self.leadership.borrow().term
    }

    fn check_quorum(&self, change: &Change, membership: &Membership) -> Option<Progress> {
        match change {
            Change::Remove { name, force: false } => {
                let ids = ids_of(membership, name);
                let stay: Vec<u64> = membership.voter_ids().filter(|id| !ids.contains(id)).collect();
                let (alive, needed) = (self.count_alive(stay.iter().copied()), stay.len() / 2 + 1);
                (alive < needed).then(|| {
                    Progress::Refused(format!(
                        "without {name}, {} controllers vote and {needed} of them must be up, but {alive} are: the \
                         cluster would lose its quorum. Bring the others back first. With --force it is removed \
                         anyway: writes then stop until {needed} of the remaining voters are up, and data held only \
                         by {name} and by lost stores is lost",
                        stay.len()
                    ))
                })
            }
            Change::Transfer { to } => self.check_successor(to.as_ref(), membership),
            _ => None,
        }
    }

    fn check_successor(&self, to: Option<&ControllerName>, membership: &Membership) -> Option<Progress> {
        let Some(name) = to else {
            let none = handover::successor(&self.raft, self.recent()).is_none();
            return none.then(|| {
                Progress::Refused("no other voter has responded recently, so none can become the leader".to_owned())
            });
        };
        let ids = ids_of(membership, name);
        if ids.contains(self.raft.node_id()) {
            return Some(Progress::Done);
        }
        let id = ids.into_iter().find(|id| votes(membership, *id))?;
        if self.count_alive(std::iter::once(id)) == 0 {
            return Some(Progress::Refused(format!(
                "{name} has not responded recently, so it cannot become the leader"
            )));
        }
        let (matched, last) = worker::progress_of(&self.raft, id);
        let lacks = last.saturating_sub(matched.unwrap_or(0));
        (lacks > worker::MAX_LAG).then(|| {
            Progress::Refused(format!("{name} is {lacks} log entries behind; try again when it has caught up"))
        })
    }

    fn has_row(&self, change: &Change) -> bool {
        let Change::Remove { name, .. } = change else { return false };
        self.feed.look(|state| state.controllers().any(|row| row.name == *name))
    }

    /// How many of `ids` have answered this leader recently; this controller itself always counts.
    fn count_alive(&self, ids: impl Iterator<Item = u64>) -> usize {
        handover::count_alive(&self.raft, ids, self.recent())
    }

    fn recent(&self) -> Duration {
        self.pace.timing().election_max * ALIVE_ELECTIONS
    }

    fn check_leads(&self) -> Result<(), Progress> {
        let now = *self.leadership.borrow();
        match now.leading {
            true if is_member(&self.raft) => Ok(()),
            // Another controller will lead in a moment.
            true => Err(Progress::NotLeader(None)),
            false => Err(Progress::NotLeader(now.leader)),
        }
    }
}

fn current(raft: &Raft) -> Membership {
    raft.metrics().borrow_watched().membership_config.membership().clone()
}

/// Whether this controller is a member. A removed controller may lead for a moment if it was elected before it heard of
/// its removal.
fn is_member(raft: &Raft) -> bool {
    current(raft).get_node(raft.node_id()).is_some()
}

/// The membership, if it is committed and no change is half done.
fn is_settled(raft: &Raft) -> Option<Membership> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let stored = &metrics.membership_config;
    let committed =
        stored.log_id().as_ref().map(|log| log.index()) <= metrics.last_applied.as_ref().map(|log| log.index());
    (committed && change::is_uniform(stored.membership())).then(|| stored.membership().clone())
}
