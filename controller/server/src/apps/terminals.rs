//! Terminal sessions over WebSockets. The first message is JSON and says what to run; all further ones are packets for
//! the agent, or from it. An error is a JSON message, after which the connection ends.

use std::time::{Duration, Instant};

use axum::extract::State as Context;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::response::Response;
use futures_util::{SinkExt, StreamExt};
use http::Uri;
use pontoon_api::{ErrorBody, OpenTerminal};
use pontoon_model::{AppName, HostName, ServoId};
use pontoon_proto::{ClientTerminal, TerminalPart, TerminalRequest};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::servos::{check_command, find_servo};
use crate::audit::TerminalUse;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Path, Snapshot};
use crate::rest::params::parse_id;
use crate::sessions::TerminalStream;

/// Largest message of a client in bytes. Packets have at most 64 KiB.
const MAX_MESSAGE: usize = 128 * 1024;
/// For the client's first message.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval of pings. Proxies cut connections that are idle for a minute.
const PING: Duration = Duration::from_secs(20);
/// A client that answers no ping for this long is gone.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn open(
    Context(api): Context<Api>,
    caller: Caller,
    uri: Uri,
    Path((app, servo)): Path<(AppName, String)>,
    Snapshot(state): Snapshot,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> ApiResult<Response> {
    let servo = find_servo(&state, &app, parse_id(&servo)?)?;
    let upgrade = upgrade.map_err(|rejection| ApiError::invalid(rejection.body_text()))?;
    let permit = api.limits.terminals.clone().try_acquire_owned().map_err(|_| {
        ApiError::busy("too many terminal sessions are connected to this controller; close one, or try again later")
    })?;
    let (host, servo) = (servo.host.clone(), servo.id);
    Ok(upgrade.max_message_size(MAX_MESSAGE).on_upgrade(async move |mut socket| {
        let _permit = permit;
        if let Err(error) = serve(&api, &caller, &uri, &host, servo, &mut socket).await {
            let body = ErrorBody { error: error.into_detail() };
            let text = serde_json::to_string(&body).unwrap_or_default();
            // If the client is gone, nobody wants to know.
            let _ = timeout(OPEN_TIMEOUT, socket.send(Message::text(text))).await;
        }
        let _ = timeout(OPEN_TIMEOUT, socket.send(Message::Close(None))).await;
    }))
}

async fn serve(
    api: &Api,
    caller: &Caller,
    uri: &Uri,
    host: &HostName,
    servo: ServoId,
    socket: &mut WebSocket,
) -> ApiResult<()> {
    let first = timeout(OPEN_TIMEOUT, socket.recv()).await;
    let Ok(Some(Ok(Message::Text(first)))) = first else {
        return Err(ApiError::invalid("the first message of a terminal session must be JSON that says what to run"));
    };
    let opening: OpenTerminal = serde_json::from_str(&first)
        .map_err(|error| ApiError::invalid(format!("the first message cannot be used: {error}")))?;
    let request = request(opening, host, servo)?;
    let command = request.command.clone();
    let stream = api.terminals.open(request).await?;
    let record = |ended| {
        let (from, token) = (caller.from(), caller.token().clone());
        api.audit.record_terminal(TerminalUse { from, token, uri: uri.clone(), command: command.clone(), ended });
    };
    record(None);
    let started = Instant::now();
    let ended = tokio::select! {
        ended = forward(socket, stream) => ended,
        // The client goes on through another controller, if its token is still valid.
        () = api.shutdown.cancelled() => Ok(()),
        () = api.until_revoked(caller) => Ok(()),
    };
    record(Some(started.elapsed()));
    ended
}

fn request(opening: OpenTerminal, host: &HostName, servo: ServoId) -> ApiResult<TerminalRequest> {
    let OpenTerminal { session, resumes, command, terminal, ends_servo } = opening;
    check_command(&command)?;
    let session = (session.len() == 32).then(|| u128::from_str_radix(&session, 16).ok()).flatten();
    Ok(TerminalRequest {
        host: host.clone(),
        servo,
        session: session.ok_or_else(|| ApiError::invalid("`session` must have 32 hexadecimal digits"))?,
        resumes,
        command,
        terminal: terminal.map(|one| ClientTerminal { columns: one.columns, rows: one.rows, kind: one.kind }),
        ends_servo,
    })
}

/// Forwards packets until one side ends the connection. An error is the agent's refusal.
async fn forward(socket: &mut WebSocket, stream: TerminalStream) -> ApiResult<()> {
    let TerminalStream { to_agent, mut from_agent } = stream;
    let (mut to_client, mut from_client) = socket.split();
    let up = async {
        while let Ok(Some(Ok(message))) = timeout(IDLE_TIMEOUT, from_client.next()).await {
            let part = match message {
                Message::Binary(packet) => TerminalPart::Packet(packet),
                Message::Ping(_) | Message::Pong(_) => continue,
                Message::Text(_) | Message::Close(_) => return,
            };
            if to_agent.send(Ok(part)).await.is_err() {
                return;
            }
        }
    };
    let down = async {
        let mut ping = interval(PING);
        ping.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let message = tokio::select! {
                part = from_agent.next() => match part {
                    Some(Ok(TerminalPart::Packet(packet))) => Message::Binary(packet),
                    Some(Ok(TerminalPart::Refused { why })) => return Err(ApiError::conflict(why)),
                    _ => return Ok(()),
                },
                _ = ping.tick() => Message::Ping(Default::default()),
            };
            if to_client.send(message).await.is_err() {
                return Ok(());
            }
        }
    };
    tokio::select! {
        () = up => Ok(()),
        ended = down => ended,
    }
}
