//! A TCP connection to a service, carried by a WebSocket. Binary messages have the bytes, and an empty one ends its direction.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{SinkExt, StreamExt};
use pontoon_api::call;
use pontoon_model::AppName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_tungstenite::tungstenite::Message;

use super::terminal::WebSocket;
use super::{Client, ClientError};

const READ_BYTES: usize = 64 * 1024;
/// Both sides ping, so that one that is not reading, because its receiver is slow, still shows that it is there.
const PING: Duration = Duration::from_secs(20);
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct ServiceSocket(WebSocket);

impl Client {
    pub async fn connect_to_service(&self, service: &AppName) -> Result<ServiceSocket, ClientError> {
        let (socket, _) =
            self.open_websocket(call::connect_to_service(service).into_request(), self.retry_window).await?;
        Ok(ServiceSocket(socket))
    }
}

impl ServiceSocket {
    /// Returns when both directions have ended, or the local client is gone.
    pub async fn carry(self, mut stream: TcpStream) -> Result<(), ClientError> {
        let lost = |reason: String| ClientError::Broken { reason };
        // Without it, the connection is only slower.
        let _ = stream.set_nodelay(true);
        let ((mut reader, mut writer), (mut sink, mut messages)) = (stream.split(), self.0.split());
        let (has_all, mut received_all) = watch::channel(false);
        let up = async {
            let (mut ping, mut is_open) = (interval(PING), true);
            ping.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                let mut buffer = BytesMut::with_capacity(READ_BYTES);
                let message = tokio::select! {
                    read = reader.read_buf(&mut buffer), if is_open => {
                        let Ok(count) = read else { return Ok(()) };
                        is_open = count > 0;
                        Message::Binary(buffer.freeze())
                    }
                    _ = ping.tick() => Message::Ping(Bytes::new()),
                    _ = received_all.changed(), if !is_open => {
                        // The controller may have been faster.
                        let _ = sink.close().await;
                        return Ok(());
                    }
                };
                sink.send(message).await.map_err(|error| lost(error.to_string()))?;
            }
        };
        let down = async {
            loop {
                let message = timeout(IDLE_TIMEOUT, messages.next()).await;
                let written = match message.map_err(|_| lost("the controller does not answer".to_owned()))? {
                    Some(Ok(Message::Binary(data))) if data.is_empty() => {
                        has_all.send_replace(true);
                        writer.shutdown().await
                    }
                    Some(Ok(Message::Binary(data))) => writer.write_all(&data).await,
                    Some(Ok(Message::Ping(_) | Message::Pong(_))) => Ok(()),
                    _ if *has_all.borrow() => return Ok(()),
                    _ => return Err(lost("the service, its host or the controller has gone away".to_owned())),
                };
                if written.is_err() {
                    return Ok(());
                }
            }
        };
        tokio::select! {
            ended = up => ended,
            ended = down => ended,
        }
    }
}
