//! A tunnel for blocking code.

use std::io::{self, Read, Write};

use bytes::Bytes;
use pontoon_proto::blobs::PART_BYTES;
use pontoon_proto::tunnels::STALL_TIMEOUT;
use pontoon_proto::volumes::RepositoryMessage;
use pontoon_proto::{Tunnel, TunnelPart};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// Lets any thread wait for asynchronous work.
#[derive(Clone)]
pub(super) struct Waiter {
    pub(super) runtime: Handle,
    pub(super) shutdown: CancellationToken,
}

impl Waiter {
    /// Blocks until `work` is done, it stalls, or the agent stops.
    pub(super) fn wait<T>(&self, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let limited = async { tokio::time::timeout(STALL_TIMEOUT, work).await };
        let done = self.runtime.block_on(self.shutdown.run_until_cancelled(limited));
        done.ok_or_else(|| io::Error::other("its agent is stopping"))??
    }
}

pub(super) struct Pipe {
    pub(super) waiter: Waiter,
    pub(super) tunnel: Tunnel,
    /// `None` after the end.
    unread: Option<Bytes>,
}

impl Pipe {
    pub(super) fn new(waiter: Waiter, tunnel: Tunnel) -> Self {
        Self { waiter, tunnel, unread: Some(Bytes::new()) }
    }

    /// Waits for work that may take longer than a transfer may stall, and sends empty data until it is done.
    pub(super) fn meanwhile<T>(&mut self, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let mut work = std::pin::pin!(work);
        loop {
            let step = async { tokio::time::timeout(STALL_TIMEOUT / 30, &mut work).await.ok().transpose() };
            match self.waiter.wait(step)? {
                Some(done) => return Ok(done),
                None => self.send(TunnelPart::Data(Bytes::new()))?,
            }
        }
    }

    pub(super) fn send(&self, part: TunnelPart) -> io::Result<()> {
        self.waiter.wait(self.tunnel.sender.send(part))
    }

    pub(super) fn send_message(&self, message: &RepositoryMessage, body: &[Bytes]) -> io::Result<()> {
        self.waiter.wait(self.tunnel.sender.send_message(message, body))
    }

    pub(super) fn message(&mut self) -> io::Result<Option<(RepositoryMessage, Vec<Bytes>)>> {
        self.waiter.wait(self.tunnel.receiver.message())
    }
}

impl Read for Pipe {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.as_ref().is_some_and(Bytes::is_empty) {
            self.unread = self.waiter.wait(self.tunnel.receiver.data())?;
        }
        let Some(unread) = &mut self.unread else { return Ok(0) };
        unread.split_to(buffer.len().min(unread.len())).as_ref().read(buffer)
    }
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part = &bytes[..bytes.len().min(PART_BYTES)];
        self.send(TunnelPart::Data(Bytes::copy_from_slice(part))).map(|()| part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
