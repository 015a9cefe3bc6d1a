//! Checks a controller's request to join or to vote before it reaches the membership queue: its key must be recorded,
//! so that it can be revoked, and a voter must have every bundle and sealing key.

use std::sync::Arc;
use std::time::Duration;

use pontoon_core::command::NoteCertificate;
use pontoon_kit::{Role, rpc};
use pontoon_model::{ControllerName, Digest, MachineRole, Timestamp};
use pontoon_proto::{InspectRequest, Inspected, MembershipReply, MembershipRequest, SealingKeysRequest};
use tokio::time::{sleep, timeout};
use tonic::{Request, Status};

use crate::peers::PEER_TIMEOUT;
use crate::sealing;
use crate::trust::timestamp;
use pontoon_consensus::joining::members;
use pontoon_consensus::{Consensus, MembershipQueue, Peer, ProposeError, Proposer, StateFeed};

/// How often it is checked whether a learner has caught up.
const CHECK_EVERY: Duration = Duration::from_millis(50);

/// Handles membership requests: checks them, then passes them to the queue.
#[derive(Clone)]
pub(crate) struct Admission {
    pub(crate) queue: MembershipQueue,
    pub(crate) consensus: Arc<Consensus>,
    pub(crate) feed: StateFeed,
    pub(crate) proposer: Proposer,
}

/// The controller that sent a request, as identified by its certificate.
pub(crate) struct Requester {
    pub(crate) name: ControllerName,
    key: Digest,
    certificate_ends: Timestamp,
}

impl Requester {
    pub(crate) fn from_request<T>(request: &Request<T>) -> Result<Self, Status> {
        let peer = rpc::caller(request, Role::Controller)?;
        let caller = rpc::anybody(request);
        let presented = caller.and_then(|caller| Some((caller.key()?, caller.certificate_ends()?)));
        let (key, ends) = presented.ok_or_else(|| Status::unauthenticated("no client certificate"))?;
        let name = peer.id.parse();
        let name = name.map_err(|_| Status::permission_denied(format!("{peer} is not a controller's name")))?;
        Ok(Self { name, key: Digest(key.0), certificate_ends: timestamp(ends) })
    }
}

/// Why a request is not passed on.
enum Objection {
    /// Asking again does not help.
    Permanent(String),
    /// The controller asks again later.
    Temporary(String),
}

impl From<Objection> for MembershipReply {
    fn from(objection: Objection) -> Self {
        match objection {
            Objection::Permanent(why) => Self::Refused { why },
            Objection::Temporary(why) => Self::Wait { why },
        }
    }
}

impl Admission {
    /// Answers `Peers.ChangeMembers`.
    pub(crate) async fn answer(&self, requester: &Requester, request: MembershipRequest) -> MembershipReply {
        let leads = self.consensus.leadership().borrow().leading;
        let checked = match &request {
            // Only the leader checks; the queue of a follower refers to the leader.
            _ if !leads => Ok(()),
            MembershipRequest::Join { id, grpc, voter, empty } => match self.ensure_recorded(requester).await {
                Ok(()) if *voter => {
                    let known = self.consensus.peers().get(*id);
                    let follow = MembershipRequest::Join { id: *id, grpc: *grpc, voter: false, empty: *empty };
                    match members::answer(&self.queue, &requester.name, follow) {
                        // It joins as a learner first, and gets what a voter must have while it follows.
                        MembershipReply::Done => match self.check_data(known).await {
                            Ok(Some(learner)) if self.would_be_second_voter(&learner) => return MembershipReply::Done,
                            checked => checked.map(drop),
                        },
                        other => return other,
                    }
                }
                checked => checked,
            },
            MembershipRequest::Promote { name } => return self.promote(name).await,
            _ => Ok(()),
        };
        match checked {
            Ok(()) => members::answer(&self.queue, &requester.name, request),
            Err(objection) => objection.into(),
        }
    }

    /// For the leader. Repeat it until it is done.
    pub(crate) async fn promote(&self, name: &ControllerName) -> MembershipReply {
        let learner = self.consensus.peers().others().into_iter().find(|peer| peer.name() == name);
        match self.check_data(learner).await {
            Ok(_) => members::answer(&self.queue, name, MembershipRequest::Promote { name: name.clone() }),
            Err(objection) => objection.into(),
        }
    }

    /// Two voters stop when either fails, so it stays a learner until [`super::voters::VoterKeeper`] finds a third.
    fn would_be_second_voter(&self, learner: &Inspected) -> bool {
        learner.wants_vote && !self.consensus.peers().others().iter().any(Peer::is_voter)
    }

    /// Ensures that the state has a row for the requester's key. Without one, the member could not be shut out, neither
    /// by revoking it nor when the cluster is recovered without it. Joining with a token makes the row; this is for
    /// certificates that were issued elsewhere.
    async fn ensure_recorded(&self, requester: &Requester) -> Result<(), Objection> {
        let Requester { name, key, certificate_ends } = requester;
        let state = self.feed.snapshot();
        let trust = state.trust();
        // Assume the oldest authority, so that the certificate is renewed in time whichever signed it.
        let oldest = trust.authorities().first().map(|row| row.fingerprint);
        let (Some(_), Some(signed_by)) = (trust.founding(), oldest) else { return Ok(()) };
        match trust.machine(MachineRole::Controller, name.as_str()) {
            Some(row) if row.key == *key => return Ok(()),
            Some(_) => {
                return Err(Objection::Permanent(format!(
                    "another machine is already registered as controller {name}, with another key; if that one is gone, run `pontoon \
                     controller remove {name}` first"
                )));
            }
            None => {}
        }
        let (role, name) = (MachineRole::Controller, name.to_string());
        let note = NoteCertificate { role, name, key: *key, signed_by, certificate_ends: *certificate_ends };
        match self.proposer.propose(note.into()).await {
            Ok(_) => Ok(()),
            Err(ProposeError::Rejected(why)) => Err(Objection::Permanent(why.to_string())),
            Err(error) => Err(Objection::Temporary(format!("its certificate cannot be recorded yet: {error}"))),
        }
    }

    /// Checks that a learner has every source and bundle that the state refers to now, since every voter is expected
    /// to. Returns what it has said of itself.
    async fn check_data(&self, learner: Option<Peer>) -> Result<Option<Inspected>, Objection> {
        let Some(peer) = learner.filter(|peer| !peer.is_voter()) else { return Ok(None) };
        let name = peer.name();
        let now = self.feed.snapshot().index();
        // Wait until it has applied the current state, which may refer to a new bundle.
        let reply = timeout(PEER_TIMEOUT, async {
            loop {
                let status = peer.client().inspect(InspectRequest { from: self.consensus.id() }).await?.into_inner();
                if status.applied >= now {
                    return Ok::<_, Status>(status);
                }
                sleep(CHECK_EVERY).await;
            }
        });
        let status: Inspected = match reply.await {
            Ok(Ok(status)) => status,
            Ok(Err(_)) | Err(_) => {
                return Err(Objection::Temporary(format!(
                    "{name} does not answer or has not caught up, so it is unknown whether it has all bundles"
                )));
            }
        };
        match status.missing_blobs {
            0 => self.check_keys(&peer).await.map(|()| Some(status)),
            missing => Err(Objection::Temporary(format!("{name} still has to fetch {missing} sources and bundles"))),
        }
    }

    /// Checks that a learner has every sealing key, which a majority of the voters must have.
    async fn check_keys(&self, peer: &Peer) -> Result<(), Objection> {
        let request = SealingKeysRequest { from: self.consensus.id(), offered: None };
        let reply = match timeout(PEER_TIMEOUT, peer.client().sealing_keys(request)).await {
            Ok(Ok(reply)) => reply.into_inner(),
            Ok(Err(_)) | Err(_) => {
                return Err(Objection::Temporary(format!("{} does not report which sealing keys it has", peer.name())));
            }
        };
        let has: Vec<_> = reply.keys.iter().filter_map(sealing::id_of_sent).collect();
        let state = self.feed.snapshot();
        match state.trust().sealing_keys().iter().filter(|row| !has.contains(&row.id)).count() {
            0 => Ok(()),
            missing => Err(Objection::Temporary(format!("{} still lacks {missing} sealing keys", peer.name()))),
        }
    }
}
