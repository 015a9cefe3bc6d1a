//! Sends a request of the fast path to a servo and reads the head of the response.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Buf;
use futures_util::future::LocalBoxFuture;
use pontoon_model::ServoId;
use tokio::io::AsyncWrite;
use tokio::net::TcpStream;
use tokio_util::io::poll_read_buf;

use super::answer::{self, Answer};
use super::{Connection, RequestTraits, Stream};
use crate::peers::Peer;
use crate::proxy::request::attempts::Attempts;
use crate::proxy::request::context::RequestContext;
use crate::proxy::request::pages::Page;
use crate::proxy::request::pipeline::{Delivered, Failure, Transport};
use crate::proxy::upstream::ending;
use crate::proxy::upstream::pool::RawConnection;
use crate::table::{Failure as Fault, Route, Servo, ServoKey};

/// Largest response head, as on the hyper path. Informational responses (1xx) before it may have the same size in
/// total: a servo that sends them endlessly would never let the worker check timeouts or the client.
const MAX_HEAD_BYTES: usize = 256 * 1024;

/// A servo's response whose head has arrived, with its connection.
pub(super) struct Carried {
    pub(super) servo: RawConnection,
    pub(super) key: ServoKey,
    pub(super) answer: Answer,
}

pub(super) enum Stop {
    /// The client gets this page instead.
    Page(Page),
    /// The client has disconnected.
    ClientGone,
    /// Another site's balancer is needed. Only the hyper path can reach it, and it continues with these attempts.
    NeedsPeer,
}

impl From<Page> for Stop {
    fn from(page: Page) -> Self {
        Self::Page(page)
    }
}

/// The fast path's transport: the request is in the connection's buffers.
pub(super) struct Carrier<'a, 'c, S> {
    pub(super) connection: &'a mut Connection<'c, S>,
    pub(super) traits: &'a RequestTraits,
}

impl<S: Stream> Transport for Carrier<'_, '_, S> {
    type Response = Carried;
    type Stop = Stop;

    fn is_repeatable(&self) -> bool {
        self.traits.idempotent
    }

    fn status(carried: &Carried) -> u16 {
        carried.answer.status
    }

    /// Tries an idle connection first, then a new one.
    async fn try_servo(&mut self, context: &RequestContext<'_>, servo: &Servo) -> Result<Carried, Failure<Stop>> {
        let (key, traits) = (servo.key(), self.traits);
        let first_byte = Duration::from_millis(context.settings.traffic.first_byte_ms.into());
        let pool = &context.worker.pool;
        let mut broken = None;
        if let Some(mut raw) = pool.take_raw(key, !traits.idempotent) {
            match self.connection.send(context, &mut raw.stream, first_byte, traits).await {
                Ok(answer) => return Ok(Carried { servo: raw, key, answer }),
                Err(Failure::Servo(Fault::Unreached)) => {}
                Err(Failure::Servo(Fault::Broken)) if traits.idempotent => broken = Some(raw),
                Err(failure) => return Err(failure),
            }
            // The servo restarted or closed its idle connections, so the others are dead too.
            pool.forget(key);
        }
        let connecting = Box::pin(pool.connect_raw(&context.worker.hosts, servo));
        let mut raw = match self.unless_gone(connecting).await.map_err(Failure::Stop)? {
            Ok(raw) => raw,
            Err(error) if error.is_local_fault() => return Err(Failure::Stop(Stop::Page(Page::NoRoom))),
            Err(error) => {
                tracing::debug!(servo = %servo.id, address = %servo.address, %error, "cannot connect");
                return Err(Failure::Servo(
                    broken.map_or(Fault::Unreached, |raw| ending::fault_if_refused(&raw.stream)),
                ));
            }
        };
        let answer = self.connection.send(context, &mut raw.stream, first_byte, traits).await?;
        Ok(Carried { servo: raw, key, answer })
    }

    async fn try_peer(
        &mut self,
        _: &RequestContext<'_>,
        _: &Route,
        _: &mut Attempts,
        _: Arc<Peer>,
        _: Option<ServoId>,
    ) -> Result<Option<Delivered<Carried>>, Stop> {
        Err(Stop::NeedsPeer)
    }

    async fn unless_gone<T>(&mut self, future: LocalBoxFuture<'_, T>) -> Result<T, Stop> {
        self.connection.unless_gone(future).await.ok_or(Stop::ClientGone)
    }
}

impl<S: Stream> Connection<'_, S> {
    /// Sends the request and reads the response's head. Data after the head stays in the servo's buffer. Informational
    /// responses are passed to the client at once.
    async fn send(
        &mut self,
        context: &RequestContext<'_>,
        servo: &mut TcpStream,
        first_byte: Duration,
        traits: &RequestTraits,
    ) -> Result<Answer, Failure<Stop>> {
        self.set_timer(first_byte);
        self.buffers().servo.clear();
        let mut sent = Sent { bytes: 0, done: false };
        let mut informational_bytes = 0;
        loop {
            let answer = std::future::poll_fn(|cx| {
                if !sent.done
                    && let Err(failure) = self.poll_send(cx, servo, &mut sent)
                {
                    return Poll::Ready(Err(failure));
                }
                match self.poll_head(cx, context, servo, traits, &mut informational_bytes) {
                    // Nothing was sent, so nothing was processed.
                    Poll::Ready(Err(Failure::Servo(Fault::Broken))) if sent.bytes == 0 => {
                        Poll::Ready(Err(Failure::Servo(Fault::Unreached)))
                    }
                    Poll::Ready(done) => Poll::Ready(done),
                    Poll::Pending if self.is_client_gone(cx) => Poll::Ready(Err(Failure::Stop(Stop::ClientGone))),
                    Poll::Pending if self.is_timer_expired(cx) => Poll::Ready(Err(Failure::Servo(Fault::TimedOut))),
                    Poll::Pending => Poll::Pending,
                }
            })
            .await?;
            if !is_informational(answer.status) {
                return Ok(answer);
            }
            self.buffers().answer.extend_from_slice(b"\r\n");
            self.write_answer().await.map_err(|_| Failure::Stop(Stop::ClientGone))?;
        }
    }

    fn poll_send(&mut self, cx: &mut Context<'_>, servo: &mut TcpStream, sent: &mut Sent) -> Result<(), Failure<Stop>> {
        let request = &self.buffers().request;
        while sent.bytes < request.len() {
            match Pin::new(&mut *servo).poll_write(cx, &request[sent.bytes..]) {
                Poll::Ready(Ok(len @ 1..)) => sent.bytes += len,
                Poll::Ready(_) if sent.bytes == 0 => return Err(Failure::Servo(Fault::Unreached)),
                // The servo may have responded without reading everything, and closed.
                Poll::Ready(_) => break,
                Poll::Pending => return Ok(()),
            }
        }
        sent.done = true;
        Ok(())
    }

    /// Reads the next head that concerns the client. `informational_bytes`: size of the informational heads so far.
    fn poll_head(
        &mut self,
        cx: &mut Context<'_>,
        context: &RequestContext<'_>,
        servo: &mut TcpStream,
        traits: &RequestTraits,
        informational_bytes: &mut usize,
    ) -> Poll<Result<Answer, Failure<Stop>>> {
        let buffers = self.buffers();
        loop {
            while !buffers.servo.is_empty() {
                buffers.answer.clear();
                match answer::read(&buffers.servo, traits, &mut buffers.answer) {
                    Ok(Some((answer, len))) => {
                        buffers.servo.advance(len);
                        if matches!(answer.status, 100..=199) {
                            *informational_bytes += len;
                        }
                        if *informational_bytes > MAX_HEAD_BYTES {
                            tracing::debug!("a servo sent too much data without a response");
                            return Poll::Ready(Err(Failure::Servo(Fault::Broken)));
                        }
                        // 100 answers an `Expect` header, which servos never get.
                        if answer.status != 100 {
                            return Poll::Ready(Ok(answer));
                        }
                    }
                    Ok(None) if buffers.servo.len() < MAX_HEAD_BYTES => break,
                    Ok(None) => return Poll::Ready(Err(Failure::Servo(Fault::Broken))),
                    Err(error) => {
                        context.log_unreadable(&error);
                        return Poll::Ready(Err(Failure::Servo(Fault::Unreadable)));
                    }
                }
            }
            buffers.room_for_servo();
            match poll_read_buf(Pin::new(&mut *servo), cx, &mut buffers.servo) {
                Poll::Ready(Ok(1..)) => {}
                Poll::Ready(_) => return Poll::Ready(Err(Failure::Servo(Fault::Broken))),
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}

/// 101 is excluded, because it is a final response.
fn is_informational(status: u16) -> bool {
    matches!(status, 102..=199)
}

struct Sent {
    bytes: usize,
    /// Everything was sent, or as much as the servo accepted.
    done: bool,
}
