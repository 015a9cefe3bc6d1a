//! Sends a response to the client: a servo's as it arrives, or a page of the balancer.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Buf;
use http::HeaderValue;
use tokio::net::TcpStream;
use tokio_util::io::poll_read_buf;

use super::answer::Framing;
use super::carry::Carried;
use super::chunks::{Chunks, Piece};
use super::head::{put_header, put_status};
use super::{Connection, Flow, RequestTraits, Stream};
use crate::proxy::buffers::Buffers;
use crate::proxy::request::context::RequestContext;
use crate::proxy::request::pages::Page;
use crate::proxy::request::pipeline::{Completion, Delivered};

/// Read size for bodies of known length.
const LARGE_BYTES: usize = 256 * 1024;
/// Read size for bodies of unknown length, which are copied into chunks.
const CHUNK_BYTES: usize = 32 * 1024;

/// From this many remaining bytes on, a body goes through a kernel pipe, if possible.
const MIN_SPLICED_BYTES: u64 = 64 * 1024;

/// What remains of a body.
enum Remaining {
    Nothing,
    Bytes(u64),
    Chunks(Chunks),
    ToTheEnd,
}

impl Remaining {
    fn is_over(&self) -> bool {
        match self {
            Self::Nothing | Self::Bytes(0) => true,
            Self::Chunks(chunks) => chunks.is_ended(),
            Self::Bytes(_) | Self::ToTheEnd => false,
        }
    }
}

/// The response cannot be completed. The connection is closed in the middle of it, so that the client notices.
pub(super) struct Cut;

impl<S: Stream> Connection<'_, S> {
    /// Passes on a response whose head is in the buffers, without the empty line.
    pub(super) async fn relay(
        &mut self,
        context: &RequestContext<'_>,
        delivered: Delivered<Carried>,
        traits: &RequestTraits,
        cookie: Option<HeaderValue>,
        completion: &mut Completion,
    ) -> Flow {
        let answer = &delivered.response.answer;
        let close = self.finish_head(context, traits, cookie.as_ref(), answer.dated);
        let remaining = match answer.framing {
            Framing::Nothing => Remaining::Nothing,
            Framing::Length(bytes) => Remaining::Bytes(bytes),
            Framing::Chunked => Remaining::Chunks(Chunks::default()),
            Framing::Close => Remaining::ToTheEnd,
        };
        match self.relay_body(context, delivered, remaining, completion).await {
            Ok(()) => self.finish(close).await,
            Err(Cut) => self.end().await,
        }
    }

    pub(super) async fn page(
        &mut self,
        page: Page,
        context: &RequestContext<'_>,
        traits: &RequestTraits,
        completion: &mut Completion,
    ) -> Flow {
        let response = page.into_response(Some(&context.settings.traffic));
        let to = &mut self.buffers().answer;
        to.clear();
        put_status(to, response.status().as_u16(), response.status().canonical_reason().unwrap_or_default());
        for (name, value) in response.headers() {
            put_header(to, name.as_str().as_bytes(), value.as_bytes());
        }
        put_header(to, b"content-length", response.body().len().to_string().as_bytes());
        let close = self.finish_head(context, traits, None, false);
        if !traits.to_head {
            self.buffers().answer.extend_from_slice(response.body());
            completion.sent(response.body().len());
        }
        self.finish(close).await
    }

    /// Writes the rest of a response.
    async fn finish(&mut self, close: bool) -> Flow {
        if let Some(socket) = self.stream.socket().filter(|_| close) {
            socket.hold_until_shutdown();
        }
        if self.write_answer().await.is_err() || close { self.end().await } else { Flow::NextRequest }
    }

    /// Completes the head with our own headers. Returns whether the connection closes after the response.
    fn finish_head(
        &mut self,
        context: &RequestContext<'_>,
        traits: &RequestTraits,
        cookie: Option<&HeaderValue>,
        dated: bool,
    ) -> bool {
        let close = traits.close || self.activity.is_ending() || self.worker.is_shutting_down();
        let (worker, to) = (self.worker, &mut self.buffers().answer);
        if !dated {
            worker.date.put(to);
        }
        if let Some(cookie) = cookie {
            put_header(to, b"set-cookie", cookie.as_bytes());
        }
        if traits.own_hsts {
            let hsts = context.settings.traffic.hsts_seconds;
            put_header(to, b"strict-transport-security", format!("max-age={hsts}").as_bytes());
        }
        if close {
            put_header(to, b"connection", b"close");
        }
        to.extend_from_slice(b"\r\n");
        close
    }

    /// Leaves the last bytes in the buffers.
    async fn relay_body(
        &mut self,
        context: &RequestContext<'_>,
        delivered: Delivered<Carried>,
        mut remaining: Remaining,
        completion: &mut Completion,
    ) -> Result<(), Cut> {
        let Delivered { response: Carried { mut servo, key, answer }, responder } = delivered;
        let idle = context.settings.idle();
        // Data that arrived with the head is sent together with it.
        self.move_buffered(&mut remaining, completion)?;
        if let Remaining::Bytes(bytes @ MIN_SPLICED_BYTES..) = &mut remaining {
            self.write_answer().await?;
            self.splice(&servo.stream, bytes, idle, completion).await?;
        }
        while !remaining.is_over() {
            self.write_answer().await?;
            if let Some(idle) = idle {
                self.set_timer(idle);
            }
            let read =
                std::future::poll_fn(|cx| self.poll_servo(cx, &mut servo.stream, &remaining, idle.is_some())).await?;
            match (&mut remaining, read) {
                (Remaining::ToTheEnd, 0) => {
                    self.buffers().answer.extend_from_slice(b"0\r\n\r\n");
                    remaining = Remaining::Nothing;
                }
                (_, 0) => return Err(Cut),
                (Remaining::Bytes(bytes), read) => {
                    let len = (*bytes).min(read as u64);
                    *bytes -= len;
                    completion.sent(len as usize);
                    self.write_servo_bytes(len as usize).await?;
                }
                _ => self.move_buffered(&mut remaining, completion)?,
            }
        }
        // Before the client has read everything, so that others can use the connection and a drain need not wait.
        if answer.keep && self.buffers().servo.is_empty() {
            self.worker.pool.put_raw(key, servo);
        }
        drop(responder);
        Ok(())
    }

    /// Moves the rest of a body through a kernel pipe. Does nothing if that is not possible.
    async fn splice(
        &mut self,
        servo: &TcpStream,
        remaining: &mut u64,
        idle: Option<Duration>,
        completion: &mut Completion,
    ) -> Result<(), Cut> {
        if self.stream.socket().is_none() {
            return Ok(());
        }
        let Some(mut pipe) = self.worker.pipes.take(&self.worker.connection_limit) else { return Ok(()) };
        let whole = *remaining;
        while *remaining > 0 {
            if let Some(idle) = idle {
                self.set_timer(idle);
            }
            let filled = std::future::poll_fn(|cx| match pipe.poll_fill(cx, servo, *remaining) {
                Poll::Pending if self.should_abort(cx, idle.is_some()) => Poll::Ready(Ok(0)),
                filled => filled,
            });
            match filled.await {
                // Some sandboxes lack this system call. If the connection itself is broken, the copying loop notices
                // that too.
                Err(_) if *remaining == whole => return Ok(()),
                Ok(0) | Err(_) => return Err(Cut),
                Ok(len) => {
                    *remaining -= len as u64;
                    completion.sent(len);
                }
            }
            while let Some(socket) = self.stream.socket().filter(|_| !pipe.is_empty()) {
                std::future::poll_fn(|cx| socket.poll_write_pipe(cx, &mut pipe)).await.map_err(|_| Cut)?;
            }
        }
        self.worker.pipes.put(pipe);
        Ok(())
    }

    /// Moves the servo's buffered data to the response, framed for the client.
    fn move_buffered(&mut self, remaining: &mut Remaining, completion: &mut Completion) -> Result<(), Cut> {
        let Buffers { servo, answer, .. } = self.buffers();
        match remaining {
            Remaining::Nothing => {}
            Remaining::Bytes(bytes) => {
                let len = (servo.len() as u64).min(*bytes) as usize;
                answer.extend_from_slice(&servo[..len]);
                servo.advance(len);
                *bytes -= len as u64;
                completion.sent(len);
            }
            Remaining::Chunks(chunks) => {
                let mut from = 0;
                loop {
                    match chunks.next(servo, &mut from).map_err(|_| Cut)? {
                        Piece::Data(at) => {
                            completion.sent(at.len());
                            put_chunk(answer, &servo[at]);
                        }
                        Piece::More => break,
                        Piece::End => {
                            answer.extend_from_slice(b"0\r\n\r\n");
                            break;
                        }
                    }
                }
                servo.advance(from);
            }
            Remaining::ToTheEnd => {
                completion.sent(servo.len());
                put_chunk(answer, servo);
                servo.clear();
            }
        }
        Ok(())
    }

    /// Reads more of the body, and notices if the client disconnects meanwhile.
    fn poll_servo(
        &mut self,
        cx: &mut Context<'_>,
        servo: &mut TcpStream,
        remaining: &Remaining,
        timed: bool,
    ) -> Poll<Result<usize, Cut>> {
        let buffers = self.buffers();
        let connection_limit = match remaining {
            Remaining::Bytes(bytes) => LARGE_BYTES.min(usize::try_from(*bytes).unwrap_or(LARGE_BYTES)),
            _ => CHUNK_BYTES,
        };
        buffers.servo.reserve(connection_limit);
        match poll_read_buf(Pin::new(servo), cx, &mut buffers.servo) {
            Poll::Ready(read) => Poll::Ready(read.map_err(|_| Cut)),
            Poll::Pending if self.should_abort(cx, timed) => Poll::Ready(Err(Cut)),
            Poll::Pending => Poll::Pending,
        }
    }

    /// The client is gone or the idle timeout has passed.
    fn should_abort(&mut self, cx: &mut Context<'_>, timed: bool) -> bool {
        self.is_client_gone(cx) || (timed && self.is_timer_expired(cx))
    }

    /// Writes the buffered response data to the client.
    pub(super) async fn write_answer(&mut self) -> Result<(), Cut> {
        let mut answer = std::mem::take(&mut self.buffers().answer);
        let written = self.write(&answer).await;
        answer.clear();
        self.buffers().answer = answer;
        written
    }

    /// Writes `len` bytes to the client as they came from the servo.
    async fn write_servo_bytes(&mut self, len: usize) -> Result<(), Cut> {
        let mut bytes = std::mem::take(&mut self.buffers().servo);
        let written = self.write(&bytes[..len]).await;
        bytes.advance(len);
        self.buffers().servo = bytes;
        written
    }

    /// Without a timeout of its own: the socket has one ([`crate::proxy::client::write_timeout`]).
    async fn write(&mut self, bytes: &[u8]) -> Result<(), Cut> {
        let mut at = 0;
        let written = std::future::poll_fn(|cx| poll_write_all(Pin::new(&mut self.stream), cx, bytes, &mut at)).await;
        written.map_err(|_| Cut)
    }

    /// Closes the connection. With TLS that needs a close message; otherwise the client would consider the response
    /// truncated. And a socket that is only closed drops what it holds back, if it has unread input.
    async fn end(&mut self) -> Flow {
        // Fails only if the client is gone.
        let _ = std::future::poll_fn(|cx| Pin::new(&mut self.stream).poll_shutdown(cx)).await;
        Flow::Close
    }
}

fn poll_write_all(
    mut stream: Pin<&mut impl Stream>,
    cx: &mut Context<'_>,
    bytes: &[u8],
    at: &mut usize,
) -> Poll<io::Result<()>> {
    while *at < bytes.len() {
        let len = ready!(stream.as_mut().poll_write(cx, &bytes[*at..]))?;
        if len == 0 {
            return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
        }
        *at += len;
    }
    // TLS buffers what the socket did not accept.
    stream.poll_flush(cx)
}

/// Writes nothing for empty data, because an empty chunk would end the body.
fn put_chunk(to: &mut Vec<u8>, data: &[u8]) {
    if !data.is_empty() {
        to.extend_from_slice(format!("{:x}\r\n", data.len()).as_bytes());
        to.extend_from_slice(data);
        to.extend_from_slice(b"\r\n");
    }
}
