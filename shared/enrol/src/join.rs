//! Joining with a token.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pontoon_kit::pki::JoinText;
use pontoon_kit::tls::{PinnedChannelError, TlsFailure, pinned_channel};
use pontoon_kit::{Identity, KeyId, PkiError, Role};
use pontoon_model::{Digest, SiteName};
use pontoon_proto::services::EnrolmentClient;
use pontoon_proto::{Admitted, JoinReply, JoinRequest, RevokedRequest};
use tokio::time::{Instant, sleep, timeout};

use crate::machine_role;

/// Timeout of a request. The controller may have to forward it to the leader, which writes to the log.
const ANSWER: Duration = Duration::from_secs(15);
/// How long to retry if the cluster is unavailable. An election takes a second or two.
const PATIENCE: Duration = Duration::from_secs(30);
/// Pause between retries.
const PAUSE: Duration = Duration::from_millis(500);

/// The machine that joins.
#[derive(Debug, Clone)]
pub struct Who<'a> {
    pub role: Role,
    pub name: &'a str,
    pub site: Option<&'a SiteName>,
}

/// Why a machine could not join.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The token is for another role.
    #[error("this token is for {of}s; `pontoon token create --role {wanted}` creates one for a {wanted}")]
    Role {
        of: Role,
        /// The role of the machine.
        wanted: Role,
    },
    /// The machine has a certificate already.
    #[error(
        "{} already contains a certificate of {peer}; to let this machine join again, move that folder away", folder.display()
    )]
    There { folder: PathBuf, peer: String },
    #[error("cannot create or store this machine's key and certificate")]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Channel(#[from] PinnedChannelError),
    /// The controller does not answer, or belongs to another cluster than the token.
    #[error(
        "{address} does not answer as a controller of the token's cluster: {why}; check that this is the address and \
         port that `pontoon controller list` shows as GRPC, and that the token belongs to this cluster"
    )]
    Unreachable { address: SocketAddr, why: String },
    /// The cluster has another authority than the one in the token.
    #[error(
        "the token names a different certificate authority than the cluster at {address}: {}; run `pontoon token \
         create --role {role}` on that cluster to get a valid token", another_authority(*changed)
    )]
    Authority {
        address: SocketAddr,
        role: Role,
        /// Whether the cluster has replaced its authority before.
        changed: bool,
    },
    /// The controller's certificate is not valid at the time of this machine's clock.
    #[error(
        "by this machine's clock, the certificate of the controller at {address} is not valid now: correct the clock \
         and try again; if the clock is right, check the log of that controller, or use another one"
    )]
    Time { address: SocketAddr },
    /// There is another kind of server at this address.
    #[error(
        "the server at {address} does not speak TLS: give the address and port that `pontoon controller list` shows as GRPC"
    )]
    NotTls { address: SocketAddr },
    /// The server speaks TLS and HTTP, but not gRPC, as the REST port of a controller does.
    #[error(
        "the server at {address} does not speak gRPC ({why}): give the address and port that `pontoon controller list` \
         shows as GRPC"
    )]
    NotGrpc { address: SocketAddr, why: String },
    #[error("the cluster refused this machine: {why}")]
    Refused {
        /// Why, and what to do.
        why: String,
    },
    #[error("the cluster cannot accept new machines now: {why}; try again when a majority of its controllers runs")]
    Unavailable { why: String },
}

/// Joins the cluster through the controller at `address`, and stores key and certificates in `folder`. After a failure it can be
/// called again: it reuses the key, so the token is not used up twice.
pub async fn join(address: SocketAddr, token: &JoinText, who: &Who<'_>, folder: &Path) -> Result<Admitted, JoinError> {
    if token.role != who.role {
        return Err(JoinError::Role { of: token.role, wanted: who.role });
    }
    // If files are missing or damaged, go on and replace them.
    if let Ok(there) = Identity::load_usable(folder) {
        let peer = there.peer()?.to_string();
        return Err(JoinError::There { folder: folder.to_owned(), peer });
    }
    let key = Identity::load_or_make_key(folder)?;
    let request = JoinRequest {
        secret: token.secret.clone(),
        role: machine_role(who.role),
        name: who.name.to_owned(),
        site: who.site.cloned(),
        request: Identity::request(&key)?.into(),
    };
    let admitted = ask(address, token, request).await?;
    let identity = Identity { ca: admitted.roots.clone(), certificate: admitted.certificate.clone(), key };
    identity.save(folder)?;
    Ok(admitted)
}

/// Whether the cluster of `token` has revoked the key in `folder`. Then the machine cannot join with it.
pub async fn is_revoked(address: SocketAddr, token: &JoinText, folder: &Path) -> Result<bool, JoinError> {
    let KeyId(key) = KeyId::of_request(&Identity::request(&Identity::load_or_make_key(folder)?)?)?;
    Ok(revoked_keys(address, token).await?.contains(&Digest(key)))
}

/// Fails unless a controller of the token's cluster answers at `address`. The token's secret is not sent.
pub async fn check_controller(address: SocketAddr, token: &JoinText) -> Result<(), JoinError> {
    revoked_keys(address, token).await.map(drop)
}

async fn revoked_keys(address: SocketAddr, token: &JoinText) -> Result<Vec<Digest>, JoinError> {
    let mut client = EnrolmentClient::new(pinned_channel(address, token.authority)?);
    let request = RevokedRequest { role: machine_role(token.role) };
    match timeout(ANSWER, client.revoked(request)).await {
        Ok(Ok(reply)) => Ok(Vec::from_iter(reply.into_inner().keys)),
        Ok(Err(status)) => Err(call_error(address, token.role, &status)),
        Err(_) => Err(timeout_error(address)),
    }
}

async fn ask(address: SocketAddr, token: &JoinText, request: JoinRequest) -> Result<Admitted, JoinError> {
    let mut client = EnrolmentClient::new(pinned_channel(address, token.authority)?);
    let began = Instant::now();
    loop {
        let error = match timeout(ANSWER, client.join(request.clone())).await {
            Ok(Ok(reply)) => match reply.into_inner() {
                JoinReply::Admitted(admitted) => return Ok(*admitted),
                JoinReply::Refused { why } => return Err(JoinError::Refused { why }),
                JoinReply::Unavailable { why } => JoinError::Unavailable { why },
            },
            Ok(Err(status)) => return Err(call_error(address, token.role, &status)),
            Err(_) => timeout_error(address),
        };
        if began.elapsed() > PATIENCE {
            return Err(error);
        }
        sleep(PAUSE).await;
    }
}

fn timeout_error(address: SocketAddr) -> JoinError {
    JoinError::Unreachable { address, why: format!("there was no answer within {} s", ANSWER.as_secs()) }
}

fn another_authority(changed: bool) -> &'static str {
    match changed {
        true => {
            "it was changed since the token was created (`pontoon ca rotate`), or the token belongs to another cluster"
        }
        false => "the token belongs to another cluster",
    }
}

/// Turns a failed call into an error that tells the user what to do.
fn call_error(address: SocketAddr, role: Role, status: &tonic::Status) -> JoinError {
    match TlsFailure::of(status) {
        Some(TlsFailure::NotTheAuthority { follows_another: changed }) => {
            JoinError::Authority { address, role, changed }
        }
        Some(TlsFailure::Ended | TlsFailure::NotYet) => JoinError::Time { address },
        Some(TlsFailure::NotTls) => JoinError::NotTls { address },
        _ => match root_cause(status) {
            // tonic has no code of its own for a response that is not gRPC.
            why if why.contains("protocol error") => JoinError::NotGrpc { address, why },
            why => JoinError::Unreachable { address, why },
        },
    }
}

/// The root cause of a failed call. The message of tonic itself only says that the transport failed.
fn root_cause(status: &tonic::Status) -> String {
    let mut error: &dyn std::error::Error = status;
    while let Some(source) = error.source() {
        error = source;
    }
    let words = error.to_string();
    if words.is_empty() { status.message().to_owned() } else { words }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_that_is_not_grpc_is_told_from_no_response() {
        let error = |message| call_error(([10, 0, 0, 5], 7700).into(), Role::Agent, &tonic::Status::internal(message));
        let of_rest_port = error("protocol error: received message with invalid compression flag: 123");
        assert!(matches!(of_rest_port, JoinError::NotGrpc { .. }), "{of_rest_port}");
        assert!(matches!(error("connection reset"), JoinError::Unreachable { .. }));
    }
}
