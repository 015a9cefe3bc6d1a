//! Requests to the controller of this machine, with its own key. Whoever can read that key can propose any command already.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use pontoon_kit::{Credentials, Identity, Role, rpc};
use pontoon_proto::services::PeersClient;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::causes::with_causes;
use crate::config::Config;
use crate::error::ControllerError;

/// Longer than a proposal with all its retries, and its application.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    #[error("cannot use this controller's key; run this as root on the controller's machine")]
    Key(#[from] pontoon_kit::PkiError),
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error("{0}")]
    Refused(String),
    #[error(
        "the controller at {address} did not confirm the change: {why}. Check that it runs and reaches a majority of the \
         controllers, then run this again"
    )]
    Failed { address: SocketAddr, why: String },
}

pub(crate) async fn call<T>(
    config: &Config,
    request: impl AsyncFnOnce(PeersClient<Channel>) -> Result<Response<T>, Status>,
) -> Result<T, LocalError> {
    let credentials = Credentials::new(Identity::load(&config.tls_dir)?)?;
    let address = local_address(config.grpc);
    let channel = rpc::channel(address, Role::Controller, &credentials).map_err(ControllerError::from)?;
    let why = match timeout(REQUEST_TIMEOUT, request(PeersClient::new(channel))).await {
        Ok(Ok(reply)) => return Ok(reply.into_inner()),
        Ok(Err(status)) if status.code() == Code::NotFound => {
            return Err(LocalError::Refused(status.message().to_owned()));
        }
        Ok(Err(status)) => std::error::Error::source(&status).map_or_else(|| status.message().to_owned(), with_causes),
        Err(_) => format!("no response within {} s", REQUEST_TIMEOUT.as_secs()),
    };
    Err(LocalError::Failed { address, why })
}

/// Where a listener is reached from its own machine.
fn local_address(listen: SocketAddr) -> SocketAddr {
    match listen.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, listen.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, listen.port()).into(),
        _ => listen,
    }
}
