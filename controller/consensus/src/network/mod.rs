//! Raft between controllers: gRPC over mTLS, one connection per peer and purpose, and a deadline for every request.

mod compare;
mod connection;
mod continuity;
mod crashed_leader;
mod heartbeats;
pub(super) mod link;
mod message;
mod sender;
mod server;
#[cfg(test)]
pub(super) mod tap;
mod throttle;
mod transfer;
mod warm;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use openraft::RaftNetworkFactory;
use pontoon_kit::Credentials;
use pontoon_proto::services::RaftClient;
use tonic::transport;

pub(super) use self::compare::Comparer;
pub(super) use self::connection::Connection;
pub(super) use self::continuity::Continuity;
use self::link::Link;
pub(super) use self::sender::MemberNames;
pub use self::server::{Admission, LastHeard, RaftService};
pub(super) use self::warm::keep_warm;
use super::addresses::Addresses;
use super::types::{Peer, TypeConfig};

/// Separate connections, so that heartbeats and snapshots do not wait behind entries, nor entries behind a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Purpose {
    Entries,
    Heartbeats,
    Snapshots,
}

/// Connects to the other controllers, and keeps the connections when the leader changes.
#[derive(Clone)]
pub(super) struct Network {
    shared: Arc<Shared>,
}

struct Shared {
    id: u64,
    credentials: Credentials,
    addresses: Addresses,
    continuity: Continuity,
    channels: Mutex<HashMap<(u64, SocketAddr, Purpose), Link>>,
}

impl Network {
    pub(super) fn new(id: u64, credentials: Credentials, addresses: Addresses) -> Self {
        let (continuity, channels) = Default::default();
        Self { shared: Arc::new(Shared { id, credentials, addresses, continuity, channels }) }
    }

    pub(super) fn continuity(&self) -> &Continuity {
        &self.shared.continuity
    }

    fn connection(&self, target: u64, node: &Peer, purpose: Purpose) -> Connection {
        Connection::new(self.clone(), target, node.grpc, purpose)
    }

    fn client(&self, key: (u64, SocketAddr, Purpose)) -> Result<RaftClient<Link>, transport::Error> {
        let mut channels = self.shared.channels.lock().unwrap_or_else(PoisonError::into_inner);
        let channel = match channels.get(&key) {
            Some(channel) => channel.clone(),
            None => {
                let channel = link::open(key.1, &self.shared.credentials)?;
                channels.insert(key, channel.clone());
                channel
            }
        };
        Ok(RaftClient::new(channel)
            .max_decoding_message_size(pontoon_proto::MAX_MESSAGE_BYTES)
            .max_encoding_message_size(pontoon_proto::MAX_MESSAGE_BYTES))
    }

    /// Closes the connections to all controllers except `members`, so that removed ones are not called any more.
    fn keep_only(&self, members: &[u64]) {
        let mut channels = self.shared.channels.lock().unwrap_or_else(PoisonError::into_inner);
        channels.retain(|(id, _, _), _| members.contains(id));
    }

    /// Drops a connection, so that the next request makes a new one, to another address if one is known: after a
    /// timeout the old connection may be dead without having noticed.
    fn forget(&self, key: (u64, SocketAddr, Purpose)) {
        self.shared.addresses.mark_failed(key.0, key.1);
        self.shared.channels.lock().unwrap_or_else(PoisonError::into_inner).remove(&key);
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, node: &Peer) -> Connection {
        self.connection(target, node, Purpose::Entries)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Peer) -> Connection {
        self.connection(target, node, Purpose::Heartbeats)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Peer) -> Connection {
        self.connection(target, node, Purpose::Snapshots)
    }
}
