//! A request's body, which may be sent to several servos.
//!
//! Each attempt reads through its own [`RequestBody`]. What one attempt has read from the client is kept for the next,
//! up to a limit. Beyond the limit nothing is kept, and the body cannot be sent again.

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use tokio::time::Instant;

use crate::proxy::client::activity::UnreadBody;

/// Most bytes kept per request for another attempt: enough for forms and API calls; uploads are streamed.
pub(crate) const MAX_KEPT: usize = 64 * 1024;

/// The client's body, shared by all attempts.
#[derive(Clone)]
pub(crate) struct Source(Rc<RefCell<State>>);

struct State {
    incoming: Incoming,
    size: SizeHint,
    kept: Vec<Bytes>,
    kept_len: usize,
    max_kept: usize,
    keep: Keep,
    /// Bytes received so far, and how many are allowed; 0: any number.
    received: u64,
    max_bytes: u64,
    too_large: bool,
    ended: bool,
    /// Notified when the body has ended.
    unread: Option<UnreadBody>,
    /// The servo would accept more, but the client has not sent it yet.
    awaiting_client: bool,
    failed: bool,
    /// Number of the newest attempt. The connection of an older one may still be closing and must not read any more.
    attempt: u32,
    /// When the newest attempt last read something.
    progress_at: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Keep {
    /// Everything received is kept.
    All,
    /// The request is never sent again: nothing is kept.
    Nothing,
    /// The body exceeded the limit, so it is no longer kept.
    Overrun,
}

impl Source {
    /// `max_kept`: how many bytes to keep for another attempt; 0 if the request is never sent again. `max_bytes`:
    /// largest allowed body; 0: any size.
    pub(crate) fn new(incoming: Incoming, max_kept: usize, max_bytes: u64, unread: Option<UnreadBody>) -> Self {
        let (size, ended) = (incoming.size_hint(), incoming.is_end_stream());
        Self(Rc::new(RefCell::new(State {
            incoming,
            size,
            kept: Vec::new(),
            kept_len: 0,
            max_kept,
            keep: if max_kept > 0 { Keep::All } else { Keep::Nothing },
            received: 0,
            max_bytes,
            too_large: false,
            ended,
            unread,
            awaiting_client: false,
            failed: false,
            attempt: 0,
            progress_at: Instant::now(),
        })))
    }

    /// The whole body for the next attempt; the bodies of earlier attempts end with an error.
    pub(crate) fn next_attempt(&self) -> RequestBody {
        let mut state = self.0.borrow_mut();
        state.attempt += 1;
        let empty = state.ended && state.kept.is_empty();
        state.progress_at = Instant::now();
        RequestBody { source: (!empty).then(|| self.clone()), at: 0, attempt: state.attempt }
    }

    pub(crate) fn is_empty(&self) -> bool {
        let state = self.0.borrow();
        state.ended && state.kept.is_empty()
    }

    /// Another attempt begins with a body that the last one did not read.
    pub(crate) fn touch(&self) {
        self.0.borrow_mut().progress_at = Instant::now();
    }

    /// Whether another attempt can send the whole body.
    pub(crate) fn is_replayable(&self) -> bool {
        let state = self.0.borrow();
        state.keep == Keep::All && !state.failed
    }

    /// Starts keeping the body, up to `max_bytes` bytes, if nothing has been received yet.
    pub(crate) fn keep_from_the_start(&self, max_bytes: usize) {
        let mut state = self.0.borrow_mut();
        if state.keep == Keep::Nothing && state.received == 0 {
            (state.keep, state.max_kept) = (Keep::All, max_bytes);
        }
    }

    /// Whether the whole body is kept or still to come, so that a request that no servo has seen can be sent to
    /// another.
    pub(crate) fn is_whole(&self) -> bool {
        let state = self.0.borrow();
        (state.keep == Keep::All || state.received == 0) && !state.failed
    }

    /// Whether the client failed to send its whole body.
    pub(crate) fn client_failed(&self) -> bool {
        self.0.borrow().failed
    }

    /// Whether the body exceeds the limit.
    pub(crate) fn is_too_large(&self) -> bool {
        self.0.borrow().too_large
    }

    /// Whether the servo waits for the client.
    pub(crate) fn awaits_client(&self) -> bool {
        self.0.borrow().awaiting_client
    }

    /// When a servo last read something of the body.
    pub(crate) fn progress_at(&self) -> Instant {
        self.0.borrow().progress_at
    }
}

/// The body of one attempt.
pub(crate) struct RequestBody {
    /// None: the body is empty.
    source: Option<Source>,
    /// Index of the next kept piece.
    at: usize,
    attempt: u32,
}

impl RequestBody {
    pub(crate) fn empty() -> Self {
        Self { source: None, at: 0, attempt: 0 }
    }
}

/// Why the body of an attempt ends early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BodyError {
    #[error("the client did not send the whole body")]
    Client(#[source] hyper::Error),
    #[error("the client sent more than the app's body size limit")]
    TooLarge,
    #[error("the request is retried on another servo")]
    Superseded,
}

impl State {
    fn end(&mut self) {
        self.ended = true;
        self.unread.take().into_iter().for_each(UnreadBody::received);
    }

    fn poll(&mut self, at: &mut usize, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if let Some(piece) = self.kept.get(*at) {
            *at += 1;
            self.progress_at = Instant::now();
            return Poll::Ready(Some(Ok(Frame::data(piece.clone()))));
        }
        if self.ended {
            return Poll::Ready(None);
        }
        let polled = Pin::new(&mut self.incoming).poll_frame(cx);
        self.awaiting_client = polled.is_pending();
        let frame = match ready!(polled) {
            Some(Ok(frame)) => frame,
            Some(Err(error)) => {
                self.failed = true;
                return Poll::Ready(Some(Err(BodyError::Client(error))));
            }
            None => {
                self.end();
                return Poll::Ready(None);
            }
        };
        if self.incoming.is_end_stream() {
            self.end();
        }
        self.progress_at = Instant::now();
        self.received += frame.data_ref().map_or(0, |data| data.len() as u64);
        if self.max_bytes > 0 && self.received > self.max_bytes {
            (self.failed, self.too_large) = (true, true);
            return Poll::Ready(Some(Err(BodyError::TooLarge)));
        }
        if self.keep == Keep::All {
            match frame.data_ref() {
                Some(data) if self.kept_len + data.len() <= self.max_kept => {
                    self.kept_len += data.len();
                    self.kept.push(data.clone());
                    *at += 1;
                }
                // Trailers are too rare to be kept.
                _ => {
                    self.keep = Keep::Overrun;
                    self.kept = Vec::new();
                    // Pieces are only counted while they are kept.
                    *at = 0;
                }
            }
        }
        Poll::Ready(Some(Ok(frame)))
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = self.get_mut();
        let Some(source) = &this.source else { return Poll::Ready(None) };
        let mut state = source.0.borrow_mut();
        if state.attempt != this.attempt {
            return Poll::Ready(Some(Err(BodyError::Superseded)));
        }
        state.poll(&mut this.at, cx)
    }

    fn is_end_stream(&self) -> bool {
        self.source.as_ref().is_none_or(|source| {
            let state = source.0.borrow();
            state.ended && self.at >= state.kept.len()
        })
    }

    fn size_hint(&self) -> SizeHint {
        // hyper asks once, before the first piece.
        self.source.as_ref().map_or_else(|| SizeHint::with_exact(0), |source| source.0.borrow().size)
    }
}
