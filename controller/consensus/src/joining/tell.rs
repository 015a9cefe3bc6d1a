//! Tells other controllers a new address of this one, while it does not run.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use pontoon_kit::{Credentials, Role, rpc};
use pontoon_model::ControllerId;
use pontoon_proto::MembershipRequest;
use pontoon_proto::services::PeersClient;
use tokio::time::timeout;

use super::hint;

/// Timeout for connecting and answering over a slow link.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The address of another controller, and why it could not be told.
pub type Told = (SocketAddr, Result<(), String>);

/// Tells the controllers at `others` that the one with `id` is now at `own`.
pub async fn announce_address(
    credentials: &Credentials,
    id: ControllerId,
    own: SocketAddr,
    others: &[SocketAddr],
) -> Vec<Told> {
    join_all(others.iter().map(|other| async move {
        let asked = async {
            let channel = rpc::channel(*other, Role::Controller, credentials).map_err(|error| error.to_string())?;
            let request = hint::with_sender(MembershipRequest::IsMember { id }, own);
            let answer = PeersClient::new(channel).change_members(request).await;
            answer.map(drop).map_err(|status| status.message().to_owned())
        };
        let told = timeout(REQUEST_TIMEOUT, asked).await;
        (*other, told.unwrap_or_else(|_| Err(format!("no answer within {} s", REQUEST_TIMEOUT.as_secs()))))
    }))
    .await
}
