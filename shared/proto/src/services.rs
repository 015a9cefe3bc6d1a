//! The gRPC services. Messages are Rust types in envelopes (decision 0003), so there are no .proto files.
//!
//! Each service is a trait for its handlers, a client and a server. After `for` stands who may call it.

use crate::backups::{ProbeReply, ProbeRequest};
use crate::network::{NetworkReply, NetworkRequest};
use crate::{
    AdminTokenReply, AdminTokenRequest, AgentDirective, AgentMessage, AppList, AuditReply, AuditRequest,
    BalancerDirective, BalancerMessage, BlobPart, BlobPresence, BlobRequest, BlobStored, ConnectedReply,
    ConnectedRequest, DescribeRequest, Described, EdgeProgress, EdgeProgressRequest, HistoryReply, HistoryRequest,
    InspectRequest, Inspected, JoinReply, JoinRequest, LogChunk, LogPushed, LogRequest, MeasureRequest, MeasuredReply,
    MembershipReply, MembershipRequest, ProposeReply, ProposeRequest, PurgeRequest, Purged, RaftMessage,
    ReadIndexReply, ReadIndexRequest, RejoinReply, RejoinRequest, RelayBatch, Relayed, RenewReply, RenewRequest,
    RequestStatsReply, RequestStatsRequest, RevokedReply, RevokedRequest, ScalingReply, ScalingRequest,
    SealingKeysReply, SealingKeysRequest, TailChunk, TailRequest, TerminalPart, TunnelPart, UsageReply, UsageRequest,
};

crate::grpc::services! {
    /// Methods of controllers for agents.
    service Agents for Agent (AgentsClient, AgentsServer) {
        "Session" => session(stream AgentMessage) -> stream AgentDirective as SessionStream;
        "GetBlob" => get_blob(one BlobRequest) -> stream BlobPart as GetBlobStream;
        "PutBlob" => put_blob(stream BlobPart) -> one BlobStored;
        "PushLog" => push_log(stream LogChunk) -> one LogPushed;
        "DeletedApps" => deleted_apps(one AppList) -> one AppList;
        "Terminal" => terminal(stream TerminalPart) -> stream TerminalPart as TerminalStream;
        "Tunnel" => tunnel(stream TunnelPart) -> stream TunnelPart as TunnelStream;
    }

    /// Methods of agents for other agents.
    service Neighbours for Agent (NeighboursClient, NeighboursServer) {
        "GetBlob" => get_blob(one BlobRequest) -> stream BlobPart as GetBlobStream;
    }

    /// Methods of controllers for balancers.
    service Balancers for Balancer (BalancersClient, BalancersServer) {
        "Session" => session(stream BalancerMessage) -> stream BalancerDirective as SessionStream;
    }

    /// Methods of controllers for machines that need a certificate or a new one.
    service Enrolment for Anybody (EnrolmentClient, EnrolmentServer) {
        "Join" => join(one JoinRequest) -> one JoinReply;
        "Renew" => renew(one RenewRequest) -> one RenewReply;
        "Revoked" => revoked(one RevokedRequest) -> one RevokedReply;
    }

    /// Methods of controllers for each other, except Raft.
    service Peers for Controller (PeersClient, PeersServer) {
        "Propose" => propose(one ProposeRequest) -> one ProposeReply;
        "Describe" => describe(one DescribeRequest) -> one Described;
        "ReadIndex" => read_index(one ReadIndexRequest) -> one ReadIndexReply;
        "Relay" => relay(one RelayBatch) -> one Relayed;
        "Rejoin" => rejoin(one RejoinRequest) -> one RejoinReply;
        "ChangeMembers" => change_members(one MembershipRequest) -> one MembershipReply;
        "Inspect" => inspect(one InspectRequest) -> one Inspected;
        "Measure" => measure(one MeasureRequest) -> one MeasuredReply;
        "Connected" => connected(one ConnectedRequest) -> one ConnectedReply;
        "Network" => network(one NetworkRequest) -> one NetworkReply;
        "ProbeTarget" => probe_target(one ProbeRequest) -> one ProbeReply;
        "EdgeProgress" => edge_progress(one EdgeProgressRequest) -> one EdgeProgress;
        "SealingKeys" => sealing_keys(one SealingKeysRequest) -> one SealingKeysReply;
        "HasBlob" => has_blob(one BlobRequest) -> one BlobPresence;
        "GetBlob" => get_blob(one BlobRequest) -> stream BlobPart as GetBlobStream;
        "PutBlob" => put_blob(stream BlobPart) -> one BlobStored;
        "OpenLog" => open_log(one LogRequest) -> stream LogChunk as OpenLogStream;
        "CreateAdminToken" => create_admin_token(one AdminTokenRequest) -> one AdminTokenReply;
        "Purge" => purge(one PurgeRequest) -> one Purged;
        "Audit" => audit(one AuditRequest) -> one AuditReply;
        "Requests" => requests(one RequestStatsRequest) -> one RequestStatsReply;
        "Usage" => usage(one UsageRequest) -> one UsageReply;
        "Scaling" => scaling(one ScalingRequest) -> one ScalingReply;
        "History" => history(one HistoryRequest) -> one HistoryReply;
        "OpenTail" => open_tail(one TailRequest) -> stream TailChunk as OpenTailStream;
        "OpenTerminal" => open_terminal(stream TerminalPart) -> stream TerminalPart as OpenTerminalStream;
        "Tunnel" => tunnel(stream TunnelPart) -> stream TunnelPart as TunnelStream;
    }

    /// Raft messages between controllers: openraft's types in envelopes.
    service Raft for Controller (RaftClient, RaftServer) {
        "Append" => append(stream RaftMessage) -> stream RaftMessage as AppendStream;
        "Vote" => vote(one RaftMessage) -> one RaftMessage;
        "PreVote" => pre_vote(one RaftMessage) -> one RaftMessage;
        "SnapshotOffer" => snapshot_offer(one RaftMessage) -> one RaftMessage;
        "Snapshot" => snapshot(stream RaftMessage) -> one RaftMessage;
        "CompareLogs" => compare_logs(one RaftMessage) -> one RaftMessage;
        "TransferLeader" => transfer_leader(one RaftMessage) -> one RaftMessage;
    }
}
