//! Rejoining after a data loss: a controller whose store is lost or damaged may not vote with what is left. It asks the
//! others for permission, sets the store aside, and comes back with a new id.
//!
//! Only a leader may give permission, and only while a quorum of the voters is alive without the asking controller. So
//! a majority never gives up its stores, whatever happened to the disks: that takes a person.

use std::net::SocketAddr;
use std::time::Duration;

use pontoon_model::ControllerName;
use pontoon_proto::services::RaftServer;
use pontoon_proto::{RejoinReply, RejoinRequest};
use tonic::{Request, Response};

use super::hint;
use super::retry::{Reply, ask_until_done};
use crate::{
    Change, Connections, Consensus, ConsensusConfig, ConsensusError, MembershipQueue, Progress, RaftService,
    Replacement,
};

/// Timeout of a request; the leader answers from memory or after a round of heartbeats.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a controller that lost its store does not start.
#[derive(Debug, thiserror::Error)]
pub enum RejoinError {
    #[error("this controller's store is lost or damaged ({loss}), and it may not rejoin automatically: {why}")]
    Refused {
        loss: String,
        /// The answer of the other controllers.
        why: String,
    },
    #[error("consensus failed")]
    Consensus(#[from] ConsensusError),
}

/// Once the others allow it, sets aside the store that failed with `loss` and starts with an empty one and a new id,
/// which is not a member until [`replace_old_id`] is done.
pub async fn start_with_new_id(
    config: ConsensusConfig,
    own: SocketAddr,
    loss: ConsensusError,
) -> Result<(Consensus, RaftServer<RaftService>), RejoinError> {
    let loss = loss.to_string();
    tracing::error!("{loss}");
    let allowed =
        ask_others(&Connections::new(&config), own, &RejoinRequest::May, "may not set its store aside yet").await;
    allowed.map_err(|why| RejoinError::Refused { loss, why })?;
    let (aside, new) = Consensus::set_aside(&config).await?;
    tracing::warn!(%new, aside = %aside.display(), "the store was set aside; this controller rejoins under a new id");
    Ok(Consensus::start(config).await?)
}

/// Asks until the new id has replaced the old one in the membership, as a voter if the old one was one; an error is
/// final.
pub async fn replace_old_id(consensus: &Consensus, own: SocketAddr) -> Result<(), String> {
    if !consensus.peers().is_voter() {
        let request = RejoinRequest::Replace { new: consensus.id(), grpc: own };
        ask_others(&consensus.connections(), own, &request, "is not a member under its new id yet").await?;
        tracing::info!(id = %consensus.id(), "this controller is a member again, under its new id");
    }
    Ok(())
}

async fn ask_others(
    connections: &Connections,
    own: SocketAddr,
    request: &RejoinRequest,
    not_yet: &str,
) -> Result<(), String> {
    ask_until_done(own, || connections.contacts(own), |address| ask(connections, address, request), not_yet).await
}

async fn ask(connections: &Connections, address: SocketAddr, request: &RejoinRequest) -> Result<Reply, String> {
    let mut client = connections.client(address).map_err(|error| error.to_string())?;
    let mut request = Request::new(request.clone());
    request.set_timeout(REQUEST_TIMEOUT);
    let reply = client.rejoin(request).await.map_err(|status| status.message().to_owned())?;
    let leader = hint::leader(reply.metadata());
    Ok(match reply.into_inner() {
        RejoinReply::Yes => Reply::Done,
        RejoinReply::Wait { why } => Reply::Wait(why),
        RejoinReply::Refused { why } => Reply::Refused(why),
        RejoinReply::NotLeader { .. } => Reply::NotLeader(leader),
    })
}

/// The `Peers.Rejoin` handler: answers the controller called `name`.
pub async fn answer(queue: &MembershipQueue, name: &ControllerName, request: RejoinRequest) -> Response<RejoinReply> {
    let progress = match request {
        RejoinRequest::May => queue.may_be_replaced(name).await.err().unwrap_or(Progress::Done),
        RejoinRequest::Replace { new, grpc } => {
            queue.ask(&Change::Replace(Replacement { new, name: name.clone(), grpc }))
        }
    };
    let reply = match progress {
        Progress::NotLeader(leader) => RejoinReply::NotLeader { leader },
        Progress::Done => RejoinReply::Yes,
        Progress::Wait(why) => RejoinReply::Wait { why },
        Progress::Refused(why) | Progress::Unknown(why) => RejoinReply::Refused { why },
    };
    hint::with_leader(reply, queue.leader_address())
}
