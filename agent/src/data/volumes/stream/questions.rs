//! Answers the leader, which has a stream start, or lets its app go on alone.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use pontoon_model::{AppName, Hold, wire};
use pontoon_proto::mirror::{MirrorRequest, StreamStatus};
use pontoon_proto::volumes::{StreamAnswer, StreamQuestion};
use pontoon_proto::{Tunnel, TunnelPart};
use tokio::time::{Instant, sleep, timeout};

use crate::data::volumes::Volumes;
use crate::runtime::mirrors::Client;

/// The longest that answers wait before the leader is told. Its decision takes less than a second.
const MOST_LAG: Duration = Duration::from_secs(4);
/// A replica that is this close behind has caught up.
const SMALL_LAG: Duration = Duration::from_secs(1);
/// For it to get there, and for the orders to hold answers.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const START_POLL: Duration = Duration::from_millis(50);
const WATCH_POLL: Duration = Duration::from_millis(500);

impl Volumes {
    pub(crate) async fn answer_about_stream(self, app: AppName, id: u64, question: StreamQuestion, mut tunnel: Tunnel) {
        let answering = async {
            tunnel.sender.send(TunnelPart::Accepted).await?;
            let answer = tokio::select! {
                answer = self.answer(&app, id, question) => answer,
                _ = tunnel.receiver.data() => return Ok(()),
            };
            let bytes = Bytes::from(wire::encode(&answer).map_err(io::Error::other)?);
            tunnel.sender.send(TunnelPart::Data(bytes)).await?;
            tunnel.sender.send(TunnelPart::End).await
        };
        // An agent that stops says nothing, so that the stream can go on with the next one.
        let ended = self.shutdown.run_until_cancelled(answering).await;
        tunnel.close(ended.unwrap_or(Ok(()))).await;
    }

    async fn answer(&self, app: &AppName, id: u64, question: StreamQuestion) -> StreamAnswer {
        let obstacle = self.obstacles.lock().get(app).cloned();
        if let Some(why) = obstacle.filter(|_| question == StreamQuestion::Exists) {
            return StreamAnswer::Unavailable { why };
        }
        let mut worked_for = None;
        let answering = async {
            let mirrors = self.runtime.mirrors().ok_or_else(|| io::Error::other("it needs Docker"))?;
            let stream = Stream { client: mirrors.client(app)?, id };
            match question {
                StreamQuestion::Exists => stream.status().await.map(|_| None),
                StreamQuestion::CaughtUp => stream.catch_up().await.map(|()| None),
                StreamQuestion::Confirm => self.confirm(app, &stream).await.map(Some),
                StreamQuestion::ConfirmStopped => {
                    let (volumes, owner) = (self.clone(), app.clone());
                    pontoon_kit::spawn_blocking(move || volumes.await_stop(&owner)).await??;
                    self.confirm(app, &stream).await.map(Some)
                }
                StreamQuestion::Watch => Err(stream.watch(&mut worked_for).await),
            }
        };
        match answering.await {
            Ok(hold) => StreamAnswer::Yes { is_strict: hold.is_some_and(|hold| hold.is_strict) },
            Err(why) => StreamAnswer::Failed { why: why.to_string(), worked_for },
        }
    }

    async fn confirm(&self, app: &AppName, stream: &Stream) -> io::Result<Hold> {
        let mirrors = self.runtime.mirrors().ok_or(io::ErrorKind::Unsupported)?;
        let ordered = || mirrors.orders_of(app)?.hold().filter(|hold| hold.stream == stream.id);
        let holding = async {
            loop {
                stream.status().await?;
                // The orders are in the journal, so they hold after a reboot too.
                let held = stream.client.ask(&MirrorRequest::Status).await?.hold;
                if let Some(hold) = ordered().filter(|hold| Some(*hold) == held) {
                    return io::Result::Ok(hold);
                }
                sleep(START_POLL).await;
            }
        };
        let late =
            |_| io::Error::other("its host was not told in time to wait for the replica; the cluster tries again");
        let hold = timeout(START_TIMEOUT, holding).await.map_err(late)??;
        // A container that has started since must have its gate.
        self.runtime.tend_mirror(app).await?;
        stream.client.ask(&MirrorRequest::Confirm { stream: stream.id }).await?;
        Ok(hold)
    }
}

struct Stream {
    client: Client,
    id: u64,
}

impl Stream {
    /// Fails if it has ended.
    async fn status(&self) -> io::Result<StreamStatus> {
        let restarted = || "the mirror of its volumes has restarted or hangs".to_owned();
        let status = self.client.ask(&MirrorRequest::Status).await.map_err(|_| io::Error::other(restarted()))?;
        let stream = status.stream.filter(|stream| stream.id == self.id);
        stream.ok_or_else(|| io::Error::other(status.ended.unwrap_or_else(restarted)))
    }

    async fn catch_up(&self) -> io::Result<()> {
        let waiting = async {
            while !self.status().await.map(|stream| stream.has_replica && stream.lag < SMALL_LAG)? {
                sleep(START_POLL).await;
            }
            Ok(())
        };
        let too_slow = |_| io::Error::other("the replica cannot be reached, or the line to it is too slow");
        timeout(START_TIMEOUT, waiting).await.map_err(too_slow)?
    }

    async fn watch(&self, worked_for: &mut Option<Duration>) -> io::Error {
        let began = Instant::now();
        loop {
            let asked_after = began.elapsed();
            match self.status().await {
                Ok(stream) if stream.lag <= MOST_LAG => {
                    *worked_for = asked_after.checked_sub(stream.lag).max(*worked_for);
                    sleep(WATCH_POLL).await;
                }
                Ok(_) => {
                    return io::Error::other(format!("the replica has not answered within {} s", MOST_LAG.as_secs()));
                }
                Err(error) => return error,
            }
        }
    }
}
