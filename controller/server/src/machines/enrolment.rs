//! The gRPC service that lets machines join with a token and renew their certificates.

use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use pontoon_api::ErrorCode;
use pontoon_core::command::AdmitMachine;
use pontoon_core::{Rejected, State, Trust};
use pontoon_enrol::role_of;
use pontoon_kit::pki::JoinText;
use pontoon_kit::{Peer, rpc, tls::Caller};
use pontoon_model::{BalancerName, ControllerName, Digest, HostName, MachineRole};
use pontoon_proto::services::Enrolment;
use pontoon_proto::{
    Admitted, Contact, JoinReply, JoinRequest, RenewReply, RenewRequest, RevokedReply, RevokedRequest, headers,
};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

use crate::audit::{AuditLog, JoinAttempt};
use crate::rest::{Failures, code_of};
use crate::sealing::SealingKeys;
use crate::trust::{SignError, certificate_for, roots};
use pontoon_consensus::{ProposeError, Proposer, Reads, StateFeed};

/// Concurrent requests: each costs a signature and a change of the state, and anybody may send one.
const MAX_CONCURRENT: usize = 32;

/// Largest certificate request in bytes: it holds a key and a signature.
const MAX_REQUEST: usize = 4 * 1024;

/// For this controller to catch up with the log.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct EnrolmentService {
    feed: StateFeed,
    reads: Reads,
    proposer: Proposer,
    sealing: SealingKeys,
    audit: AuditLog,
    refusals: Arc<Failures>,
    permits: Arc<Semaphore>,
}

/// Why no certificate was issued.
enum EnrolError {
    Refused(String),
    /// Refused when the command was applied to the state.
    Rejected(Rejected),
    Unavailable(String),
}

impl EnrolError {
    /// The error code for the audit log.
    fn code(&self) -> ErrorCode {
        match self {
            Self::Refused(_) => ErrorCode::Forbidden,
            Self::Rejected(rejected) => code_of(rejected.kind),
            Self::Unavailable(_) => ErrorCode::Unavailable,
        }
    }
}

impl From<SignError> for EnrolError {
    fn from(error: SignError) -> Self {
        match error {
            SignError::NotFounded | SignError::Sealed(_) => Self::Unavailable(error.to_string()),
            SignError::Pki(_) => Self::Refused(error.to_string()),
        }
    }
}

impl From<ProposeError> for EnrolError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Rejected(rejected) => Self::Rejected(rejected),
            error => Self::Unavailable(error.to_string()),
        }
    }
}

impl Enrolment for EnrolmentService {
    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinReply>, Status> {
        let from = rpc::anybody(&request).and_then(Caller::address);
        let request = request.into_inner();
        let (role, name) = (request.role, request.name.clone());
        let token = Digest(JoinText::hash_of(&request.secret)).short();
        let admitted = self.admit(request).await;
        let error = admitted.as_ref().err().map(EnrolError::code);
        // Anybody can send requests, so failed ones are recorded only up to a limit, which protects the disk.
        if error.is_none() || from.is_some_and(|from| self.refusals.is_recorded(from, Instant::now())) {
            self.audit.record_join(JoinAttempt { from, role, name, token, error });
        }
        let reply = match admitted {
            Ok(admitted) => JoinReply::Admitted(admitted.into()),
            Err(EnrolError::Refused(why)) => JoinReply::Refused { why },
            Err(EnrolError::Rejected(rejected)) => JoinReply::Refused { why: rejected.to_string() },
            Err(EnrolError::Unavailable(why)) => JoinReply::Unavailable { why },
        };
        Ok(Response::new(reply))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewReply>, Status> {
        let caller = rpc::anybody(&request).cloned();
        let presented = caller.as_ref().and_then(|caller| Some((caller.peer()?.clone(), Digest(caller.key()?.0))));
        let reply = match self.renew_certificate(presented, request.into_inner()).await {
            Ok((certificate, roots)) => RenewReply::Renewed { certificate, roots },
            Err(EnrolError::Refused(why)) => RenewReply::Refused { why },
            Err(EnrolError::Rejected(rejected)) => RenewReply::Refused { why: rejected.to_string() },
            Err(EnrolError::Unavailable(why)) => RenewReply::Unavailable { why },
        };
        Ok(Response::new(reply))
    }

    async fn revoked(&self, request: Request<RevokedRequest>) -> Result<Response<RevokedReply>, Status> {
        let state = self.feed.snapshot();
        let keys = state.trust().revoked().map(|row| row.key).collect();
        let mut response = Response::new(RevokedReply { keys });
        let from = rpc::anybody(&request).and_then(Caller::address);
        if let Some(from) = from.and_then(|from| MetadataValue::try_from(from.to_canonical().to_string()).ok()) {
            response.metadata_mut().insert(headers::SEEN_AT, from);
        }
        Ok(response)
    }
}

impl EnrolmentService {
    /// Creates the service.
    pub fn new(feed: StateFeed, reads: Reads, proposer: Proposer, sealing: SealingKeys, audit: AuditLog) -> Self {
        let refusals = Arc::new(Failures::default());
        Self { feed, reads, proposer, sealing, audit, refusals, permits: Arc::new(Semaphore::new(MAX_CONCURRENT)) }
    }

    async fn admit(&self, request: JoinRequest) -> Result<Admitted, EnrolError> {
        let _permit = self.permit(&request.request)?;
        check_name(request.role, &request.name).map_err(EnrolError::Refused)?;
        let secret = Digest(JoinText::hash_of(&request.secret));
        let state = self.state_with(|trust| trust.token(&secret).is_some()).await?;
        // Refused before anything is proposed, so that guessing tokens costs no log entries.
        if state.trust().token(&secret).is_none() {
            let why = "this token is not known: it was revoked, is used up, or belongs to another cluster";
            return Err(EnrolError::Rejected(Rejected::not_found(why)));
        }
        let signed = certificate_for((state.trust(), &self.sealing), request.role, &request.name, &request.request)?;
        let command = AdmitMachine {
            token: secret,
            role: request.role,
            name: request.name.clone(),
            site: request.site,
            key: signed.key,
            signed_by: signed.signed_by,
            certificate_ends: signed.ends,
        };
        self.proposer.propose(command.into()).await?;
        tracing::info!(role = %request.role, name = request.name, "a machine has joined the cluster");
        Ok(Admitted {
            certificate: signed.certificate,
            roots: roots(state.trust()),
            cluster: state.trust().founding().map(|founding| founding.cluster.clone()).unwrap_or_default(),
            controllers: contacts(&state),
        })
    }

    async fn renew_certificate(
        &self,
        presented: Option<(Peer, Digest)>,
        request: RenewRequest,
    ) -> Result<(String, String), EnrolError> {
        let _permit = self.permit(&request.request)?;
        check_name(request.role, &request.name).map_err(EnrolError::Refused)?;
        let belongs = |trust: &Trust| trust.machine(request.role, &request.name).is_some();
        let state = self.state_with(belongs).await?;
        let trust = state.trust();
        let signed = certificate_for((trust, &self.sealing), request.role, &request.name, &request.request)?;
        if trust.is_revoked(&signed.key) {
            return Err(EnrolError::Refused(
                "this machine's key was revoked; it must join again with a new one".to_owned(),
            ));
        }
        let known = trust.machine(request.role, &request.name);
        let own = Peer { role: role_of(request.role), id: request.name.clone() };
        // A certificate of the cluster's own authority that was issued before the state had a list of machines.
        let has_certificate = presented == Some((own, signed.key));
        match known {
            Some(row) if row.key == signed.key => {}
            None if has_certificate => {}
            Some(_) => {
                let why = format!("{} {} belongs to this cluster with another key", request.role, request.name);
                return Err(EnrolError::Refused(why));
            }
            None => {
                let why = format!(
                    "{} {} does not belong to this cluster; let it join with a token of `pontoon token create --role {}`",
                    request.role, request.name, request.role
                );
                return Err(EnrolError::Refused(why));
            }
        }
        self.proposer.propose(signed.to_command(request.role, request.name).into()).await?;
        Ok((signed.certificate, roots(trust)))
    }

    fn permit(&self, request: &[u8]) -> Result<tokio::sync::SemaphorePermit<'_>, EnrolError> {
        if request.len() > MAX_REQUEST {
            return Err(EnrolError::Refused(format!("a certificate request may have at most {MAX_REQUEST} bytes")));
        }
        self.permits.try_acquire().map_err(|_| {
            EnrolError::Unavailable("too many machines are enrolling at the same time; try again".to_owned())
        })
    }

    /// A state in which `found` holds, or else one with everything that was acknowledged before this call: a token may
    /// be used right after it was created, and at another controller.
    async fn state_with(&self, found: impl Fn(&Trust) -> bool) -> Result<Arc<State>, EnrolError> {
        let state = self.feed.snapshot();
        if found(state.trust()) {
            return Ok(state);
        }
        let index = self.reads.index().await.map_err(|error| EnrolError::Unavailable(error.to_string()))?;
        let behind = |_| {
            EnrolError::Unavailable("this controller has not caught up with the others; ask another one".to_owned())
        };
        timeout(CATCH_UP_TIMEOUT, self.feed.at(index)).await.map_err(behind)
    }
}

fn contacts(state: &State) -> Vec<Contact> {
    let contact = |row: &Arc<pontoon_model::Controller>| Contact {
        id: row.id,
        name: row.name.clone(),
        site: row.site.clone(),
        grpc: row.grpc,
        rest: row.rest,
    };
    state.controllers().map(contact).collect()
}

/// Refuses names that the role could not use.
fn check_name(role: MachineRole, name: &str) -> Result<(), String> {
    let checked = match role {
        MachineRole::Controller => ControllerName::from_str(name).map(drop),
        MachineRole::Agent => HostName::from_str(name).map(drop),
        MachineRole::Balancer => BalancerName::from_str(name).map(drop),
    };
    checked.map_err(|error| error.to_string())
}
