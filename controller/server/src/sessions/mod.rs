//! Sessions of the agents and balancers that are connected to this controller, whether it leads or not. Assignments and
//! routes come from this controller's own copy of the state; heartbeats and acknowledgements go to the leader.

mod agent_blobs;
mod agents;
mod balancers;
mod callbacks;
mod clones;
pub(crate) mod command;
mod connected;
mod directory;
mod edge;
pub(crate) mod empty_databases;
mod known;
mod logs;
mod members;
mod overwritten;
mod peering;
mod pieces;
mod relay;
mod reports;
pub(crate) mod requests;
mod routes;
mod runtimes;
mod sources;
mod tables;
mod tails;
mod terminals;
mod tunnels;
pub(crate) mod usage;

pub use agents::AgentsService;
pub use balancers::BalancersService;
pub(crate) use command::Printed;
pub use connected::ConnectedMachines;
pub use directory::AgentDirectory;
pub use known::{ControllersFeed, HostsFeed, publish_controllers, publish_hosts};
pub use logs::{LogError, Logs};
pub use relay::{Heartbeats, Relay};
pub use runtimes::{RuntimesFeed, publish_runtimes};
pub use sources::{BalancerSourcesFeed, publish_balancer_sources};
pub use tables::{TableFeed, publish_tables};
pub use tails::Tails;
pub use terminals::{TerminalError, TerminalStream, Terminals};
pub use tunnels::Tunnels;
pub(crate) use tunnels::send_to_host;

use std::sync::Arc;
use std::time::Duration;

use pontoon_core::Trust;
use pontoon_kit::{KeyId, rpc};
use pontoon_model::Digest;
use pontoon_proto::TrustUpdate;
use tokio::sync::{mpsc, watch};
use tonic::{Request, Status};

use crate::trust::TrustUpdates;
use pontoon_consensus::Leadership;

/// For the first message, for registering the machine and for each send: long enough to outlast an election.
const SESSION_TIMEOUT: Duration = Duration::from_secs(5);
/// After this long without a leader, a controller sends its agents and balancers to another controller.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(1);
/// A machine that was sent to another controller has this long to leave before its session ends.
const LEAVE_GRACE: Duration = Duration::from_secs(1);
/// Queued directives per machine. Each holds the whole state of its kind, so more than a few mean that the machine does
/// not read.
const OUTBOX_CAPACITY: usize = 16;

/// The public key of the client certificate.
fn key_of<T>(request: &Request<T>) -> Option<Digest> {
    rpc::anybody(request)?.key().map(|KeyId(key)| Digest(key))
}

/// Sends a machine the trusted roots and revoked keys, at once and whenever they change.
async fn push_trust<D>(
    mut trust: watch::Receiver<Arc<Trust>>,
    mut trust_updates: TrustUpdates,
    outbox: &mpsc::Sender<Result<D, Status>>,
    directive: impl Fn(TrustUpdate) -> D,
) -> Result<(), Status> {
    loop {
        let newest = trust.borrow_and_update().clone();
        if let Some(now) = trust_updates.next(&newest) {
            let pushed = outbox.send_timeout(Ok(directive(now)), SESSION_TIMEOUT).await;
            pushed.map_err(|_| Status::deadline_exceeded("the machine does not read its trust updates"))?;
        }
        if trust.changed().await.is_err() {
            // The consensus has ended, and sessions end with it.
            return std::future::pending().await;
        }
    }
}

/// Returns when there has been no leader for [`LEADERLESS_TIMEOUT`].
async fn wait_until_leaderless(mut leadership: watch::Receiver<Leadership>) {
    loop {
        if leadership.wait_for(|now| now.leader.is_none()).await.is_err() {
            break;
        }
        let led = async { leadership.wait_for(|now| now.leader.is_some()).await.map(drop) };
        match tokio::time::timeout(LEADERLESS_TIMEOUT, led).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => break,
            Err(_) => return,
        }
    }
    // The node is stopping; sessions end with it.
    std::future::pending().await
}

/// The level of a new session. A machine that is too old for one holds the migration of its cluster back.
fn level_of(
    levels: &pontoon_consensus::Levels,
    role: &str,
    peer: &pontoon_kit::Peer,
    headers: &tonic::metadata::MetadataMap,
) -> Result<u32, Status> {
    pontoon_proto::session::level_of(headers).map_err(|old| {
        let machine = format!("{role} {}", peer.id);
        levels.note_older_machine(machine.clone());
        old.refusal(&machine)
    })
}
