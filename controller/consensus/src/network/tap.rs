//! Decodes Raft messages for the simulation, which checks what controllers promise each other.

use pontoon_model::wire::{self, Envelope, Wire};
use pontoon_proto::RaftMessage;

use super::super::layout::{LogIdRecord, VoteRecord};
use super::super::simulation::events::{At, MessageSeen, VoteSeen};
use super::super::types::{LogId, Vote};
use super::message::{self, Append, Appended, Ballot, SnapshotBegin, SnapshotTaken, Voted};
use openraft::raft::{AppendError, AppendResult, VoteResponse};
use openraft::vote::RaftLeaderId;

fn at(id: Option<LogId>) -> Option<At> {
    id.map(|id| At { term: **id.committed_leader_id(), index: id.index() })
}

fn seen(vote: &Vote) -> VoteSeen {
    let leader = vote.leader_id();
    VoteSeen { term: leader.term(), committed: vote.is_committed(), node: *leader.node_id() }
}

impl From<LogIdRecord> for At {
    fn from(record: LogIdRecord) -> Self {
        let id = LogId::from(record);
        At { term: **id.committed_leader_id(), index: id.index() }
    }
}

impl From<VoteRecord> for VoteSeen {
    fn from(record: VoteRecord) -> Self {
        seen(&record.into())
    }
}

/// Decodes `bytes`, a message to controller `to` on the route `path`; none if the simulation does not need it.
pub(in super::super) fn read(to: u64, path: &str, bytes: &[u8]) -> Option<MessageSeen> {
    let encoded: RaftMessage = wire::decode(bytes).ok()?;
    let (envelope, _) = Envelope::read(&encoded.body).ok()?;
    let pre = path.ends_with("PreVote");
    Some(match envelope.kind {
        Append::KIND => {
            let request = message::decode::<Append>(to, &encoded).ok()?.into_request().ok()?;
            MessageSeen::Append {
                vote: seen(&request.vote),
                previous: at(request.prev_log_id),
                committed: at(request.leader_commit),
                entries: request.entries.len(),
            }
        }
        Appended::KIND => match AppendResult::from(message::decode::<Appended>(to, &encoded).ok()?) {
            Ok(flushed) => MessageSeen::Flushed(at(flushed)),
            Err(AppendError::Conflict { log_id, .. }) => MessageSeen::Conflict(at(Some(log_id))?),
            Err(AppendError::HigherVote(vote)) => MessageSeen::HigherVote(seen(&vote)),
        },
        Ballot::KIND => {
            let request = message::decode::<Ballot>(to, &encoded).ok()?.into_request(Vote::new(0, to));
            MessageSeen::Ballot { pre, vote: seen(&request.vote), last: at(request.last_log_id) }
        }
        Voted::KIND => {
            let response = VoteResponse::from(message::decode::<Voted>(to, &encoded).ok()?);
            MessageSeen::Voted { pre, granted: response.vote_granted, vote: seen(&response.vote) }
        }
        SnapshotBegin::KIND => {
            let begin = message::decode::<SnapshotBegin>(to, &encoded).ok()?;
            MessageSeen::Snapshot { vote: begin.vote.into(), bytes: begin.len }
        }
        SnapshotTaken::KIND => {
            MessageSeen::SnapshotTaken(message::decode::<SnapshotTaken>(to, &encoded).ok()?.vote.into())
        }
        _ => return None,
    })
}
