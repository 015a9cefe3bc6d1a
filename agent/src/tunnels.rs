//! Serves the tunnels that controllers and other agents open to this host.

use std::sync::Arc;

use pontoon_proto::{Purpose, Tunnel, TunnelPart};

use crate::controllers::Client;
use crate::data::volumes::Volumes;
use crate::machines::upgrade::Upgrader;
use crate::traffic::internal::Internal;

#[derive(Clone)]
pub(crate) struct Tunnels {
    pub(crate) internal: Arc<Internal>,
    pub(crate) volumes: Volumes,
    pub(crate) upgrader: Upgrader,
}

/// Calls the controller that has asked for a tunnel, and serves it over this call.
pub(crate) async fn call_back<F: Future<Output = ()>>(
    mut client: Client,
    stream: u64,
    serve: impl FnOnce(Tunnel) -> F,
) {
    match Tunnel::call(TunnelPart::Callback { stream }, |parts| client.tunnel(parts)).await {
        Ok(tunnel) => serve(tunnel).await,
        Err(status) => tracing::debug!(why = status.message(), "the caller of a tunnel has disconnected"),
    }
}

impl Tunnels {
    pub(crate) async fn serve(self, purpose: Purpose, tunnel: Tunnel) {
        match purpose {
            Purpose::Connect { from, servo, port, member } => {
                self.internal.serve(from, servo, port, member, tunnel).await
            }
            _ if self.internal.retirement.begun.is_cancelled() => {
                tunnel.close(Err(std::io::Error::other("the agent has stopped"))).await;
            }
            Purpose::Transfer(transfer) => self.volumes.serve(transfer, tunnel).await,
            Purpose::Upgrade(step) => self.upgrader.serve(step, tunnel).await,
            Purpose::Dump(order) => self.volumes.serve_dump(order, tunnel).await,
            Purpose::Inspect(_) => tunnel.close(Err(std::io::Error::other("only controllers inspect servos"))).await,
            Purpose::GrantLeases { app } => self.volumes.renew_with_leader(&app, tunnel).await,
            Purpose::Stream { from, folders, id } => self.volumes.receive_stream(from, folders, id, tunnel).await,
            Purpose::AskStream { app, id, question } => {
                self.volumes.answer_about_stream(app, id, question, tunnel).await
            }
            Purpose::AskLease { from, folders } => self.volumes.grant_lease(from, folders, tunnel).await,
        }
    }
}
