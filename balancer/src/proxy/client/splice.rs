//! Kernel pipes, through which large bodies go from socket to socket without being copied to user space (splice(2)).

use std::cell::RefCell;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::task::{Context, Poll, ready};

use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::proxy::client::connection_limit::{ConnectionLimit, ConnectionPermit};

/// Capacity of a pipe, which is also the kernel memory that a slow client can occupy. The kernel counts whole pages,
/// and a network packet may fill just one.
const PIPE_BYTES: usize = 256 * 1024;
/// Empty pipes that a worker keeps for later.
const MAX_SPARE: usize = 16;

pub(crate) struct Pipe {
    write_end: OwnedFd,
    read_end: OwnedFd,
    buffered: usize,
    /// Its two file descriptors are as many as a client connection needs.
    _permit: ConnectionPermit,
}

impl Pipe {
    /// None if copying is better: clients need the file descriptors, or the kernel allows only a small pipe
    /// (`pipe-user-pages-soft`).
    fn new(limit: &ConnectionLimit) -> Option<Self> {
        let permit = limit.spare_permit()?;
        let (read_end, write_end) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK).ok()?;
        fcntl_setpipe_size(&write_end, PIPE_BYTES).ok()?;
        Some(Self { write_end, read_end, buffered: 0, _permit: permit })
    }

    /// Fills the pipe with up to `most` bytes from `from`; returns 0 at its end. The pipe must be empty: otherwise it
    /// would be unclear whether the socket or the pipe is not ready.
    pub(crate) fn poll_fill(&mut self, cx: &mut Context<'_>, from: &TcpStream, most: u64) -> Poll<io::Result<usize>> {
        debug_assert_eq!(self.buffered, 0);
        let most = usize::try_from(most).map_or(PIPE_BYTES, |most| most.min(PIPE_BYTES));
        loop {
            ready!(from.poll_read_ready(cx))?;
            match from.try_io(Interest::READABLE, || splice_bytes(from, &self.write_end, most)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                filled => {
                    self.buffered = *filled.as_ref().unwrap_or(&0);
                    return Poll::Ready(filled);
                }
            }
        }
    }

    /// Writes as much as `to` accepts.
    pub(crate) fn write_to(&mut self, to: &TcpStream) -> io::Result<usize> {
        match splice_bytes(&self.read_end, to, self.buffered)? {
            // Callers repeat this until the pipe is empty.
            0 if self.buffered > 0 => Err(io::ErrorKind::WriteZero.into()),
            poured => {
                self.buffered -= poured;
                Ok(poured)
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.buffered == 0
    }
}

fn splice_bytes(from: impl AsFd, to: impl AsFd, most: usize) -> io::Result<usize> {
    Ok(splice(from, None, to, None, most, SpliceFlags::MOVE | SpliceFlags::NONBLOCK)?)
}

/// Empty pipes of a worker. Creating one costs as much as copying some ten kilobytes.
#[derive(Default)]
pub(crate) struct PipePool(RefCell<Vec<Pipe>>);

impl PipePool {
    /// None if no file descriptors are left for one.
    pub(crate) fn take(&self, limit: &ConnectionLimit) -> Option<Pipe> {
        self.0.borrow_mut().pop().or_else(|| Pipe::new(limit))
    }

    /// Keeps the pipe for another body, if it is empty.
    pub(crate) fn put(&self, pipe: Pipe) {
        let mut all = self.0.borrow_mut();
        if pipe.is_empty() && all.len() < MAX_SPARE {
            all.push(pipe);
        }
    }

    /// Frees the file descriptors for client connections.
    pub(crate) fn clear(&self) {
        self.0.borrow_mut().clear();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let far = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (far, listener.accept().await.unwrap().0)
    }

    async fn fill(pipe: &mut Pipe, from: &TcpStream, most: u64) -> usize {
        poll_fn(|cx| pipe.poll_fill(cx, from, most)).await.unwrap()
    }

    fn pipe() -> Pipe {
        Pipe::new(&ConnectionLimit::of_this_process()).unwrap()
    }

    #[tokio::test]
    async fn bytes_go_from_socket_to_socket_up_to_the_limit() {
        let ((mut servo, from), (mut client, to)) = (pair().await, pair().await);
        servo.write_all(b"body, and more").await.unwrap();
        let mut pipe = pipe();
        assert_eq!(fill(&mut pipe, &from, 4).await, 4);
        assert_eq!((pipe.write_to(&to).unwrap(), pipe.is_empty()), (4, true));
        drop(to);
        let mut received = String::new();
        client.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, "body");
    }

    #[tokio::test]
    async fn a_pipe_that_is_not_empty_is_not_reused() {
        let (pipes, (mut servo, from)) = (PipePool::default(), pair().await);
        servo.write_all(b"left").await.unwrap();
        let mut left = pipe();
        fill(&mut left, &from, 4).await;
        pipes.put(left);
        assert!(pipes.0.borrow().is_empty());
        pipes.put(pipe());
        assert_eq!(pipes.0.borrow().len(), 1);
        pipes.clear();
        assert!(pipes.0.borrow().is_empty());
    }

    #[tokio::test]
    async fn the_end_of_a_stream_is_told_from_a_pause() {
        let (mut servo, from) = pair().await;
        let mut pipe = pipe();
        let mut filled = pin!(fill(&mut pipe, &from, 9));
        assert!(filled.as_mut().now_or_never().is_none());
        servo.shutdown().await.unwrap();
        assert_eq!(filled.await, 0);
    }
}
