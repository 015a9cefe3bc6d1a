//! Makes the queued changes one after the other while this controller leads, and finishes what an earlier leader left.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use pontoon_core::command::RemoveController;
use pontoon_model::{ControllerId, ControllerName};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

use super::super::addresses::Addresses;
use super::super::handover;
use super::super::leadership::Leadership;
use super::super::proposer::Proposer;
use super::super::runtime;
use super::super::state_machine::StateFeed;
use super::super::timing::Pace;
use super::super::types::{Membership, Peer, Raft};
use super::change::{Change, Joining, Moved, Progress, Replacement, ids_of, is_uniform};
use super::{ALIVE_ELECTIONS, SharedStatus, current, is_member, is_settled};

/// Timeout for one membership entry: two commits over a slow link, and an election in between.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// A learner that makes no progress for this long does not block the queue any longer: its controller asks again.
const NO_PROGRESS: Duration = Duration::from_secs(60);

/// Interval between checks of a learner's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Entries that a learner may lack when it becomes a voter, and a voter when it becomes the leader: it catches up while
/// the change is committed.
pub(super) const MAX_LAG: u64 = 100;

/// Pause before cleaning up after an earlier leader is tried again; nobody waits for it.
const CLEAN_UP_RETRY: Duration = Duration::from_secs(5);

/// Works off the queue while this controller leads.
pub(super) struct Worker {
    pub(super) raft: Raft,
    pub(super) leadership: watch::Receiver<Leadership>,
    pub(super) feed: StateFeed,
    pub(super) proposer: Proposer,
    pub(super) pace: Pace,
    pub(super) status: SharedStatus,
    pub(super) addresses: Addresses,
}

impl Worker {
    pub(super) async fn run(mut self, mut waiting: mpsc::Receiver<Change>) {
        // When to clean up after an earlier leader.
        let mut clean_up_after = Some(Duration::ZERO);
        loop {
            let leads = self.leadership.borrow_and_update().leading;
            tokio::select! {
                biased;
                change = waiting.recv() => match change {
                    Some(change) => {
                        self.carry_out(change).await;
                        clean_up_after = Some(Duration::ZERO);
                    }
                    None => return,
                },
                changed = runtime::changed(&mut self.leadership) => match changed {
                    Ok(()) => clean_up_after = Some(Duration::ZERO),
                    Err(_) => return,
                },
                () = tokio::time::sleep(clean_up_after.unwrap_or_default()), if leads && clean_up_after.is_some() => {
                    clean_up_after = self.clean_up().await.then_some(CLEAN_UP_RETRY);
                }
            }
        }
    }

    async fn carry_out(&self, change: Change) {
        {
            let mut status = self.status.lock();
            status.waiting.retain(|waiting| *waiting != change);
            status.under_way = Some((change.clone(), "it has started".to_owned()));
        }
        let result = match change.check(&current(&self.raft)) {
            Some(Progress::Refused(why) | Progress::Unknown(why)) => Err(why),
            Some(_) => Ok(()),
            None => self.step_by_step(&change).await,
        };
        match &result {
            Ok(()) => tracing::info!(%change, "the membership was changed"),
            // The caller asks again.
            Err(why) => tracing::warn!(%change, why, "the membership was not changed"),
        }
        let mut status = self.status.lock();
        status.under_way = None;
        status.failed = result.err().map(|why| (change, why));
    }

    fn report(&self, what: impl Into<String>) {
        if let Some((_, how_far)) = &mut self.status.lock().under_way {
            *how_far = what.into();
        }
    }

    async fn step_by_step(&self, change: &Change) -> Result<(), String> {
        if !matches!(change, Change::Transfer { .. }) {
            self.finish_joint().await?;
        }
        match change {
            Change::Replace(replacement) => self.replace(replacement).await,
            Change::Join(joining) => self.join(joining).await,
            Change::Move(moved) => self.relocate(moved).await,
            Change::Promote { name } => self.promote(name).await,
            Change::Demote { name } => self.demote(name).await,
            Change::Remove { name, force } => self.remove(name, *force).await,
            Change::Transfer { to } => self.transfer(to.as_ref()).await,
        }
    }

    async fn replace(&self, replacement: &Replacement) -> Result<(), String> {
        let new = replacement.new.0;
        self.add_learner(new, &replacement.name, replacement.grpc).await?;
        self.wait_until_caught_up(new).await?;
        self.report("it is replacing its old id");
        let membership = current(&self.raft);
        let (old_voters, old_learners) = by_role(&membership, replacement.old_ids(&membership));
        let mut steps = Vec::new();
        if !old_voters.is_empty() {
            steps.push(ChangeMembers::AddVoterIds(BTreeSet::from([new])));
            steps.push(ChangeMembers::RemoveVoters(old_voters));
        }
        if !old_learners.is_empty() {
            steps.push(ChangeMembers::RemoveNodes(old_learners));
        }
        self.change(ChangeMembers::Batch(steps)).await
    }

    async fn join(&self, joining: &Joining) -> Result<(), String> {
        let id = joining.id.0;
        self.add_learner(id, &joining.name, joining.grpc).await?;
        if !joining.voter {
            return Ok(());
        }
        self.make_voter(id).await
    }

    /// openraft warns of a split brain if another controller answers at that address; ours refuse messages for another
    /// id.
    async fn relocate(&self, moved: &Moved) -> Result<(), String> {
        let peer = Peer { name: moved.name.clone(), grpc: moved.grpc };
        self.change(ChangeMembers::SetNodes(BTreeMap::from([(moved.id.0, peer)]))).await
    }

    async fn promote(&self, name: &ControllerName) -> Result<(), String> {
        let ids = ids_of(&current(&self.raft), name);
        match ids.first() {
            Some(id) => self.make_voter(*id).await,
            None => Err(format!("{name} is no longer a member")),
        }
    }

    /// Like a removal, this is left to another leader if it concerns this one.
    async fn demote(&self, name: &ControllerName) -> Result<(), String> {
        let membership = current(&self.raft);
        let (voting, _) = by_role(&membership, ids_of(&membership, name));
        if voting.contains(self.raft.node_id()) {
            self.report("it is the leader: leadership is transferred first");
            return self.transfer(None).await;
        }
        self.change_retaining(ChangeMembers::RemoveVoters(voting), true).await
    }

    async fn make_voter(&self, id: u64) -> Result<(), String> {
        self.wait_until_caught_up(id).await?;
        self.report("it is being made a voter");
        self.change(ChangeMembers::AddVoterIds(BTreeSet::from([id]))).await
    }

    async fn add_learner(&self, id: u64, name: &ControllerName, grpc: std::net::SocketAddr) -> Result<(), String> {
        if current(&self.raft).get_node(&id).is_some() {
            return Ok(());
        }
        self.report("it is being added as a learner");
        let peer = Peer { name: name.clone(), grpc };
        self.change(ChangeMembers::AddNodes(BTreeMap::from([(id, peer)]))).await
    }

    /// Removes all ids of `name`. A leader does not remove itself: it could no longer count its own disk, and nobody
    /// would take care of the next steps. It hands leadership over, and the next leader is asked.
    async fn remove(&self, name: &ControllerName, force: bool) -> Result<(), String> {
        let membership = current(&self.raft);
        let ids = ids_of(&membership, name);
        if ids.contains(self.raft.node_id()) {
            self.report("it is the leader: leadership is transferred first");
            return self.transfer(None).await;
        }
        self.report("it is being removed");
        let (voting, learning) = by_role(&membership, ids);
        if !force && !voting.is_empty() {
            let stay: BTreeSet<u64> = membership.voter_ids().filter(|id| !voting.contains(id)).collect();
            self.wait_for_answers(&stay, stay.len() / 2 + 1).await?;
        }
        if !voting.is_empty() {
            self.change(ChangeMembers::RemoveVoters(voting)).await?;
        }
        if !learning.is_empty() {
            self.change(ChangeMembers::RemoveNodes(learning)).await?;
        }
        Ok(())
    }

    /// Hands leadership to the voter called `to`, or to the one with the most complete log, and waits until another
    /// controller leads.
    async fn transfer(&self, to: Option<&ControllerName>) -> Result<(), String> {
        let (own, membership) = (*self.raft.node_id(), current(&self.raft));
        let target = match to {
            Some(name) => {
                let ids: BTreeSet<u64> = ids_of(&membership, name).into_iter().take(1).collect();
                self.wait_for_answers(&ids, 1).await?;
                ids.first().copied()
            }
            None => {
                let others: BTreeSet<u64> = membership.voter_ids().filter(|id| *id != own).collect();
                let since = self.wait_for_answers(&others, 1).await?;
                handover::successor(&self.raft, since.elapsed())
            }
        };
        let target = target.ok_or("no other voter has responded recently, so none can become the leader")?;
        self.report(format!("leadership is being transferred to {}", ControllerId(target)));
        let leader = handover::transfer(&self.raft, &self.leadership, &self.pace, target).await?;
        match to {
            Some(_) if leader != ControllerId(target) => {
                Err(format!("{} did not take over: {leader} is the leader now", ControllerId(target)))
            }
            _ => Ok(()),
        }
    }

    /// [`handover::wait_for_answers`] with the timeout for changes of the membership.
    async fn wait_for_answers(&self, ids: &BTreeSet<u64>, needed: usize) -> Result<Instant, String> {
        let patience = self.pace.timing().election_max * ALIVE_ELECTIONS;
        handover::wait_for_answers(&self.raft, ids, needed, patience).await
    }

    /// Cleans up after an earlier leader: finishes a half-done change, removes rows of controllers that are no longer
    /// members, and records new addresses that were announced while nobody led. Returns true if something is left to
    /// do.
    async fn clean_up(&self) -> bool {
        if let Err(why) = self.finish_joint().await {
            tracing::warn!(why, "a membership change that an earlier leader began is not finished yet");
            return true;
        }
        let Some(membership) = is_settled(&self.raft) else { return true };
        for (id, peer) in membership.nodes() {
            let Some(grpc) = self.addresses.announced(*id).filter(|grpc| *grpc != peer.grpc) else { continue };
            let moved = Moved { id: ControllerId(*id), name: peer.name.clone(), grpc };
            if let Err(why) = self.relocate(&moved).await {
                tracing::warn!(name = %peer.name, %grpc, why, "the new address of a controller is not in the membership yet");
                return true;
            }
        }
        let gone = self.feed.look(|state| {
            let rows = state.controllers().filter(|row| membership.get_node(&row.id.0).is_none());
            rows.map(|row| (row.id, row.name.clone())).collect::<Vec<_>>()
        });
        for (id, name) in gone {
            if let Err(error) = self.proposer.propose(RemoveController { id }.into()).await {
                tracing::warn!(%name, %id, %error, "the entry of a removed controller is not deleted yet");
                return true;
            }
            tracing::info!(%name, %id, "a controller was removed");
        }
        false
    }

    /// Finishes the change of a leader that died in the middle of it and left two sets of voters: the second is the new
    /// one.
    async fn finish_joint(&self) -> Result<(), String> {
        let membership = current(&self.raft);
        match membership.get_joint_config().as_slice() {
            [old, wanted] if !is_uniform(&membership) => {
                // It may have been a demotion. If it was a removal, whoever asked for that asks again.
                let retain = (old.len(), wanted.len()) == (2, 1);
                self.change_retaining(ChangeMembers::ReplaceAllVoters(wanted.clone()), retain).await
            }
            _ => Ok(()),
        }
    }

    /// Members removed by the change leave altogether; they do not become learners.
    async fn change(&self, change: ChangeMembers<u64, Peer>) -> Result<(), String> {
        self.change_retaining(change, false).await
    }

    /// With `retain`, voters that the change removes become learners.
    async fn change_retaining(&self, change: ChangeMembers<u64, Peer>, retain: bool) -> Result<(), String> {
        // openraft assumes that such a leader is never asked.
        if !is_member(&self.raft) {
            return Err("this controller was removed itself, and another will lead in a moment".to_owned());
        }
        match timeout(CHANGE_TIMEOUT, self.raft.change_membership(change, retain)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("the change was not committed within {} s", CHANGE_TIMEOUT.as_secs())),
        }
    }

    /// openraft's own blocking `add_learner` is not enough: it counts entries and returns before a snapshot is
    /// installed.
    async fn wait_until_caught_up(&self, id: u64) -> Result<(), String> {
        let mut moved = (None, Instant::now());
        loop {
            if !self.leadership.borrow().leading {
                return Err("another controller is the leader now".to_owned());
            }
            let (matched, last) = progress_of(&self.raft, id);
            if matched.is_some_and(|matched| matched + MAX_LAG >= last) {
                return Ok(());
            }
            let at = matched.map_or("nothing".into(), |at| at.to_string());
            if matched != moved.0 {
                moved = (matched, Instant::now());
            } else if moved.1.elapsed() > NO_PROGRESS {
                return Err(format!("it has not caught up: it is at {at} of {last}"));
            }
            self.report(format!("it is catching up: {at} of {last}"));
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// The voters among `ids`, and the learners.
fn by_role(membership: &Membership, ids: BTreeSet<u64>) -> (BTreeSet<u64>, BTreeSet<u64>) {
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    ids.into_iter().partition(|id| voters.contains(id))
}

/// The last entry known to be on a follower's disk, and the last entry of the log.
pub(super) fn progress_of(raft: &Raft, follower: u64) -> (Option<u64>, u64) {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let matched = metrics.replication.as_ref().and_then(|all| all.get(&follower)?.as_ref().map(|log| log.index()));
    (matched, metrics.last_log_index.unwrap_or(0))
}
