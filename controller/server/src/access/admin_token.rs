//! A new admin token for whoever can read a controller's key, after all admin tokens were lost.
//!
//! This grants nothing new: that key can propose any command already.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use pontoon_consensus::Consensus;
use pontoon_core::command;
use pontoon_kit::{Credentials, Identity, Role, rpc};
use pontoon_model::{ControllerName, Digest, Scope, TokenId};
use pontoon_proto::AdminTokenRequest;
use pontoon_proto::services::PeersClient;
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::audit::AuditLog;
use crate::causes::with_causes;
use crate::config::Config;
use crate::error::ControllerError;

/// For the controller to apply the committed token; longer than an election.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// For the whole request: longer than a proposal with all its retries, plus [`APPLY_TIMEOUT`].
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum AdminTokenError {
    #[error("cannot use this controller's key; run this as root on the controller's machine")]
    Key(#[from] pontoon_kit::PkiError),
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error("the running controller is older than this program; restart it, then run this again")]
    TooOld,
    #[error(
        "the controller at {address} did not confirm a new token: {why}. Check that it runs and reaches a majority of the \
         controllers, then run this again"
    )]
    Failed { address: SocketAddr, why: String },
}

/// Asks the running controller of `config` to make `token` an admin token. Returns once that controller accepts it.
pub async fn create_admin_token(config: &Config, token: &str) -> Result<TokenId, AdminTokenError> {
    let credentials = Credentials::new(Identity::load(&config.tls_dir)?)?;
    let address = local_address(config.grpc);
    let channel = rpc::channel(address, Role::Controller, &credentials).map_err(ControllerError::from)?;
    let request = AdminTokenRequest { hash: Digest::of(token.as_bytes()) };
    let why = match timeout(REQUEST_TIMEOUT, PeersClient::new(channel).create_admin_token(request)).await {
        Ok(Ok(reply)) => return Ok(reply.into_inner().id),
        Ok(Err(status)) if status.code() == Code::Unimplemented => return Err(AdminTokenError::TooOld),
        Ok(Err(status)) => std::error::Error::source(&status).map_or_else(|| status.message().to_owned(), with_causes),
        Err(_) => format!("no response within {} s", REQUEST_TIMEOUT.as_secs()),
    };
    Err(AdminTokenError::Failed { address, why })
}

/// Where a listener is reached from its own machine.
fn local_address(listen: SocketAddr) -> SocketAddr {
    match listen.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, listen.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, listen.port()).into(),
        _ => listen,
    }
}

/// Creates the token, and records the attempt in the audit log.
pub(crate) async fn add_admin_token(
    consensus: &Consensus,
    audit: &AuditLog,
    own: &ControllerName,
    hash: Digest,
) -> Result<TokenId, Status> {
    let (name, scopes) = ("recovery".to_owned(), [Scope::Admin].into());
    let create = command::CreateApiToken { hash, name, scopes, ttl: None };
    let created = async {
        let (_, index) = consensus.proposer().propose(create.into()).await.map_err(|error| error.to_string())?;
        let state = timeout(APPLY_TIMEOUT, consensus.feed().at(index)).await;
        let state = state.map_err(|_| format!("controller {own} is behind the others"))?;
        let token = state.api_token_of(&hash).ok_or("the token was revoked right away")?;
        Ok::<_, String>((token.clone(), index))
    };
    let created = created.await;
    audit.record_admin_token(created.clone().ok());
    audit.flush().await;
    created.map(|(token, _)| token.id).map_err(Status::unavailable)
}
