//! A connection to a servo that records how it ended, which hyper does not report in enough detail.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::proxy::upstream::ending::Ending;

pub(crate) struct WithEnding {
    stream: TcpStream,
    ending: Ending,
    /// Writing has failed: the servo reads nothing more.
    write_failed: bool,
    /// Reading has ended too.
    read_ended: bool,
}

impl WithEnding {
    pub(crate) fn new(stream: TcpStream, ending: Ending) -> Self {
        Self { stream, ending, write_failed: false, read_ended: false }
    }

    /// Handles the result of writing `len` bytes. A servo may respond before it has read the whole request body, and
    /// close. hyper reads that response only while writing succeeds, so after an error writes are discarded and
    /// reported as successful.
    fn check_write(&mut self, polled: Poll<io::Result<usize>>, len: usize) -> Poll<io::Result<usize>> {
        let Poll::Ready(Err(_)) = polled else { return polled };
        self.ending.note(&self.stream);
        self.write_failed = true;
        if self.read_ended { polled } else { Poll::Ready(Ok(len)) }
    }

    /// The result of writing `len` bytes after writing has failed.
    fn discard(&self, len: usize) -> Poll<io::Result<usize>> {
        Poll::Ready(if self.read_ended { Err(io::ErrorKind::BrokenPipe.into()) } else { Ok(len) })
    }
}

impl AsyncRead for WithEnding {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (before, room) = (buffer.filled().len(), buffer.remaining());
        let mut polled = Pin::new(&mut self.stream).poll_read(cx, buffer);
        let ended = match &polled {
            Poll::Ready(Ok(())) => room > 0 && buffer.filled().len() == before,
            Poll::Ready(Err(_)) => true,
            Poll::Pending => false,
        };
        if ended && self.write_failed {
            // The connection broke while writing, so this is not the regular end of a response.
            polled = Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        if self.ending.exceeds_limit(buffer.filled().len() - before) {
            polled = Poll::Ready(Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "a servo sent too much data without a response",
            )));
        }
        if ended {
            self.read_ended = true;
            self.ending.note(&self.stream);
        }
        polled
    }
}

impl AsyncWrite for WithEnding {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.write_failed {
            return self.discard(bytes.len());
        }
        let polled = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.check_write(polled, bytes.len())
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let len = parts.iter().map(|part| part.len()).sum();
        if self.write_failed {
            return self.discard(len);
        }
        let polled = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.check_write(polled, len)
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
