//! Heartbeats to one follower share a stream. A stream for each would be most of what an idle controller does.

use std::net::SocketAddr;

use futures_util::stream;
use pontoon_proto::RaftMessage;
use pontoon_proto::services::RaftClient;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use super::link::Link;

/// A stream on which every request has been answered. It is moved while one is under way, so a request that is given up ends the
/// stream, and a late answer is never taken for that of the next request.
pub(super) struct HeartbeatStream {
    pub(super) address: SocketAddr,
    requests: mpsc::UnboundedSender<RaftMessage>,
    answers: Streaming<RaftMessage>,
}

impl HeartbeatStream {
    /// Opens a stream with its first request, and waits for the answer.
    pub(super) async fn open(
        mut client: RaftClient<Link>,
        address: SocketAddr,
        request: RaftMessage,
    ) -> Result<(Self, RaftMessage), Status> {
        let (requests, mut queued) = mpsc::unbounded_channel();
        requests.send(request).map_err(|_| ended())?;
        let answers = client.append(stream::poll_fn(move |context| queued.poll_recv(context))).await?.into_inner();
        Self { address, requests, answers }.answer().await
    }

    /// Sends a further request, and waits for the answer.
    pub(super) async fn ask(self, request: RaftMessage) -> Result<(Self, RaftMessage), Status> {
        self.requests.send(request).map_err(|_| ended())?;
        self.answer().await
    }

    async fn answer(mut self) -> Result<(Self, RaftMessage), Status> {
        let answer = self.answers.message().await?.ok_or_else(ended)?;
        Ok((self, answer))
    }
}

fn ended() -> Status {
    Status::aborted("the stream of heartbeats has ended")
}
