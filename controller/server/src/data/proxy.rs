//! TCP connections to a service over WebSockets, for `pontoon db proxy`. Binary messages carry the bytes, and an empty one ends its
//! direction.

use std::io;
use std::time::{Duration, Instant};

use axum::body::Bytes;
use axum::extract::State as Context;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::response::Response;
use futures_util::{SinkExt, StreamExt};
use http::Uri;
use pontoon_model::{AppName, MemberUse};
use pontoon_proto::{Purpose, Tunnel, TunnelPart};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::services::settings_of;
use crate::audit::TerminalUse;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Path, Snapshot};

/// Largest message of a client in bytes.
const MAX_MESSAGE: usize = 128 * 1024;
/// Interval of pings. Proxies cut connections that are idle for a minute.
const PING: Duration = Duration::from_secs(20);
/// A client that sends nothing for this long, not even a ping, is gone.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn open(
    Context(api): Context<Api>,
    caller: Caller,
    uri: Uri,
    Path(name): Path<AppName>,
    Snapshot(state): Snapshot,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> ApiResult<Response> {
    let port = settings_of(&state, &name)?.port().ok_or_else(|| {
        ApiError::conflict(format!(
            "the URL of {name} has no port; add one to `url` under [service] in its pontoon.toml"
        ))
    })?;
    let upgrade = upgrade.map_err(|rejection| ApiError::invalid(rejection.body_text()))?;
    let permit = api.limits.connections.clone().try_acquire_owned().map_err(|_| {
        ApiError::busy("too many connections to services go through this controller; close some, or try again later")
    })?;
    let servo = state.running_server_of(&name);
    let servo = servo.ok_or_else(|| ApiError::busy(format!("{name} is not running; see `pontoon db list`")))?;
    // In the name of the service's own host, which may always reach it.
    let purpose = Purpose::Connect { from: servo.host.clone(), servo: servo.id, port, member: Some(MemberUse::Write) };
    let tunnel = api.tunnels.open_for(&servo.host, purpose).await;
    let mut tunnel = tunnel.map_err(|error| ApiError::busy(format!("cannot connect to {name}: {error}")))?;
    Ok(upgrade.max_message_size(MAX_MESSAGE).on_upgrade(async move |socket| {
        let record = |ended| {
            let (from, token, command) = (caller.from(), caller.token().clone(), format!("connection to port {port}"));
            api.audit.record_terminal(TerminalUse { from, token, uri: uri.clone(), command, ended });
        };
        record(None);
        let started = Instant::now();
        let ended = tokio::select! {
            ended = forward(socket, &mut tunnel) => ended,
            () = api.shutdown.cancelled() => Ok(()),
            () = api.until_revoked(&caller) => Ok(()),
        };
        record(Some(started.elapsed()));
        tunnel.close(ended).await;
        drop(permit);
    }))
}

/// Returns when the client has closed the WebSocket, which it does once both directions have ended.
async fn forward(socket: WebSocket, Tunnel { sender, receiver }: &mut Tunnel) -> io::Result<()> {
    let (mut to_client, mut from_client) = socket.split();
    let up = async {
        while let Some(Ok(message)) = timeout(IDLE_TIMEOUT, from_client.next()).await? {
            match message {
                Message::Binary(data) if data.is_empty() => sender.send(TunnelPart::End).await?,
                Message::Binary(data) => sender.send(TunnelPart::Data(data)).await?,
                Message::Ping(_) | Message::Pong(_) => {}
                Message::Text(_) | Message::Close(_) => break,
            }
        }
        Ok(())
    };
    let down = async {
        let (mut ping, mut is_open) = (interval(PING), true);
        ping.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let message = tokio::select! {
                data = receiver.data(), if is_open => {
                    let data = data?;
                    is_open = data.is_some();
                    Message::Binary(data.unwrap_or_default())
                }
                _ = ping.tick() => Message::Ping(Bytes::new()),
            };
            to_client.send(message).await.map_err(io::Error::other)?;
        }
    };
    tokio::select! {
        ended = up => ended,
        ended = down => ended,
    }
}
