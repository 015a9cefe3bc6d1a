//! A response's body as sent to the client, and what must be released when it ends.

use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;

use crate::proxy::client::activity::STREAM_WRITE_TIMEOUT;
use crate::proxy::client::local;
use crate::proxy::client::write_timeout::StallTimer;
use crate::proxy::request::compress::Encoder;
use crate::proxy::request::pipeline::Completion;
use crate::proxy::upstream::pool::{self, Pool, Sender};
use crate::table::InFlight;

/// The body of every response to a client.
pub(crate) struct ResponseBody {
    kind: Kind,
    /// The app's idle timeout for both directions.
    idle: Option<Duration>,
    completion: Completion,
    /// Until it has written its end.
    encoder: Option<Encoder>,
}

/// Size of the pieces in which HTTP/2 responses are passed to hyper: one frame. A client that accepts one piece within
/// its timeout is slow, but is not disconnected.
const PIECE_BYTES: usize = 16 * 1024;

enum Kind {
    /// The balancer's own.
    Page(Option<Bytes>),
    /// From a servo. `rest`: data that was received and must be passed on before reading more.
    Servo { incoming: Incoming, rest: Bytes, lease: Option<Lease>, stall: StallTimer },
}

/// Why a response ends early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ResponseError {
    #[error(transparent)]
    Servo(#[from] hyper::Error),
    #[error("the servo sent no response data for {0:?}")]
    Idle(Duration),
    #[error("cannot compress the response")]
    Encode(#[from] std::io::Error),
}

/// A servo's connection while its response is being read.
pub(crate) struct Lease {
    pub(crate) sender: Sender,
    pub(crate) pool: Rc<Pool>,
    /// The request counts as in flight at the servo until the end of the response.
    pub(crate) in_flight: InFlight,
}

impl ResponseBody {
    pub(crate) fn page(page: Bytes, completion: Completion) -> Self {
        let page = Some(page).filter(|page| !page.is_empty());
        Self { kind: Kind::Page(page), idle: None, completion, encoder: None }
    }

    /// `lease`: none for responses from a peer. `idle`: how long to wait for more data.
    pub(crate) fn servo(
        incoming: Incoming,
        lease: Option<Lease>,
        completion: Completion,
        idle: Option<Duration>,
    ) -> Self {
        let kind = Kind::Servo { incoming, rest: Bytes::new(), lease, stall: StallTimer::default() };
        let mut body = Self { kind, idle, completion, encoder: None };
        body.end_if_read();
        body
    }

    /// Returns the servo's connection to the pool once the whole response was read. If the body is dropped earlier, the
    /// connection is closed, since the rest of the response is still on it.
    fn end_if_read(&mut self) {
        if let Kind::Servo { incoming, lease, .. } = &mut self.kind
            && incoming.is_end_stream()
        {
            Lease::end(lease.take());
        }
    }

    pub(crate) fn encode_with(&mut self, encoder: Encoder) {
        self.encoder = Some(encoder);
    }

    fn poll_encoded(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, ResponseError>>> {
        let frame = ready!(self.poll_piece(cx));
        let Some(mut encoder) = self.encoder.take() else { return Poll::Ready(frame) };
        let encoded = match frame.transpose()?.map(Frame::into_data) {
            Some(Ok(data)) => encoder.encode(&data).inspect(|_| self.encoder = Some(encoder)),
            // Trailers that no header has announced are dropped, as HTTP allows.
            Some(Err(_)) | None => {
                self.kind = Kind::Page(None);
                encoder.finish()
            }
        };
        Poll::Ready(Some(Ok(Frame::data(encoded?))))
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, ResponseError>>> {
        let (incoming, rest, lease, stall) = match &mut self.kind {
            Kind::Page(page) => {
                let page = page.take();
                self.completion.sent(page.as_ref().map_or(0, Bytes::len));
                return Poll::Ready(page.map(|page| Ok(Frame::data(page))));
            }
            Kind::Servo { incoming, rest, lease, stall } => (incoming, rest, lease, stall),
        };
        if !rest.is_empty() {
            let piece = rest.split_to(rest.len().min(PIECE_BYTES));
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        let Poll::Ready(frame) = Pin::new(incoming).poll_frame(cx) else {
            // Only the time spent waiting for the servo counts, not the time that the client needed for the previous
            // data.
            let Some(idle) = self.idle.filter(|idle| stall.is_expired(cx, *idle)) else { return Poll::Pending };
            drop(lease.take());
            return Poll::Ready(Some(Err(ResponseError::Idle(idle))));
        };
        stall.reset();
        let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
        self.completion.sent(data.map_or(0, Bytes::len));
        match &frame {
            None => Lease::end(lease.take()),
            Some(Ok(_)) => self.end_if_read(),
            Some(Err(_)) => drop(lease.take()),
        }
        Poll::Ready(frame.map(|frame| frame.map(|frame| self.split_piece(frame)).map_err(ResponseError::from)))
    }

    /// Splits off the first piece, if pieces are tracked.
    fn split_piece(&mut self, frame: Frame<Bytes>) -> Frame<Bytes> {
        match (frame.into_data(), &mut self.kind) {
            (Ok(mut data), Kind::Servo { rest, .. }) if data.len() > PIECE_BYTES && local::tracks_pieces() => {
                *rest = data.split_off(PIECE_BYTES);
                Frame::data(data)
            }
            (Ok(data), _) => Frame::data(data),
            (Err(frame), _) => frame,
        }
    }
}

impl Lease {
    fn end(lease: Option<Self>) {
        if let Some(lease) = lease {
            pool::give_back(&lease.pool, lease.in_flight.servo().key(), lease.sender);
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = ResponseError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, ResponseError>>> {
        let this = self.get_mut();
        let polled = this.poll_encoded(cx);
        match &polled {
            Poll::Ready(Some(Ok(_))) => {
                local::piece_sent(this.completion.serving.activity(), this.idle.unwrap_or(STREAM_WRITE_TIMEOUT))
            }
            _ => local::piece_requested(),
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        match &self.kind {
            Kind::Page(page) => page.is_none(),
            Kind::Servo { incoming, rest, .. } => self.encoder.is_none() && rest.is_empty() && incoming.is_end_stream(),
        }
    }

    /// hyper asks once, before the first piece.
    fn size_hint(&self) -> SizeHint {
        match &self.kind {
            Kind::Page(page) => SizeHint::with_exact(page.as_ref().map_or(0, |page| page.len() as u64)),
            Kind::Servo { .. } if self.encoder.is_some() => SizeHint::default(),
            Kind::Servo { incoming, .. } => incoming.size_hint(),
        }
    }
}
