//! The fields of BuildKit's gRPC messages that Pontoon uses. Their numbers are those of its `control.proto`, `secrets.proto`, `auth.proto` and
//! `upload.proto`.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

#[derive(Clone, Message)]
pub(super) struct SolveRequest {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    /// Read by versions before 0.13, instead of `exporters`.
    #[prost(string, tag = "3")]
    pub(super) exporter: String,
    #[prost(string, tag = "5")]
    pub(super) session: String,
    #[prost(string, tag = "6")]
    pub(super) frontend: String,
    #[prost(btree_map = "string, string", tag = "7")]
    pub(super) options: BTreeMap<String, String>,
    #[prost(message, optional, tag = "8")]
    pub(super) cache: Option<()>,
    #[prost(message, repeated, tag = "13")]
    pub(super) exporters: Vec<Named>,
}

#[derive(Clone, Message)]
pub(super) struct SolveResponse {
    #[prost(btree_map = "string, string", tag = "1")]
    pub(super) exported: BTreeMap<String, String>,
}

/// An exporter, or a request for the status of a build, a secret or the login for a host.
#[derive(Clone, Message)]
pub(super) struct Named {
    #[prost(string, tag = "1")]
    pub(super) name: String,
}

/// A secret, or a part of a stream.
#[derive(Clone, Message)]
pub(super) struct Data {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) data: Bytes,
}

#[derive(Clone, Message)]
pub(super) struct Credentials {
    #[prost(string, tag = "1")]
    pub(super) username: String,
    #[prost(string, tag = "2")]
    pub(super) password: String,
}

#[derive(Clone, Message)]
pub(super) struct Health {
    #[prost(bool, tag = "1")]
    pub(super) is_serving: bool,
}

#[derive(Clone, Message)]
pub(super) struct Status {
    #[prost(message, repeated, tag = "1")]
    pub(super) steps: Vec<Step>,
    #[prost(message, repeated, tag = "3")]
    pub(super) logs: Vec<Log>,
}

#[derive(Clone, Message)]
pub(super) struct Step {
    #[prost(string, tag = "1")]
    pub(super) digest: String,
    #[prost(string, tag = "3")]
    pub(super) name: String,
    #[prost(bool, tag = "4")]
    pub(super) is_cached: bool,
    #[prost(message, optional, tag = "5")]
    pub(super) started: Option<()>,
}

#[derive(Clone, Message)]
pub(super) struct Log {
    /// The digest of its step.
    #[prost(string, tag = "1")]
    pub(super) step: String,
    #[prost(bytes = "vec", tag = "4")]
    pub(super) text: Vec<u8>,
}
