//! The gRPC service between controllers, apart from Raft. [`pontoon_consensus::Peers`] holds their addresses and
//! connections.

mod admin_token;
mod admission;
mod inspect;
mod service;

pub use admin_token::{AdminTokenError, create_admin_token};
pub(crate) use inspect::{
    PeerStatus, connected_all, edge_progress_all, history_of, inspect, inspect_all, measure_all, release_storage_all,
    requests_all, scaling_of, sealing_keys_all, usage_all,
};
pub use service::PeersService;
