//! The feature level of a session. Both sides name the newest level that they can read in a header, and each sends its messages
//! without the fields of later levels. A message that a later level adds is sent only if [`level_of`] allows it.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt};
use pontoon_model::wire::{self, Wire};
use pontoon_model::{NEWEST_LEVEL, OLDEST_LEVEL, version};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

const LEVEL: &str = "pontoon-level";

/// The newest level that both this version and the sender of `headers` can read. This is where older machines are refused.
pub fn level_of(headers: &MetadataMap) -> Result<u32, TooOld> {
    let named = headers.get(LEVEL).and_then(|value| value.to_str().ok()?.parse::<u32>().ok());
    named.filter(|level| *level >= OLDEST_LEVEL).map(|level| level.min(NEWEST_LEVEL)).ok_or(TooOld)
}

/// The other side of a session is older than the previous version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooOld;

impl TooOld {
    pub fn refusal(self, machine: &str) -> Status {
        Status::failed_precondition(format!(
            "{machine} runs a Pontoon older than {}, which is too old for this cluster. Install the cluster's newest \
             version on that machine; its apps keep running",
            version::PREVIOUS
        ))
    }
}

/// The request that opens a session. `messages` are held back until the controller's answer is given to the [`Opening`].
pub fn request<T>(messages: mpsc::Receiver<T>) -> (Request<Outgoing<T>>, Opening) {
    let (opening, answer) = oneshot::channel();
    (request_at(NEWEST_LEVEL, Outgoing { messages, answer, level: None }), Opening(opening))
}

/// The request of a machine that reads up to `level`.
pub fn request_at<S>(level: u32, messages: S) -> Request<S> {
    let mut request = Request::new(messages);
    request.metadata_mut().insert(LEVEL, level.into());
    request
}

/// A controller's answer to a request at `level`.
pub fn response<T: Wire + Send + 'static>(
    directives: mpsc::Receiver<Result<T, Status>>,
    level: u32,
) -> Response<Directives<T>> {
    let downgrade = move |directive: Result<T, Status>| {
        wire::downgrade(directive?, level).map_err(|error| Status::internal(error.to_string()))
    };
    let mut response = Response::new(ReceiverStream::new(directives).map(downgrade).boxed());
    response.metadata_mut().insert(LEVEL, NEWEST_LEVEL.into());
    response
}

/// What a controller sends in a session.
pub type Directives<T> = BoxStream<'static, Result<T, Status>>;

/// A session that the controller has not answered yet.
#[derive(Debug)]
pub struct Opening(oneshot::Sender<u32>);

impl Opening {
    pub fn answered(self, headers: &MetadataMap) -> Result<(), Status> {
        let level = level_of(headers).map_err(|old| old.refusal("this controller"))?;
        // If the stream is gone, so is the session.
        let _ = self.0.send(level);
        Ok(())
    }
}

/// What an agent or balancer sends in a session. It ends at a message that cannot be encoded.
#[derive(Debug)]
pub struct Outgoing<T> {
    messages: mpsc::Receiver<T>,
    answer: oneshot::Receiver<u32>,
    level: Option<u32>,
}

impl<T: Wire> Stream for Outgoing<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        if self.level.is_none() && !self.answer.is_terminated() {
            self.level = ready!(Pin::new(&mut self.answer).poll(context)).ok();
        }
        let Some(level) = self.level else { return Poll::Ready(None) };
        self.messages.poll_recv(context).map(|message| wire::downgrade(message?, level).ok())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::golden::typed_agent_hello;
    use crate::{AgentDirective, AgentMessage};

    fn hello_after(answer: &MetadataMap) -> Option<AgentMessage> {
        let (sender, messages) = mpsc::channel(1);
        sender.try_send(AgentMessage::Hello(typed_agent_hello())).unwrap();
        let (request, opening) = request(messages);
        let mut outgoing = request.into_inner();
        assert_eq!(outgoing.next().now_or_never(), None, "nothing is sent before the level is known");
        opening.answered(answer).unwrap();
        outgoing.next().now_or_never().unwrap()
    }

    #[test]
    fn a_hello_has_the_fields_that_the_controller_can_read() {
        let answer = response::<AgentDirective>(mpsc::channel(1).1, NEWEST_LEVEL);
        assert_eq!(hello_after(answer.metadata()), Some(AgentMessage::Hello(typed_agent_hello())));
    }

    #[test]
    fn a_session_with_a_later_version_has_our_level() {
        let mut headers = MetadataMap::new();
        headers.insert(LEVEL, (NEWEST_LEVEL + 1).into());
        assert_eq!(level_of(&headers), Ok(NEWEST_LEVEL));
    }

    #[test]
    fn only_the_previous_version_gets_a_session() {
        let mut headers = MetadataMap::new();
        assert_eq!(level_of(&headers), Err(TooOld));
        headers.insert(LEVEL, (OLDEST_LEVEL - 1).into());
        assert_eq!(level_of(&headers), Err(TooOld));
        headers.insert(LEVEL, OLDEST_LEVEL.into());
        assert_eq!(level_of(&headers), Ok(OLDEST_LEVEL));
    }
}
