//! Streams a dump between the browser and a one-off of the database, through a terminal session. Nothing is stored on the controller.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::{Body, BodyDataStream, Bytes};
use axum::response::IntoResponse as _;
use futures_util::{SinkExt as _, StreamExt as _};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use pontoon_api::operations::OperationInput;
use pontoon_api::states::ServoState;
use pontoon_api::{ErrorBody, OpenTerminal, RunOneOff, call};
use pontoon_model::{AppName, DumpFormat, ServoId, TransferCommand};
use pontoon_terminal::{Frame, Frames, INPUT_WINDOW, Link, MAX_DATA, Packet, WINDOW};
use tokio::io::DuplexStream;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use crate::api::Api;
use crate::failure::{Answer, Failure};

const START_TIMEOUT: Duration = Duration::from_secs(50);
/// The controller pings every 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// Of the script's messages, in bytes.
const MOST_SAID: usize = 4_000;

pub(crate) struct Transfer {
    one_off: OneOff,
    socket: WebSocketStream<DuplexStream>,
    link: Link,
    frames: Frames,
    input: Option<BodyDataStream>,
    /// Read from the input, and not sent yet.
    unsent: Bytes,
    /// Bytes that the script has not taken yet.
    under_way: usize,
    said: Vec<u8>,
}

/// Stops a servo whose session was abandoned.
struct OneOff(Option<(Api, AppName, ServoId)>);

impl Drop for OneOff {
    fn drop(&mut self) {
        if let Some((api, app, servo)) = self.0.take() {
            // If this fails, it ends by itself after a minute.
            pontoon_kit::spawn(async move { api.send(call::end_one_off(&app, servo)).await });
        }
    }
}

fn interrupted(why: impl std::fmt::Display) -> Failure {
    Failure::new(http::StatusCode::BAD_GATEWAY, format!("The transfer was interrupted: {why}"))
}

impl Transfer {
    pub(crate) async fn export(api: &Api, app: &AppName, format: DumpFormat) -> Answer<Self> {
        let command = TransferCommand::Export(format).to_string();
        let run = RunOneOff { command: command.clone(), terminal: true, release: None };
        let servo = api.send(call::run_one_off(app, &run)).await?.id;
        Self::open(api, app, servo, (command, true), Body::empty()).await
    }

    /// Sends `body` to the operation that imports it.
    pub(crate) async fn import(api: &Api, app: &AppName, input: OperationInput, body: Body) -> Answer<Self> {
        Self::open(api, app, input.servo, (input.command, false), body).await
    }

    async fn open(
        api: &Api,
        app: &AppName,
        servo: ServoId,
        (command, ends_servo): (String, bool),
        input: Body,
    ) -> Answer<Self> {
        let one_off = OneOff(Some((api.clone(), app.clone(), servo)));
        let connecting = timeout(START_TIMEOUT, connect(api.clone(), app.clone(), servo));
        let mut socket = connecting.await.map_err(|_| interrupted("its servo has not started in time"))??;
        let session = format!("{:032x}", rand::random::<u128>());
        let opening = OpenTerminal { session, resumes: false, command, terminal: None, ends_servo };
        socket.send(serde_json::to_string(&opening).map_err(Failure::internal)?.into()).await.map_err(interrupted)?;
        Ok(Self {
            one_off,
            socket,
            link: Link::default(),
            frames: Frames::default(),
            input: Some(input.into_data_stream()),
            unsent: Bytes::new(),
            under_way: 0,
            said: Vec::new(),
        })
    }

    /// The end of what the script has written to standard error.
    fn said(&self) -> String {
        String::from_utf8_lossy(&self.said).trim().to_owned()
    }

    /// Its next output; `None` only once it has succeeded.
    pub(crate) async fn next(&mut self) -> Answer<Option<Vec<u8>>> {
        loop {
            while let Some(frame) = self.frames.take().map_err(interrupted)? {
                self.link.done(frame.encoded_len());
                match frame {
                    Frame::Output(bytes) => return Ok(Some(bytes)),
                    Frame::Errors(bytes) => {
                        self.said.extend(bytes);
                        self.said.drain(..self.said.len().saturating_sub(MOST_SAID));
                    }
                    Frame::Taken(bytes) => self.under_way = self.under_way.saturating_sub(bytes as usize),
                    Frame::Exit(code) => return self.end(code).await.map(|()| None),
                    _ => {}
                }
            }
            timeout(IDLE_TIMEOUT, self.exchange()).await.map_err(|_| interrupted("its host does not answer"))??;
        }
    }

    /// Sends all input, and drops the output.
    pub(crate) async fn finish(&mut self) -> Answer<()> {
        while self.next().await?.is_some() {}
        Ok(())
    }

    async fn end(&mut self, code: u8) -> Answer<()> {
        // The outcome is known, even if the host never hears that.
        if matches!(timeout(IDLE_TIMEOUT, self.flush()).await, Ok(Ok(()))) || code == 0 {
            self.one_off.0 = None;
        }
        match code {
            0 => Ok(()),
            TransferCommand::OUT_OF_MEMORY => {
                Err(Failure::invalid("The transfer ran out of memory. Give the database more under Scaling."))
            }
            _ => Err(Failure::invalid(format!("The transfer failed with code {code}:\n{}", self.said()))),
        }
    }

    async fn flush(&mut self) -> Answer<()> {
        while let Some(packet) = self.link.next_packet() {
            self.socket.send(packet.to_bytes().into()).await.map_err(interrupted)?;
        }
        Ok(())
    }

    /// Sends what it may, and waits for a message or more input.
    async fn exchange(&mut self) -> Answer<()> {
        while !self.unsent.is_empty() && self.link.room() > 0 && self.under_way + MAX_DATA <= INPUT_WINDOW {
            let part = self.unsent.split_to(self.unsent.len().min(MAX_DATA));
            self.under_way += part.len();
            self.link.push(&Frame::Input(part.into()).to_bytes());
        }
        self.flush().await?;
        let wants_input = self.input.is_some() && self.unsent.is_empty();
        tokio::select! {
            message = self.socket.next() => match message.ok_or_else(|| interrupted("the connection ended"))?.map_err(interrupted)? {
                Message::Binary(bytes) => {
                    let packet = Packet::from_bytes(&bytes).map_err(interrupted)?;
                    self.frames.add(&self.link.receive(packet).map_err(interrupted)?);
                }
                Message::Text(text) => return Err(interrupted(serde_json::from_str::<ErrorBody>(&text).map_err(interrupted)?.error.message)),
                _ => {}
            },
            input = async { self.input.as_mut()?.next().await }, if wants_input => match input {
                // An upload that breaks off must not look like a whole dump, so its end is never sent.
                Some(bytes) => self.unsent = bytes.map_err(interrupted)?,
                None => {
                    self.input = None;
                    self.link.push(&Frame::InputEnd.to_bytes());
                }
            },
        }
        Ok(())
    }
}

/// The router upgrades only real HTTP connections, so this makes one in memory.
async fn connect(api: Api, app: AppName, servo: ServoId) -> Answer<WebSocketStream<DuplexStream>> {
    loop {
        let now = api.send(call::show_servo(&app, servo)).await?;
        match now.exit {
            Some(exit) => return Err(interrupted(exit.reason)),
            None if now.state == ServoState::Ready => break,
            None => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    }
    let (ours, theirs) = tokio::io::duplex(2 * WINDOW);
    let terminal = service_fn(move |request: http::Request<_>| {
        let (api, call) = (api.clone(), call::open_terminal(&app, servo));
        async move { Ok::<_, Infallible>(api.connect(call, request.map(Body::new)).await.into_response()) }
    });
    pontoon_kit::spawn(
        hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(theirs), terminal).with_upgrades(),
    );
    Ok(tokio_tungstenite::client_async("ws://controller/", ours).await.map_err(interrupted)?.0)
}
