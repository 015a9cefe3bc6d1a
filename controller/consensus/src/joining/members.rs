//! How a controller joins, how it notices that it was removed, and how requests for changes of the membership reach the
//! leader.

use std::net::SocketAddr;
use std::time::Duration;

use pontoon_model::{ControllerId, ControllerName};
use pontoon_proto::services::PeersClient;
use pontoon_proto::{MembershipReply, MembershipRequest};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Request;

use super::hint;
use super::retry::{Reply, ask_until_done};
use crate::{Change, Consensus, Joining, Leadership, Link, MembershipQueue, Peers, Progress};

/// Timeout of a request; the leader answers from memory.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval at which the progress of a change is polled, since a person waits for it.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// After this time without a leader a controller asks whether it is still a member; an election is over by then.
const NO_LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// A leader that is cut off steps down after two longest election timeouts, a few seconds at most. After this time its
/// answer must be true.
const CUT_OFF_LIMIT: Duration = Duration::from_secs(15);
/// Pause between two rounds of asking.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Why a change of the membership was not made, or not yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembersError {
    /// The change is impossible.
    #[error("{0}")]
    Refused(String),
    /// There is no such member.
    #[error("{0}")]
    Unknown(String),
    #[error("{0}")]
    NoLeader(String),
    /// The change is still in progress; the text says how far it is.
    #[error("the change is still in progress: {0}")]
    NotDone(String),
}

/// The `Peers.ChangeMembers` handler: answers the controller called `name`.
pub fn answer(queue: &MembershipQueue, name: &ControllerName, request: MembershipRequest) -> MembershipReply {
    let progress = match request {
        MembershipRequest::Join { id, grpc, voter, empty } => {
            queue.ask(&Change::Join(Joining { id, name: name.clone(), grpc, voter, empty }))
        }
        MembershipRequest::Promote { name } => queue.ask(&Change::Promote { name }),
        MembershipRequest::Demote { name } => queue.ask(&Change::Demote { name }),
        MembershipRequest::Remove { name, force } => queue.ask(&Change::Remove { name, force }),
        MembershipRequest::Transfer { to } => queue.ask(&Change::Transfer { to }),
        MembershipRequest::IsMember { id } => queue.standing(id),
    };
    match progress {
        Progress::NotLeader(leader) => MembershipReply::NotLeader { leader },
        Progress::Done => MembershipReply::Done,
        Progress::Wait(why) => MembershipReply::Wait { why },
        Progress::Refused(why) => MembershipReply::Refused { why },
        Progress::Unknown(why) => MembershipReply::Unknown { term: queue.term(), why },
    }
}

/// Notes the address of the controller `name`, which it sends along with `request` when it hears no leader.
pub fn note_address(queue: &MembershipQueue, name: &ControllerName, request: &Request<MembershipRequest>) {
    if let (MembershipRequest::IsMember { id }, Some(address)) = (request.get_ref(), hint::sender(request.metadata())) {
        queue.announce(name, *id, address);
    }
}

/// The answer, and the leader's address if it has one.
type Answered = (MembershipReply, Option<SocketAddr>);

async fn ask(client: PeersClient<Link>, request: &MembershipRequest) -> Result<Answered, String> {
    send(client, Request::new(request.clone())).await
}

async fn send(mut client: PeersClient<Link>, mut request: Request<MembershipRequest>) -> Result<Answered, String> {
    request.set_timeout(REQUEST_TIMEOUT);
    match client.change_members(request).await {
        Ok(reply) => {
            let leader = hint::leader(reply.metadata());
            Ok((reply.into_inner(), leader))
        }
        Err(status) => Err(status.message().to_owned()),
    }
}

/// Forwards requests for changes of the membership to the leader.
#[derive(Clone)]
pub struct Members {
    pub own: ControllerName,
    pub id: ControllerId,
    pub queue: MembershipQueue,
    pub leadership: watch::Receiver<Leadership>,
    pub peers: Peers,
}

impl Members {
    /// Asks the leader until the change is done, for `patience` at most.
    pub async fn carry_out(&self, request: &MembershipRequest, patience: Duration) -> Result<(), MembersError> {
        let deadline = Instant::now() + patience;
        let mut how_far = "there is no leader, or it cannot be reached".to_owned();
        let (mut asked, mut accepted_by) = (None, None);
        loop {
            // A controller that is being removed no longer hears of a leader: it asks the last one it knew.
            let leader = self.leadership.borrow().leader.or(asked);
            if let Some(leader) = leader {
                let to_anybody = matches!(request, MembershipRequest::Transfer { to: None });
                if to_anybody && accepted_by.is_some_and(|by| by != leader) {
                    return Ok(());
                }
                asked = Some(leader);
                match self.ask(leader, request).await {
                    Ok(MembershipReply::Done) => return Ok(()),
                    Ok(MembershipReply::Wait { why }) => {
                        accepted_by.get_or_insert(leader);
                        how_far = why;
                    }
                    Ok(MembershipReply::Refused { why }) => return Err(MembersError::Refused(why)),
                    Ok(MembershipReply::Unknown { why, .. }) => {
                        let removed = matches!(request, MembershipRequest::Remove { .. }) && accepted_by.is_some();
                        return if removed { Ok(()) } else { Err(MembersError::Unknown(why)) };
                    }
                    Ok(MembershipReply::NotLeader { leader }) => asked = leader,
                    Err(why) => how_far = format!("the request to the leader {leader} failed: {why}"),
                }
            }
            if timeout_at(deadline, sleep(POLL_INTERVAL)).await.is_err() {
                let accepted = accepted_by.is_some();
                return Err(if accepted { MembersError::NotDone(how_far) } else { MembersError::NoLeader(how_far) });
            }
        }
    }

    async fn ask(&self, leader: ControllerId, request: &MembershipRequest) -> Result<MembershipReply, String> {
        if leader == self.id {
            return Ok(answer(&self.queue, &self.own, request.clone()));
        }
        let peer = self.peers.get(leader).ok_or("its address is not known here")?;
        ask(peer.client(), request).await.map(|(reply, _)| reply)
    }
}

/// Asks to join until this controller is a member; then, if it is to be a `voter`, waits for `ready` and asks to vote.
/// An error is final.
pub async fn join(
    consensus: &Consensus,
    own: SocketAddr,
    voter: bool,
    ready: impl Future<Output = ()>,
) -> Result<(), String> {
    let request = |voter| {
        let empty = consensus.position().last == 0;
        MembershipRequest::Join { id: consensus.id(), grpc: own, voter, empty }
    };
    request_until_done(consensus, own, || request(false), "is not a member yet").await?;
    if voter {
        ready.await;
        request_until_done(consensus, own, || request(true), "is not a voter yet").await?;
    }
    // From now on it is a member until somebody removes it.
    consensus.settle().await.map_err(|error| error.to_string())?;
    tracing::info!(id = %consensus.id(), voter, "this controller is a member of the cluster");
    Ok(())
}

async fn request_until_done(
    consensus: &Consensus,
    own: SocketAddr,
    request: impl Fn() -> MembershipRequest,
    not_yet: &str,
) -> Result<(), String> {
    let connections = consensus.connections();
    let ask = |address| {
        let (client, request) = (connections.client(address), request());
        async move {
            let (reply, leader) = ask(client.map_err(|error| error.to_string())?, &request).await?;
            if matches!(reply, MembershipReply::Done | MembershipReply::Wait { .. }) {
                consensus.let_in();
            }
            Ok(match reply {
                MembershipReply::Done => Reply::Done,
                MembershipReply::Wait { why } => Reply::Wait(why),
                MembershipReply::Refused { why } | MembershipReply::Unknown { why, .. } => Reply::Refused(why),
                MembershipReply::NotLeader { .. } => Reply::NotLeader(leader),
            })
        }
    };
    ask_until_done(own, || known(consensus, own), ask, not_yet).await
}

/// The controllers that may know the leader: current members, those in the configuration, and the members of the last
/// run.
fn known(consensus: &Consensus, own: SocketAddr) -> Vec<(String, SocketAddr)> {
    let members = consensus.members().into_iter().filter(|member| member.id != consensus.id());
    let mut known: Vec<(String, SocketAddr)> = members.map(|member| (member.name.to_string(), member.grpc)).collect();
    for contact in consensus.connections().contacts(own) {
        if known.iter().all(|(name, address)| *name != contact.0 && *address != contact.1) {
            known.push(contact);
        }
    }
    known
}

/// Returns when this controller is no longer a member, with the reason. While it hears no leader, it asks the others
/// and tells them its address `own`: it may have moved, and then the leader connects to the new address.
/// Only a leader's answer counts, and only if its term is not older than the newest that this controller has seen, or
/// if the same answer comes for longer than a leader can be cut off without noticing: a leader that was cut off may not
/// know yet that this controller is a member.
pub async fn removed(consensus: &Consensus, own: SocketAddr) -> String {
    let mut leadership = consensus.leadership();
    let mut unknown_since: Option<Instant> = None;
    loop {
        if leadership.wait_for(|now| now.leader.is_none()).await.is_err() {
            // The consensus has stopped, and reports the reason itself.
            return std::future::pending().await;
        }
        let led = async { leadership.wait_for(|now| now.leader.is_some()).await.is_ok() };
        if tokio::time::timeout(NO_LEADER_TIMEOUT, led).await.is_ok() {
            unknown_since = None;
            continue;
        }
        let request = MembershipRequest::IsMember { id: consensus.id() };
        let (mut others, mut at) = (known(consensus, own), 0);
        while let Some((name, address)) = others.get(at).cloned() {
            at += 1;
            let Ok(client) = consensus.connections().client(address) else { continue };
            let answer = send(client, hint::with_sender(request.clone(), own)).await;
            // Another controller may have heard where the leader is.
            if let Ok((MembershipReply::NotLeader { .. }, leader)) = &answer {
                hint::follow(&mut others, leader.filter(|leader| *leader != own));
            }
            match answer.map(|(reply, _)| reply) {
                Ok(MembershipReply::Unknown { term, why }) => {
                    let since = *unknown_since.get_or_insert_with(Instant::now);
                    if term >= consensus.position().term || since.elapsed() > CUT_OFF_LIMIT {
                        return format!("{name}: {why}");
                    }
                }
                Ok(MembershipReply::Done) => unknown_since = None,
                _ => {}
            }
        }
        sleep(RETRY_PAUSE).await;
    }
}
