//! A client's socket with a write timeout.
//!
//! A client that stops reading, or disappears without closing, would hold its connection, its request and a servo's
//! connection forever. A client that reads, however slowly, makes progress and is never disconnected.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::proxy::client::activity::Activity;
use crate::proxy::client::splice::Pipe;

/// The timeout is set through [`Activity::set_write_timeout`].
pub(crate) struct ClientSocket {
    stream: TcpStream,
    activity: Arc<Activity>,
    stall: StallTimer,
    /// After a timeout the kernel still had buffer space. It must fill up before the next timeout counts.
    filling: bool,
    timed_out: bool,
}

impl ClientSocket {
    pub(crate) fn new(stream: TcpStream, activity: Arc<Activity>) -> Self {
        Self { stream, activity, stall: StallTimer::default(), filling: false, timed_out: false }
    }

    /// Holds back a packet that is not full, so that it can carry the FIN, too. On loopback, that saves a fifth of the kernel's
    /// time for a connection with one request.
    pub(crate) fn hold_until_shutdown(&self) {
        // If this fails, there is one packet more.
        let _ = SockRef::from(&self.stream).set_tcp_cork(true);
    }

    /// Writes the contents of `pipe`, or a part of them.
    pub(crate) fn poll_write_pipe(&mut self, cx: &mut Context<'_>, pipe: &mut Pipe) -> Poll<io::Result<usize>> {
        if self.timed_out {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        let polled = loop {
            if self.stream.poll_write_ready(cx)?.is_pending() {
                break Poll::Pending;
            }
            match self.stream.try_io(Interest::WRITABLE, || pipe.write_to(&self.stream)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                poured => break Poll::Ready(poured),
            }
        };
        self.check_write(cx, polled, |stream| pipe.write_to(stream))
    }

    /// Applies the write timeout to the result `polled`. `write` tries the same write without waiting for the socket to
    /// become writable.
    fn check_write(
        &mut self,
        cx: &mut Context<'_>,
        polled: Poll<io::Result<usize>>,
        mut write: impl FnMut(&TcpStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        if polled.is_ready() {
            self.filling = false;
            self.stall.reset();
            self.activity.note_write();
            return polled;
        }
        self.activity.note_full();
        while self.filling || self.stall.is_expired(cx, self.activity.write_timeout()) {
            // The kernel reports a socket as writable only when a third of its buffer is free. That may be a megabyte,
            // which takes a slow reader minutes. A direct write succeeds as soon as the client has read anything.
            match write(&self.stream) {
                // The last write used up the remaining space: the buffer is full from now on.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && self.filling => {
                    self.filling = false;
                    self.stall.reset();
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return self.time_out(),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                sent => {
                    self.filling = true;
                    self.activity.note_write();
                    return Poll::Ready(sent);
                }
            }
        }
        Poll::Pending
    }

    fn time_out(&mut self) -> Poll<io::Result<usize>> {
        self.timed_out = true;
        // Otherwise the kernel would keep the data and go on retransmitting it.
        let _ = SockRef::from(&self.stream).set_linger(Some(Duration::ZERO));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for ClientSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for ClientSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.timed_out {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        let polled = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.check_write(cx, polled, |stream| SockRef::from(stream).send(bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.timed_out {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        let polled = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.check_write(cx, polled, |stream| SockRef::from(stream).send_vectored(parts))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Measures how long something has been waited for without progress.
#[derive(Debug, Default)]
pub(crate) struct StallTimer {
    since: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl StallTimer {
    /// There was progress, or nothing is waited for.
    pub(crate) fn reset(&mut self) {
        self.since = None;
    }

    /// There is no progress. Returns whether that has been so for `timeout`; if not, wakes the task when it has.
    pub(crate) fn is_expired(&mut self, cx: &mut Context<'_>, timeout: Duration) -> bool {
        let until = *self.since.get_or_insert_with(Instant::now) + timeout;
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(until)));
        // Most waits are short: instead of moving the timer each time, it may fire early and is moved only then.
        if timer.deadline() > until {
            timer.as_mut().reset(until);
        }
        while timer.as_mut().poll(cx).is_ready() {
            if Instant::now() >= until {
                return true;
            }
            timer.as_mut().reset(until);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use std::task::Waker;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    const SHORT: Duration = Duration::from_millis(200);

    async fn pair() -> (TcpStream, ClientSocket) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let activity = Activity::new();
        activity.set_write_timeout(Some(SHORT));
        (client, ClientSocket::new(listener.accept().await.unwrap().0, activity))
    }

    #[tokio::test]
    async fn a_write_that_the_client_never_reads_times_out_and_resets_the_connection() {
        let (mut client, mut socket) = pair().await;
        let started = Instant::now();
        let error = socket.write_all(&vec![0; 64 << 20]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert!(started.elapsed() >= SHORT);
        // A last write before closing does not wait for another timeout.
        assert_eq!(socket.write_all(b"x").await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        drop(socket);
        let mut read = Vec::new();
        assert_eq!(client.read_to_end(&mut read).await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }

    #[tokio::test(start_paused = true)]
    async fn only_uninterrupted_waiting_counts_as_a_stall() {
        let (second, mut stall) = (Duration::from_secs(1), StallTimer::default());
        for timeout in [10 * second, second, 5 * second] {
            let started = Instant::now();
            poll_fn(|cx| if stall.is_expired(cx, timeout) { Poll::Ready(()) } else { Poll::Pending }).await;
            stall.reset();
            assert_eq!(started.elapsed().as_secs(), timeout.as_secs());
        }
        let poll = |stall: &mut StallTimer, timeout| stall.is_expired(&mut Context::from_waker(Waker::noop()), timeout);
        // Nine seconds, progress, and nine more.
        for _ in 0..2 {
            assert!(!poll(&mut stall, 10 * second));
            tokio::time::advance(9 * second).await;
            assert!(!poll(&mut stall, 10 * second));
            stall.reset();
        }
        assert!(!poll(&mut stall, 10 * second));
        tokio::time::advance(2 * second).await;
        assert!(poll(&mut stall, second), "a shorter time counts at once");
    }
}
