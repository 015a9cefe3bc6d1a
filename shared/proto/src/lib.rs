//! gRPC between the machines of a cluster: messages, clients and servers.
//!
//! Every message is a Rust type with a kind and a feature level ([`mod@pontoon_model::wire`]). The test in `golden.rs` checks
//! that their bytes do not change.

pub mod agents;
pub mod backups;
pub mod balancers;
pub mod blobs;
pub mod busy;
pub mod drills;
pub mod enrolment;
pub mod grpc;
pub mod headers;
pub mod known;
pub mod logs;
pub mod members;
pub mod methods;
pub mod mirror;
pub mod network;
pub mod observed;
pub mod peers;
pub mod raft;
pub mod requests;
pub mod services;
pub mod session;
pub mod terminals;
pub mod tunnels;
pub mod usage;
pub mod volumes;

#[cfg(test)]
mod golden;

pub use agents::{AgentDirective, AgentHello, AgentMessage, AppList, BalancerSources, BuildReport, Heartbeat};
pub use balancers::{
    BalancerAck, BalancerDirective, BalancerHello, BalancerMessage, EdgeDelta, PortReport, RouteDelta, RoutePiece,
    SourceReport,
};
pub use blobs::{BlobPart, BlobPresence, BlobRequest, BlobStored};
pub use busy::BusyServos;
pub use enrolment::{
    Admitted, Contact, JoinReply, JoinRequest, RenewReply, RenewRequest, RevokedReply, RevokedRequest, TrustUpdate,
};
pub use known::{KnownController, KnownControllers};
pub use logs::{LogChunk, LogEnd, LogLine, LogPushed, LogRequest, LogSource};
pub use members::{
    ConnectedMachine, ConnectedReply, ConnectedRequest, EdgeProgress, EdgeProgressRequest, InspectRequest, Inspected,
    MeasureRequest, MeasuredReply, MembershipReply, MembershipRequest,
};
pub use methods::{METHODS, MayCall, may_call};
pub use peers::{
    AdminTokenReply, AdminTokenRequest, AuditReply, AuditRequest, DescribeRequest, Described, ProposeReply,
    ProposeRequest, PurgeRequest, Purged, ReadIndexReply, ReadIndexRequest, RejoinReply, RejoinRequest, RelayBatch,
    Relayed, SealingKeysReply, SealingKeysRequest,
};
pub use raft::RaftMessage;
pub use requests::{
    AppReport, LATENCY_BOUNDS, REPORT_EVERY, RequestCounts, RequestLine, RequestReport, RequestStatsReply,
    RequestStatsRequest, RequestsRow, ServoLoad, TailChunk, TailRequest,
};
pub use terminals::{ClientTerminal, TerminalPart, TerminalRequest};
pub use tunnels::{DumpOrder, Purpose, Transfer, Tunnel, TunnelAnswer, TunnelPart, TunnelRequest};
pub use usage::{
    BaseImageAge, HistoryReply, HistoryRequest, HostUsage, ReportedUsage, ScalingReply, ScalingRequest, ServoUsage,
    TagCheck, USAGE_EVERY, UsageReply, UsageRequest,
};

pontoon_model::kinds!(Proto);

/// Limit for tonic: the largest payload with its envelope header.
pub const MAX_MESSAGE_BYTES: usize = pontoon_model::wire::MAX_PAYLOAD + pontoon_model::wire::HEADER_LEN;
