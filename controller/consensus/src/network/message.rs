//! Raft messages between controllers, in frozen layouts. Every message names its sender and its receiver: an address
//! may be taken over by another controller, an id may not.

use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use pontoon_model::wire::{Wire, WireError};
use pontoon_model::{Digest, wire};
use pontoon_proto::RaftMessage;
use serde::{Deserialize, Serialize};

use super::super::layout::{LogIdRecord, SnapshotMetaRecord, VoteRecord, decode_entry, encode_entry};
use super::super::types::{LogId, TypeConfig, Vote};

/// Entries for a follower; empty for a heartbeat.
#[wire(kind = 620, level = 1)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Append {
    pub(super) vote: VoteRecord,
    previous: Option<LogIdRecord>,
    committed: Option<LogIdRecord>,
    entries: Vec<Bytes>,
}

/// The follower's answer.
#[wire(kind = 621, level = 1)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Appended {
    /// Its log is on disk up to here.
    Flushed(Option<LogIdRecord>),
    /// It has another entry here, or none.
    Conflict(LogIdRecord),
    /// It follows a later leader.
    HigherVote(VoteRecord),
}

/// A request for a vote, or for a pre-vote.
#[wire(kind = 622, level = 1)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ballot {
    pub(super) vote: VoteRecord,
    last: Option<LogIdRecord>,
    transfer: bool,
}

#[wire(kind = 623, level = 1)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Voted {
    vote: VoteRecord,
    granted: bool,
    last: Option<LogIdRecord>,
}

/// Header of a snapshot transfer.
#[wire(kind = 624, level = 1)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SnapshotBegin {
    pub(super) vote: VoteRecord,
    pub(super) meta: SnapshotMetaRecord,
    /// Number of the file: parts that arrived in an earlier transfer of it are reused.
    pub(super) id: u64,
    pub(super) len: u64,
    /// Offset of the first part.
    pub(super) from: u64,
}

/// Asks before a transfer how much of this file has already arrived.
#[wire(kind = 629, level = 1)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SnapshotOffer {
    pub(super) id: u64,
    pub(super) len: u64,
}

/// The answer: this many bytes from the beginning.
#[wire(kind = 630, level = 1)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SnapshotArrived {
    pub(super) bytes: u64,
}

/// A part of the snapshot file.
#[wire(kind = 625, level = 1)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SnapshotPart {
    pub(super) offset: u64,
    pub(super) bytes: Bytes,
}

/// The snapshot is installed, or the receiver knows a later leader.
#[wire(kind = 626, level = 1)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SnapshotTaken {
    pub(super) vote: VoteRecord,
}

/// A leader hands over its leadership.
#[wire(kind = 627, level = 1)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Transfer {
    pub(super) from: VoteRecord,
    to: u64,
    last: Option<LogIdRecord>,
}

/// Whether the receiver can take over.
#[wire(kind = 628, level = 1)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Transferred {
    Accepted,
    /// Its vote has changed.
    VoteChanged {
        expected: VoteRecord,
        actual: VoteRecord,
    },
    /// Its log is behind.
    NotFlushed {
        expected: Option<LogIdRecord>,
        actual: Option<LogIdRecord>,
    },
}

/// Identifies an entry by its content: a controller that has gone back in time may use a term and an index again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EntryMark {
    pub(super) index: u64,
    /// `None` if the entry was purged.
    pub(super) digest: Option<Digest>,
}

/// Sent to each other controller after a start, whatever the cluster's level is.
#[wire(kind = 631, level = 7)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CompareLogs {
    pub(super) committed: Option<EntryMark>,
    /// Set if the receiver is to send a snapshot first, in a term after this one.
    pub(super) wants_state_after: Option<u64>,
}

#[wire(kind = 632, level = 7)]
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LogsCompared {
    pub(super) committed: Option<EntryMark>,
    /// Whether it has committed the entry in the request, or another one at that index; `None` if it cannot tell.
    pub(super) has_yours: Option<bool>,
    pub(super) is_voter: bool,
}

#[derive(Serialize, Deserialize)]
struct Addressed<T> {
    from: u64,
    to: u64,
    message: T,
}

impl<T: Wire> Wire for Addressed<T> {
    const KIND: u16 = T::KIND;
    const LEVEL: u32 = T::LEVEL;
    const FIELD_LEVELS: &'static [u32] = T::FIELD_LEVELS;

    fn write_payload(&self, to: wire::payload::Output<'_>) -> Result<(), String> {
        wire::payload::write(self, to)
    }

    fn read_payload(from: wire::payload::Input<'_>) -> Result<Self, String> {
        wire::payload::read(from)
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum MessageError {
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error("this is controller c{here}, the message is for c{to}: does an address belong to another controller now?")]
    Misdirected { here: u64, to: u64 },
}

/// Encodes `message` as a gRPC message.
pub(super) fn encode<T: Wire>(from: u64, to: u64, message: T) -> Result<RaftMessage, WireError> {
    let body = wire::encode(&Addressed { from, to, message })?;
    Ok(RaftMessage { body: body.into() })
}

/// Decodes a gRPC message for the controller `here`; also returns the sender's id.
pub(super) fn decode_from<T: Wire>(here: u64, message: &RaftMessage) -> Result<(u64, T), MessageError> {
    let addressed: Addressed<T> = wire::decode(&message.body)?;
    if addressed.to == here {
        Ok((addressed.from, addressed.message))
    } else {
        Err(MessageError::Misdirected { here, to: addressed.to })
    }
}

/// Decodes a gRPC message for the controller `here`.
pub(super) fn decode<T: Wire>(here: u64, message: &RaftMessage) -> Result<T, MessageError> {
    decode_from(here, message).map(|(_, message)| message)
}

fn record(id: &Option<LogId>) -> Option<LogIdRecord> {
    id.as_ref().map(LogIdRecord::from)
}

impl Append {
    pub(super) fn from_request(request: &AppendEntriesRequest<TypeConfig>) -> Result<Self, WireError> {
        let encode = |entry| encode_entry(entry).map(Bytes::from);
        Ok(Self {
            vote: (&request.vote).into(),
            previous: record(&request.prev_log_id),
            committed: record(&request.leader_commit),
            entries: request.entries.iter().map(encode).collect::<Result<_, _>>()?,
        })
    }

    /// Refuses a commit index whose entry is of a later term than the sender's: a leader cannot commit such an entry. A
    /// stream of openraft can send one, because it first checks whether another leader was elected and reads the commit
    /// index after that; in between its controller may have heard of a new leader and of what that one committed.
    /// Accepting it would also mark uncommitted entries of this stream as committed.
    pub(super) fn into_request(self) -> Result<AppendEntriesRequest<TypeConfig>, WireError> {
        if self.committed.is_some_and(|committed| committed.is_after_term_of(&self.vote)) {
            return Err(WireError::Malformed("it commits an entry of a term after its sender's"));
        }
        Ok(AppendEntriesRequest {
            vote: self.vote.into(),
            prev_log_id: self.previous.map(LogId::from),
            leader_commit: self.committed.map(LogId::from),
            entries: self.entries.iter().map(|bytes| decode_entry(bytes)).collect::<Result<_, _>>()?,
        })
    }
}

impl From<&AppendResult<TypeConfig>> for Appended {
    fn from(result: &AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(flushed) => Appended::Flushed(record(flushed)),
            Err(AppendError::Conflict { log_id, hint: _ }) => Appended::Conflict(log_id.into()),
            Err(AppendError::HigherVote(vote)) => Appended::HigherVote(vote.into()),
        }
    }
}

impl From<Appended> for AppendResult<TypeConfig> {
    fn from(appended: Appended) -> Self {
        match appended {
            Appended::Flushed(id) => Ok(id.map(LogId::from)),
            Appended::Conflict(id) => Err(AppendError::Conflict { log_id: id.into(), hint: None }),
            Appended::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
        }
    }
}

impl From<&VoteRequest<TypeConfig>> for Ballot {
    fn from(request: &VoteRequest<TypeConfig>) -> Self {
        let transfer = request.leadership_transfer_from.is_some();
        Self { vote: (&request.vote).into(), last: record(&request.last_log_id), transfer }
    }
}

impl Ballot {
    /// The request as the voter whose vote is `own` sees it. A transfer only overrides the lease of the leader that
    /// began it. That leader had the term before the candidate's, and a term has one leader.
    pub(super) fn into_request(self, own: Vote) -> VoteRequest<TypeConfig> {
        let mut request = VoteRequest::<TypeConfig>::new(self.vote.into(), self.last.map(LogId::from));
        let is_next_term = own.leader_id().term + 1 == request.vote.leader_id().term;
        request.leadership_transfer_from = (self.transfer && is_next_term).then_some(own);
        request
    }
}

impl From<&VoteResponse<TypeConfig>> for Voted {
    fn from(response: &VoteResponse<TypeConfig>) -> Self {
        let last = record(&response.last_log_id);
        Self { vote: (&response.vote).into(), granted: response.vote_granted, last }
    }
}

impl From<Voted> for VoteResponse<TypeConfig> {
    fn from(voted: Voted) -> Self {
        VoteResponse::new(Vote::from(voted.vote), voted.last.map(LogId::from), voted.granted)
    }
}

impl From<&TransferLeaderRequest<TypeConfig>> for Transfer {
    fn from(request: &TransferLeaderRequest<TypeConfig>) -> Self {
        let last = request.last_log_id().map(LogIdRecord::from);
        Self { from: request.from_leader().into(), to: *request.to_node_id(), last }
    }
}

impl From<Transfer> for TransferLeaderRequest<TypeConfig> {
    fn from(transfer: Transfer) -> Self {
        TransferLeaderRequest::new(transfer.from.into(), transfer.to, transfer.last.map(LogId::from))
    }
}

impl From<&TransferLeaderResponse<TypeConfig>> for Transferred {
    fn from(response: &TransferLeaderResponse<TypeConfig>) -> Self {
        use openraft::raft::TransferLeaderError as Refused;
        match response {
            Ok(()) => Transferred::Accepted,
            Err(Refused::VoteChanged { expected, actual }) => {
                Transferred::VoteChanged { expected: expected.into(), actual: actual.into() }
            }
            Err(Refused::LogNotFlushed { expected, actual }) => {
                Transferred::NotFlushed { expected: record(expected), actual: record(actual) }
            }
        }
    }
}

impl From<Transferred> for TransferLeaderResponse<TypeConfig> {
    fn from(transferred: Transferred) -> Self {
        use openraft::raft::TransferLeaderError as Refused;
        match transferred {
            Transferred::Accepted => Ok(()),
            Transferred::VoteChanged { expected, actual } => {
                Err(Refused::VoteChanged { expected: expected.into(), actual: actual.into() })
            }
            Transferred::NotFlushed { expected, actual } => {
                Err(Refused::LogNotFlushed { expected: expected.map(LogId::from), actual: actual.map(LogId::from) })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use openraft::EntryPayload;
    use openraft::vote::{RaftLeaderId, RaftVote};

    use super::super::super::types::{Entry, SnapshotMeta};

    type Committed = openraft::type_config::alias::CommittedLeaderIdOf<TypeConfig>;
    type LeaderId = openraft::type_config::alias::LeaderIdOf<TypeConfig>;

    fn vote() -> Vote {
        Vote::from_leader_id(LeaderId::new(2, 7), true)
    }

    fn log_id(index: u64) -> LogId {
        LogId::new(Committed::new(1), index)
    }

    /// The bytes of a message from 7 to 9, without those that decoding has checked.
    fn bytes<T: Wire + std::fmt::Debug + PartialEq>(message: T) -> String {
        let encoded = encode(7, 9, message).unwrap();
        let again: T = decode(9, &encoded).unwrap();
        assert_eq!(encode(7, 9, again).unwrap(), encoded);
        encoded.body.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn golden_bytes_of_every_message() {
        let entry = Entry { log_id: log_id(4), payload: EntryPayload::Blank };
        let request = AppendEntriesRequest {
            vote: vote(),
            prev_log_id: Some(log_id(3)),
            leader_commit: None,
            entries: vec![entry],
        };
        let mut ballot = VoteRequest::new(vote(), Some(log_id(3)));
        ballot.leadership_transfer_from = Some(vote());
        let meta = SnapshotMeta { last_log_id: Some(log_id(3)), ..SnapshotMeta::default() };
        let committed = Some(EntryMark { index: 3, digest: Some(Digest([1; 32])) });
        let all = [
            bytes(Append::from_request(&request).unwrap()),
            bytes(Appended::Flushed(Some((&log_id(3)).into()))),
            bytes(Appended::Conflict((&log_id(3)).into())),
            bytes(Appended::HigherVote((&vote()).into())),
            bytes(Ballot::from(&ballot)),
            bytes(Voted::from(&VoteResponse::new(vote(), None, true))),
            bytes(SnapshotOffer { id: 0x0102, len: 5 }),
            bytes(SnapshotArrived { bytes: 3 }),
            bytes(SnapshotBegin { vote: (&vote()).into(), meta: (&meta).into(), id: 0x0102, len: 5, from: 3 }),
            bytes(SnapshotPart { offset: 5, bytes: Bytes::from_static(b"abc") }),
            bytes(SnapshotTaken { vote: (&vote()).into() }),
            bytes(Transfer::from(&TransferLeaderRequest::new(vote(), 9, None))),
            bytes(Transferred::Accepted),
            bytes(Transferred::VoteChanged { expected: (&vote()).into(), actual: (&vote()).into() }),
            bytes(Transferred::NotFlushed { expected: Some((&log_id(3)).into()), actual: None }),
            bytes(CompareLogs { committed, wants_state_after: Some(2) }),
            bytes(LogsCompared { committed, has_yours: Some(true), is_voter: true }),
        ];
        expect_test::expect_file!["message.golden"].assert_eq(&(all.join("\n") + "\n"));
    }

    #[test]
    fn a_message_for_another_controller_is_refused() {
        let encoded = encode(7, 9, Voted::from(&VoteResponse::new(vote(), None, true))).unwrap();
        let error = decode::<Voted>(8, &encoded).unwrap_err();
        assert!(matches!(error, MessageError::Misdirected { here: 8, to: 9 }), "{error}");
        let error = decode::<Ballot>(9, &encoded).unwrap_err();
        assert!(matches!(error, MessageError::Wire(WireError::WrongKind { .. })), "{error}");
    }

    #[test]
    fn a_commit_of_a_term_after_the_senders_is_refused() {
        let commits = |term| {
            let leader_commit = Some(LogId::new(Committed::new(term), 2));
            let request =
                AppendEntriesRequest { vote: vote(), prev_log_id: Some(log_id(3)), leader_commit, entries: Vec::new() };
            Append::from_request(&request).unwrap().into_request()
        };
        assert!(commits(2).is_ok());
        let error = commits(3).unwrap_err();
        assert!(error.to_string().contains("a term after its sender's"), "{error}");
    }

    #[test]
    fn a_transfer_only_overrides_the_lease_of_the_term_before_it() {
        let seen_by = |own_term, transfer| {
            let ballot = Ballot { vote: (&Vote::new(5, 9)).into(), last: None, transfer };
            ballot.into_request(Vote::new_committed(own_term, 7)).leadership_transfer_from
        };
        assert_eq!(seen_by(4, true), Some(Vote::new_committed(4, 7)));
        assert_eq!([seen_by(3, true), seen_by(5, true), seen_by(4, false)], [None; 3]);
    }

    #[test]
    fn requests_and_answers_are_decoded_as_they_were_encoded() {
        let entries = (4..6).map(|index| Entry { log_id: log_id(index), payload: EntryPayload::Blank });
        let request = AppendEntriesRequest {
            vote: vote(),
            prev_log_id: Some(log_id(3)),
            leader_commit: Some(log_id(2)),
            entries: entries.collect(),
        };
        let back = Append::from_request(&request).unwrap().into_request().unwrap();
        assert_eq!(format!("{request:?}"), format!("{back:?}"));
        for result in [
            Ok(None),
            Ok(Some(log_id(3))),
            Err(AppendError::Conflict { log_id: log_id(3), hint: None }),
            Err(AppendError::HigherVote(vote())),
        ] {
            assert_eq!(AppendResult::<TypeConfig>::from(Appended::from(&result)), result);
        }
    }
}
