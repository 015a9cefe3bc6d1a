//! Tunnels for connections that switched protocols (WebSocket): copies bytes both ways until one side closes, or until
//! the servo was replaced and the connection is idle.

use std::time::Duration;

use http::HeaderValue;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncWriteExt, copy_bidirectional};
use tokio::time::timeout;

use crate::proxy::request::attempts::Responder;
use crate::proxy::request::websocket::ClientSide;
use crate::proxy::upstream::progress::{Metered, Progress, abandoned};
use crate::proxy::worker::{DRAIN_TIMEOUT, Worker};
use crate::table::Counted;

/// How long the client may take to accept a close frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A client's request to switch protocols.
pub(crate) struct UpgradeRequest {
    pub(crate) protocol: HeaderValue,
    pub(crate) client: OnUpgrade,
}

/// Copies bytes once both sides have switched. `responder` counts as in flight meanwhile, so that the servo is not
/// considered drained.
pub(crate) fn open(
    worker: &Worker,
    upgrade: UpgradeRequest,
    servo: OnUpgrade,
    responder: Responder,
    counted: Option<Counted>,
    member: Option<(pontoon_model::TokenId, pontoon_model::AppName)>,
) {
    let UpgradeRequest { protocol, client } = upgrade;
    let is_websocket = protocol.as_bytes().eq_ignore_ascii_case(b"websocket");
    let refused = super::members::until_refused(worker.table.clone(), member);
    let end = worker.close_tunnels.clone();
    worker.tunnels.spawn_local(async move {
        let _held = counted;
        let id = responder.servo();
        let (client, servo) = match tokio::try_join!(client, servo) {
            Ok(both) => both,
            Err(error) => return tracing::debug!(servo = %id, %error, "the protocol was not switched"),
        };
        let progress = Progress::new();
        let client = Metered { stream: TokioIo::new(client), progress: &progress, read: &progress.received };
        let mut client = ClientSide::new(client, is_websocket);
        let mut upstream = Metered { stream: TokioIo::new(servo), progress: &progress, read: &progress.sent };
        let replaced = async {
            match &responder {
                Responder::Servo(in_flight) => abandoned(in_flight.servo(), &progress, DRAIN_TIMEOUT).await,
                // The balancer of the other site handles that.
                Responder::Peer { .. } => std::future::pending().await,
            }
        };
        tokio::select! {
            copied = copy_bidirectional(&mut client, &mut upstream) => if let Err(error) = copied {
                // Most of these connections end without a proper close.
                tracing::debug!(servo = %id, %error, "tunnel closed");
            },
            () = replaced => tracing::debug!(servo = %id, "tunnel closed: its servo was replaced and it was idle"),
            () = refused => tracing::debug!(servo = %id, "tunnel closed: its member is no longer signed in"),
            () = end.cancelled() => {}
        }
        drop(upstream);
        // The client may be gone.
        let _ = timeout(CLOSE_TIMEOUT, client.shutdown()).await;
    });
}
