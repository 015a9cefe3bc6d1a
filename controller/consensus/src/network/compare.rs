//! Compares this controller's log with those of the others after a start, and answers when they do the same.

use std::time::Duration;

use futures_util::future::{join, join_all};
use openraft::RaftLogReader;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::storage::RaftLogStorage;
use pontoon_model::{ControllerId, Digest};
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::super::layout::encode_entry;
use super::super::log_store::LogStore;
use super::super::types::{Peer, Raft, Vote};
use super::continuity::{Continuity, Standing};
use super::message::{self, CompareLogs, EntryMark, LogsCompared};
use super::{Network, Purpose, transfer};

/// How long the first election waits for controllers that do not answer.
const WAIT: Duration = Duration::from_secs(1);
/// The same for the only voter, which no majority corrects. A learner behind NAT must first notice that it is back.
const WAIT_OF_ONLY_VOTER: Duration = Duration::from_secs(10);
const ASK_AGAIN: Duration = Duration::from_millis(200);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// For writing and sending a snapshot of 200 MB over a slow line.
const STATE_TIMEOUT: Duration = Duration::from_secs(15 * 60);

#[derive(Clone)]
pub(in super::super) struct Comparer {
    pub(in super::super) raft: Raft,
    pub(in super::super) log: LogStore,
    pub(in super::super) network: Network,
}

impl Comparer {
    /// Raft must have started with elections off. The future turns them on, and ends when all logs are compared.
    pub(in super::super) fn begin(self, others: Vec<(u64, Peer)>) -> impl Future<Output = ()> {
        self.continuity().begin(others.iter().map(|(id, _)| *id));
        self.update_elections();
        async move {
            let waiting = async {
                sleep(WAIT).await;
                if self.is_only_voter(*self.raft.node_id()) {
                    sleep(WAIT_OF_ONLY_VOTER - WAIT).await;
                }
                self.continuity().stop_waiting();
                self.update_elections();
            };
            join(waiting, join_all(others.iter().map(|(id, peer)| self.compare_with(*id, peer)))).await;
        }
    }

    pub(super) fn continuity(&self) -> &Continuity {
        self.network.continuity()
    }

    fn update_elections(&self) {
        let last = self.raft.metrics().borrow_watched().last_log_index.unwrap_or(0);
        self.raft.runtime_config().elect(self.continuity().may_elect(last));
    }

    async fn compare_with(&self, id: u64, peer: &Peer) {
        loop {
            let is_done = self.compare_once(id, peer).await.unwrap_or_else(|status| {
                tracing::debug!(other = %peer.name, %status, "cannot compare the logs yet");
                false
            });
            self.update_elections();
            if is_done {
                return;
            }
            sleep(ASK_AGAIN).await;
            if self.member(id).is_none() {
                self.continuity().settle(id);
                return self.update_elections();
            }
        }
    }

    /// Returns whether the result is final.
    async fn compare_once(&self, id: u64, peer: &Peer) -> Result<bool, Status> {
        let answer = self.ask(id, peer, None).await?;
        if answer.has_yours == Some(false) || self.has_committed(answer.committed).await? == Some(false) {
            tracing::error!(
                other = %peer.name,
                "this controller and another have each committed what the other lacks, as after a return to a disk \
                 image; both keep their data. See `pontoon status`"
            );
            self.continuity().note(id, Standing::Diverged);
            return Ok(true);
        }
        if self.continues(answer.committed).await? {
            self.continuity().settle(id);
            return Ok(true);
        }
        let has_no_leader_to_ask = self.is_only_voter(*self.raft.node_id()) && !answer.is_voter;
        if has_no_leader_to_ask && answer.has_yours == Some(true) && self.continuity().expect_state(id) {
            self.fetch_state(id, peer).await;
        }
        let committed = answer.committed.map_or(0, |mark| mark.index);
        self.continuity().note(id, Standing::Ahead { committed, is_voter: answer.is_voter });
        Ok(false)
    }

    async fn fetch_state(&self, id: u64, peer: &Peer) {
        tracing::warn!(from = %peer.name, "this controller's disk has gone back in time; fetching the newer state");
        let term = self.raft.metrics().borrow_watched().current_term;
        if let Err(status) = self.ask(id, peer, Some(term)).await {
            tracing::error!(from = %peer.name, %status, "cannot fetch the newer state; that controller keeps it");
        }
    }

    async fn ask(&self, id: u64, peer: &Peer, wants_state_after: Option<u64>) -> Result<LogsCompared, Status> {
        let connection = self.network.connection(id, peer, Purpose::Snapshots);
        let request = CompareLogs { committed: self.committed().await?, wants_state_after };
        let request = connection.message(request).map_err(internal)?;
        let limit = if wants_state_after.is_some() { STATE_TIMEOUT } else { ANSWER_TIMEOUT };
        let answer = timeout(limit, connection.client().map_err(internal)?.compare_logs(request)).await;
        let answer = answer.unwrap_or_else(|_| Err(Status::unavailable("it has not answered in time")));
        let answer = answer.inspect_err(|status| drop(connection.failed(status)))?;
        message::decode(connection.id(), answer.get_ref()).map_err(internal)
    }

    pub(super) async fn answer(&self, from: u64, request: CompareLogs) -> Result<LogsCompared, Status> {
        let (committed, has_yours) = (self.committed().await?, self.has_committed(request.committed).await?);
        if let Some(term) = request.wants_state_after {
            if has_yours != Some(true) || !self.is_only_voter(from) {
                return Err(Status::aborted("only the only voter gets the state, and only if it has not changed"));
            }
            self.send_state(from, term).await?;
        }
        let own = *self.raft.node_id();
        let is_voter = self.raft.metrics().borrow_watched().membership_config.voter_ids().any(|id| id == own);
        Ok(LogsCompared { committed, has_yours, is_voter })
    }

    /// Sends a snapshot as the leader of a new term would. That term gets no entries, and the voter wins the next one.
    async fn send_state(&self, to: u64, their_term: u64) -> Result<(), Status> {
        let peer = self.member(to).ok_or_else(|| internal("the voter is no member"))?;
        let committed = self.log.clone().read_committed().await?;
        let wait = self.raft.wait(Some(STATE_TIMEOUT));
        wait.metrics(|now| now.last_applied >= committed, "applying the log").await.map_err(internal)?;
        self.raft.trigger().snapshot().await.map_err(internal)?;
        let now = wait.metrics(|now| now.snapshot >= committed, "writing a snapshot").await.map_err(internal)?;
        let snapshot = self.raft.get_snapshot().await.map_err(internal)?;
        let snapshot = snapshot.ok_or_else(|| internal("there is no snapshot"))?;
        let vote = Vote::new_committed(now.current_term.max(their_term) + 1, *self.raft.node_id());
        let connection = self.network.connection(to, &peer, Purpose::Snapshots);
        transfer::send(&connection, vote, snapshot, std::future::pending()).await.map(drop).map_err(internal)
    }

    /// Refuses a leader or a candidate from another history, whose entries would be mixed with this log's.
    pub(super) fn check_history_of(&self, sender: u64) -> Result<(), Status> {
        // Nobody else can be elected without the only voter, unless that has forgotten how the cluster has grown.
        let is_impossible = self.is_only_voter(*self.raft.node_id()) && !self.continuity().is_catching_up();
        if is_impossible || self.continuity().has_diverged_from(sender) {
            return Err(Status::failed_precondition(format!(
                "{} has another history than this controller, as after a return to a disk image",
                ControllerId(sender)
            )));
        }
        Ok(())
    }

    fn member(&self, id: u64) -> Option<Peer> {
        self.raft.metrics().borrow_watched().membership_config.membership().get_node(&id).cloned()
    }

    /// By a membership that is committed.
    fn is_only_voter(&self, id: u64) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = &metrics.membership_config;
        *members.log_id() <= metrics.last_applied && members.voter_ids().eq([id])
    }

    async fn committed(&self) -> Result<Option<EntryMark>, Status> {
        let Some(id) = self.log.clone().read_committed().await? else { return Ok(None) };
        Ok(Some(EntryMark { index: id.index(), digest: self.digest_at(id.index()).await? }))
    }

    /// Whether this controller has committed that very entry. `None` if it has not come so far, or one was purged.
    async fn has_committed(&self, mark: Option<EntryMark>) -> Result<Option<bool>, Status> {
        let Some(EntryMark { index, digest: Some(digest) }) = mark else { return Ok(None) };
        if self.log.clone().read_committed().await?.is_none_or(|own| own.index() < index) {
            return Ok(None);
        }
        Ok(self.digest_at(index).await?.map(|own| own == digest))
    }

    /// Whether this log has that entry. Of a purged one, only the index is known.
    async fn continues(&self, mark: Option<EntryMark>) -> Result<bool, Status> {
        let Some(mark) = mark else { return Ok(true) };
        let last = self.log.clone().get_log_state().await?.last_log_id;
        let differs = self.digest_at(mark.index).await?.zip(mark.digest).is_some_and(|(own, theirs)| own != theirs);
        Ok(last.is_some_and(|last| last.index() >= mark.index) && !differs)
    }

    async fn digest_at(&self, index: u64) -> Result<Option<Digest>, Status> {
        let entries = self.log.clone().try_get_log_entries(index..index.saturating_add(1)).await?;
        let encoded = entries.first().map(encode_entry).transpose().map_err(internal)?;
        Ok(encoded.map(|bytes| Digest::of(&bytes)))
    }
}

fn internal(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}
