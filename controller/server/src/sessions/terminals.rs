//! Carries terminal sessions between a client of any controller and the agent of the servo's host, through at most one
//! other controller. What client and agent say to each other passes as it is.

use std::pin::Pin;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt};
use pontoon_kit::CancellationToken;
use pontoon_model::HostName;
use pontoon_proto::{AgentDirective, TerminalPart, TerminalRequest};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use super::AgentDirectory;
use super::callbacks::{CALL_TIMEOUT, Callbacks};
use pontoon_consensus::Peers;

/// Queued packets in each direction, of at most 64 KiB each. When the queue is full, the sender waits.
const BUFFER: usize = 8;
/// For another controller to say whether the agent is connected to it, which includes that call.
const PEER_TIMEOUT: Duration = Duration::from_secs(8);

/// Why there is no terminal session.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TerminalError {
    #[error(
        "host {host} is not connected to any controller, so no terminal can be opened in its servos; `pontoon host list` shows its state"
    )]
    NotConnected { host: HostName },
    #[error("host {host} did not answer within {} s; try again", CALL_TIMEOUT.as_secs())]
    Silent { host: HostName },
}

/// A connection to an agent, for one terminal session.
pub struct TerminalStream {
    pub to_agent: mpsc::Sender<Result<TerminalPart, Status>>,
    pub from_agent: Pin<Box<dyn Stream<Item = Result<TerminalPart, Status>> + Send>>,
}

/// Opens terminal sessions, wherever their agents are connected. Clones share the wanted ones.
#[derive(Clone)]
pub struct Terminals {
    directory: AgentDirectory,
    peers: Peers,
    wanted: Callbacks<TerminalStream>,
}

impl Terminals {
    /// Uses the agents in `directory`, and `peers` for all others.
    pub fn new(directory: AgentDirectory, peers: Peers) -> Self {
        Self { directory, peers, wanted: Callbacks::new() }
    }

    /// Connects to the agent, directly or through the controller that it is connected to.
    pub async fn open(&self, request: TerminalRequest) -> Result<TerminalStream, TerminalError> {
        if let Some(opened) = self.open_here(&request).await {
            return opened;
        }
        let host = request.host.clone();
        let mut answers: FuturesUnordered<_> = self
            .peers
            .others()
            .into_iter()
            .map(|peer| {
                let (to_agent, receiver) = mpsc::channel::<Result<TerminalPart, Status>>(BUFFER);
                let (mut client, first) = (peer.client(), TerminalPart::Request(request.clone()));
                let parts = futures_util::stream::iter([first])
                    .chain(ReceiverStream::new(receiver).filter_map(async |part| part.ok()));
                async move {
                    let answer = timeout(PEER_TIMEOUT, client.open_terminal(parts)).await;
                    answer.map_err(|_| Status::deadline_exceeded("no answer")).flatten().map(|from| (to_agent, from))
                }
            })
            .collect();
        while let Some(answer) = answers.next().await {
            match answer {
                Ok((to_agent, from_agent)) => {
                    return Ok(TerminalStream { to_agent, from_agent: from_agent.into_inner().boxed() });
                }
                Err(status) if status.code() == Code::Aborted => return Err(TerminalError::Silent { host }),
                Err(_) => {}
            }
        }
        Err(TerminalError::NotConnected { host })
    }

    /// Connects to an agent that is connected here; `None` if it is not.
    async fn open_here(&self, request: &TerminalRequest) -> Option<Result<TerminalStream, TerminalError>> {
        let host = request.host.clone();
        let outbox = self.directory.outbox(&host)?;
        let wanted = |stream| AgentDirective::TerminalWanted { stream, request: request.clone() };
        Some(self.wanted.ask(&host, &outbox, wanted).await.ok_or(TerminalError::Silent { host }))
    }

    /// Accepts the call of an agent that was asked for a session. Returns the parts for it.
    pub(super) async fn accept(
        &self,
        host: &str,
        mut inbound: Streaming<TerminalPart>,
    ) -> Result<ReceiverStream<Result<TerminalPart, Status>>, Status> {
        let Some(TerminalPart::Begin { stream }) = first_part(&mut inbound).await? else {
            return Err(Status::invalid_argument("the first part from an agent is Begin"));
        };
        let (to_agent, receiver) = mpsc::channel(BUFFER);
        self.wanted.deliver(host, stream, TerminalStream { to_agent, from_agent: inbound.boxed() })?;
        Ok(ReceiverStream::new(receiver))
    }

    /// Answers another controller, whose client wants a session with an agent that is connected here.
    pub async fn answer(
        &self,
        mut inbound: Streaming<TerminalPart>,
        shutdown: CancellationToken,
    ) -> Result<ReceiverStream<Result<TerminalPart, Status>>, Status> {
        let Some(TerminalPart::Request(request)) = first_part(&mut inbound).await? else {
            return Err(Status::invalid_argument("the first part from a controller is Request"));
        };
        let opened = self.open_here(&request).await;
        let opened = opened.ok_or_else(|| Status::not_found("the agent is not connected to this controller"))?;
        let TerminalStream { to_agent, mut from_agent } = opened.map_err(|error| Status::aborted(error.to_string()))?;
        let (to_client, receiver) = mpsc::channel(BUFFER);
        pontoon_kit::spawn(async move {
            let up = async {
                while let Ok(Some(part)) = inbound.message().await {
                    if to_agent.send(Ok(part)).await.is_err() {
                        return;
                    }
                }
            };
            let down = async {
                while let Some(part) = from_agent.next().await {
                    if to_client.send(part).await.is_err() {
                        return;
                    }
                }
            };
            // When one direction ends, so does the other.
            tokio::select! {
                () = up => {}
                () = down => {}
                () = shutdown.cancelled() => {}
            }
        });
        Ok(ReceiverStream::new(receiver))
    }
}

async fn first_part(inbound: &mut Streaming<TerminalPart>) -> Result<Option<TerminalPart>, Status> {
    let first = timeout(CALL_TIMEOUT, inbound.message()).await;
    first.map_err(|_| Status::deadline_exceeded("the call sent nothing in time"))?
}
