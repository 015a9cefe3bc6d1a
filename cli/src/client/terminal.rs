//! The connection of a terminal session: a WebSocket to any controller.

use std::time::Duration;

use futures_util::stream::SplitStream;
use futures_util::{SinkExt, StreamExt};
use pontoon_api::endpoint::client::Request;
use pontoon_api::{OpenTerminal, call};
use pontoon_model::{AppName, ServoId};
use pontoon_terminal::Packet;
use reqwest::Upgraded;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::client::generate_key;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::{Client, ClientError, Outgoing, broken};

/// Packets that are not sent yet.
const QUEUE: usize = 4;
/// Controllers send a ping every 20 s. After this time without one, the connection is lost.
const IDLE_TIMEOUT: Duration = Duration::from_secs(50);

pub(super) type WebSocket = WebSocketStream<Upgraded>;

/// A connection that carries packets. Dropping it closes the connection at once.
#[derive(Debug)]
pub struct TerminalSocket {
    /// For the packets to the other side. It is closed when the connection is lost.
    pub packets: mpsc::Sender<Packet>,
    pub received: FromTerminal,
    _sending: Sending,
}

/// What arrives.
#[derive(Debug)]
pub struct FromTerminal {
    url: String,
    messages: SplitStream<WebSocket>,
}

#[derive(Debug)]
struct Sending(JoinHandle<()>);

impl Drop for Sending {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Client {
    /// Opens a terminal session in a servo, or continues one. Tries for `retry_window`, or as long as for other calls.
    pub async fn open_terminal(
        &self,
        app: &AppName,
        servo: ServoId,
        opening: &OpenTerminal,
        retry_window: Option<Duration>,
    ) -> Result<TerminalSocket, ClientError> {
        let request = call::open_terminal(app, servo).into_request();
        let (socket, url) = self.open_websocket(request, retry_window.unwrap_or(self.retry_window)).await?;
        let (mut sink, messages) = socket.split();
        let (packets, mut queue) = mpsc::channel::<Packet>(QUEUE);
        let first = Message::text(serde_json::to_string(opening).expect("bodies of the API have string keys only"));
        let sending = pontoon_kit::spawn(async move {
            let mut next = Some(first);
            while let Some(message) = next {
                if sink.send(message).await.is_err() {
                    return;
                }
                next = queue.recv().await.map(|packet| Message::binary(packet.to_bytes()));
            }
            let _ = sink.close().await;
        });
        Ok(TerminalSocket { packets, received: FromTerminal { url, messages }, _sending: Sending(sending) })
    }

    /// Also returns the URL of the controller that has answered.
    pub(super) async fn open_websocket(
        &self,
        request: Request,
        retry_window: Duration,
    ) -> Result<(WebSocket, String), ClientError> {
        let key = generate_key();
        let accepted = derive_accept_key(key.as_bytes());
        let call = Outgoing { websocket: Some(key), ..Outgoing::new(request) };
        let opened = self.answered_within(retry_window, async |url| {
            let response = self.send_to(url, &call, false).await?;
            let answer = response.headers().get("Sec-WebSocket-Accept");
            if answer.is_none_or(|answer| answer.as_bytes() != accepted.as_bytes()) {
                return Err(ClientError::Foreign {
                    url: url.to_owned(),
                    status: response.status().as_u16(),
                    what: call.request.to_string(),
                    hint: "a proxy in front of the controller may not support WebSockets",
                });
            }
            let stream = response.upgrade().await.map_err(|error| broken(&error))?;
            Ok((WebSocketStream::from_raw_socket(stream, Role::Client, None).await, url.to_owned()))
        });
        opened.await
    }
}

impl FromTerminal {
    /// The next packet. The error is temporary if the connection was lost.
    pub async fn next(&mut self) -> Result<Packet, ClientError> {
        let lost = |reason: &str| ClientError::Broken { reason: reason.to_owned() };
        loop {
            let message = tokio::time::timeout(IDLE_TIMEOUT, self.messages.next()).await;
            match message.map_err(|_| lost("the controller does not answer"))? {
                Some(Ok(Message::Binary(packet))) => {
                    return Packet::from_bytes(&packet).map_err(|error| lost(&error.to_string()));
                }
                Some(Ok(Message::Text(error))) => {
                    return Err(ClientError::of_answer(&self.url, "a terminal session", 101, error.as_bytes()));
                }
                Some(Ok(Message::Close(_))) | None => return Err(lost("the controller has closed it")),
                Some(Ok(_)) => {}
                Some(Err(error)) => return Err(lost(&error.to_string())),
            }
        }
    }
}
