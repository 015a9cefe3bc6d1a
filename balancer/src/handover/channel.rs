//! A connection between two processes of a balancer, for messages and file descriptors.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::time::Duration;

use pontoon_model::wire::{self, Envelope, HEADER_LEN, Wire, WireError};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    recvmsg, sendmsg,
};
use tokio::io::Interest;
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::REPLY_TIMEOUT;
use crate::error::HandoverError;

/// File descriptors per message; the system allows up to 253.
pub(super) const MAX_DESCRIPTORS: usize = 64;
/// Longest message; they contain only names and sentences.
const MAX_BYTES: usize = 16 * 1024;
/// File descriptors that may be queued. Enough for three listening sockets for each of 256 workers, which is the
/// maximum, and later for 1,000 ports.
const MAX_WAITING: usize = 1_024;

#[derive(Debug)]
pub(super) struct Channel {
    stream: UnixStream,
    read: Vec<u8>,
    descriptors: VecDeque<OwnedFd>,
}

impl Channel {
    pub(super) fn new(stream: UnixStream) -> Self {
        Self { stream, read: Vec::new(), descriptors: VecDeque::new() }
    }

    /// Id of the other process, if the system knows it.
    pub(super) fn process(&self) -> Option<u32> {
        self.stream.peer_cred().ok()?.pid()?.try_into().ok()
    }

    /// Sends a message with `descriptors`. If the future is dropped early, the connection becomes unusable.
    pub(super) async fn send(&self, message: &impl Wire, descriptors: &[BorrowedFd<'_>]) -> Result<(), HandoverError> {
        let bytes = wire::encode(message)?;
        let sent = timeout(REPLY_TIMEOUT, self.send_bytes(&bytes, descriptors)).await;
        Ok(sent.map_err(|_| HandoverError::Slow(REPLY_TIMEOUT))??)
    }

    async fn send_bytes(&self, bytes: &[u8], descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
        let mut sent = 0;
        while sent < bytes.len() {
            let send = || {
                let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_DESCRIPTORS))];
                let mut ancillary = SendAncillaryBuffer::new(&mut space);
                // They are sent with the first byte.
                if sent == 0 && !descriptors.is_empty() && !ancillary.push(SendAncillaryMessage::ScmRights(descriptors))
                {
                    return Err(io::Error::other("too many descriptors for one message"));
                }
                let part = [IoSlice::new(&bytes[sent..])];
                Ok(sendmsg(&self.stream, &part, &mut ancillary, SendFlags::NOSIGNAL)?)
            };
            sent += self.stream.async_io(Interest::WRITABLE, send).await?;
        }
        Ok(())
    }

    /// Returns the next message. Can be cancelled without losing data.
    pub(super) async fn receive<T: Wire + Debug>(&mut self) -> Result<T, HandoverError> {
        loop {
            if let Some(message) = self.next()? {
                return Ok(message);
            }
            let mut part = [0; 4096];
            let receive = || {
                let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_DESCRIPTORS))];
                let mut ancillary = RecvAncillaryBuffer::new(&mut space);
                let mut into = [IoSliceMut::new(&mut part)];
                let received = recvmsg(&self.stream, &mut into, &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;
                let mut descriptors = Vec::new();
                for message in ancillary.drain() {
                    if let RecvAncillaryMessage::ScmRights(given) = message {
                        descriptors.extend(given);
                    }
                }
                Ok((received.bytes, descriptors))
            };
            let (len, descriptors) = match self.stream.async_io(Interest::READABLE, receive).await {
                // The other side closed without reading everything we sent.
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return Err(HandoverError::Closed),
                received => received?,
            };
            if len == 0 {
                return Err(HandoverError::Closed);
            }
            self.read.extend_from_slice(&part[..len]);
            self.descriptors.extend(descriptors);
            if self.descriptors.len() > MAX_WAITING {
                return Err(WireError::Malformed("more descriptors than a balancer has").into());
            }
        }
    }

    /// Like [`Self::receive`], with a timeout.
    pub(super) async fn receive_within<T: Wire + Debug>(&mut self, longest: Duration) -> Result<T, HandoverError> {
        timeout(longest, self.receive()).await.map_err(|_| HandoverError::Slow(longest))?
    }

    /// The next file descriptor, in the order in which they arrived.
    pub(super) fn descriptor(&mut self) -> Option<OwnedFd> {
        self.descriptors.pop_front()
    }

    fn next<T: Wire>(&mut self) -> Result<Option<T>, HandoverError> {
        let Some(header) = self.read.first_chunk::<HEADER_LEN>() else { return Ok(None) };
        let len = u32::from_le_bytes([header[5], header[6], header[7], header[8]]) as usize;
        if len > MAX_BYTES {
            return Err(WireError::TooLarge { len }.into());
        }
        if self.read.len() < HEADER_LEN + len {
            return Ok(None);
        }
        let (envelope, _) = Envelope::read(&self.read)?;
        let message = wire::decode_envelope(&envelope)?;
        self.read.drain(..HEADER_LEN + len);
        Ok(Some(message))
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::os::fd::AsFd;

    use super::super::message::{HandoverReply, HandoverRequest, Purpose};
    use super::*;

    #[tokio::test]
    async fn messages_and_sockets_arrive_in_order_and_a_close_is_reported() {
        let (one, other) = UnixStream::pair().unwrap();
        let (one, mut other) = (Channel::new(one), Channel::new(other));
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let descriptors = vec![listener.as_fd(); MAX_DESCRIPTORS];
        let sockets = HandoverReply::Sockets { purposes: vec![Purpose::Plain; MAX_DESCRIPTORS], more: false };
        one.send(&sockets, &descriptors).await.unwrap();
        one.send(&HandoverReply::Refused { why: "x".repeat(10_000) }, &[]).await.unwrap();
        drop(listener);
        assert_eq!(other.receive::<HandoverReply>().await.unwrap(), sockets);
        for _ in 0..MAX_DESCRIPTORS {
            let listener = TcpListener::from(other.descriptor().unwrap());
            assert_eq!(listener.local_addr().unwrap(), address);
        }
        assert!(other.descriptor().is_none());
        assert!(matches!(other.receive::<HandoverReply>().await, Ok(HandoverReply::Refused { .. })));
        other.send(&HandoverRequest::Serving, &[]).await.unwrap();
        drop(one);
        assert!(matches!(other.receive::<HandoverReply>().await, Err(HandoverError::Closed)));
    }

    #[tokio::test]
    async fn invalid_messages_are_refused() {
        let (one, other) = UnixStream::pair().unwrap();
        let mut other = Channel::new(other);
        Channel::new(one).send_bytes(&[0xff; 64], &[]).await.unwrap();
        assert!(matches!(other.receive::<HandoverReply>().await, Err(HandoverError::Unreadable(_))));
    }
}
