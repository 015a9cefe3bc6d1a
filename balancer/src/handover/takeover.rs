//! The new process's side of a handover.

use std::fs::File;
use std::net::TcpListener;
use std::path::Path;

use pontoon_kit::FolderLock;
use pontoon_model::BalancerName;
use pontoon_proto::BalancerAck;
use tokio::net::UnixStream;

use super::channel::Channel;
use super::message::{HandoverReply, HandoverRequest, Purpose};
use super::{PREPARE_TIMEOUT, REPLY_TIMEOUT, SOCKET};
use crate::error::BalancerError;
use crate::error::HandoverError;

/// A running process that is handing over.
#[derive(Debug)]
pub(crate) struct Takeover {
    channel: Channel,
}

#[derive(Debug)]
pub(crate) struct InheritedState {
    pub(crate) lock: FolderLock,
    pub(crate) sockets: Vec<(Purpose, TcpListener)>,
}

impl Takeover {
    /// Asks the process that runs balancer `name` on `folder` for its sockets; none if there is no such process or it
    /// cannot hand over.
    pub(crate) async fn begin(
        folder: &Path,
        name: &BalancerName,
    ) -> Result<Option<(Self, InheritedState)>, BalancerError> {
        // The process is stopping, or the path is too long for a socket.
        let Ok(stream) = UnixStream::connect(folder.join(SOCKET)).await else { return Ok(None) };
        Self::ask(Channel::new(stream), &HandoverRequest::TakeWithPorts { name: name.clone() }, folder).await.map(Some)
    }

    async fn ask(
        mut channel: Channel,
        request: &HandoverRequest,
        folder: &Path,
    ) -> Result<(Self, InheritedState), BalancerError> {
        channel.send(request, &[]).await?;
        let (mut lock, mut sockets, mut more) = (None, Vec::new(), true);
        while more {
            let reply = channel.receive_within(REPLY_TIMEOUT).await?;
            let HandoverReply::Sockets { purposes, more: follow } = reply else { return Err(unexpected(reply).into()) };
            more = follow;
            for purpose in purposes {
                let descriptor = channel.descriptor().ok_or(HandoverError::Closed)?;
                match purpose {
                    Purpose::Lock => lock = Some(FolderLock::passed_on(File::from(descriptor), folder)?),
                    purpose => sockets.push((purpose, TcpListener::from(descriptor))),
                }
            }
        }
        let lock = lock.ok_or(HandoverError::Closed)?;
        Ok((Self { channel }, InheritedState { lock, sockets }))
    }

    /// Reports that this process is ready. The running process then writes its table to disk, and returns the versions
    /// it acknowledges and the sockets of its TCP ports, if it can pass them.
    pub(crate) async fn prepared(&mut self) -> Result<(BalancerAck, Vec<(Purpose, TcpListener)>), HandoverError> {
        self.channel.send(&HandoverRequest::Prepared, &[]).await?;
        let mut ports = Vec::new();
        loop {
            match self.channel.receive_within(PREPARE_TIMEOUT).await? {
                HandoverReply::Sockets { purposes, .. } => {
                    for purpose in purposes {
                        let descriptor = self.channel.descriptor().ok_or(HandoverError::Closed)?;
                        ports.push((purpose, TcpListener::from(descriptor)));
                    }
                }
                HandoverReply::Serve { ack } => return Ok((ack, ports)),
                reply => return Err(unexpected(reply)),
            }
        }
    }

    /// Reports that this process accepts connections; returns the connection to the old process.
    pub(super) async fn serving(self) -> Result<Channel, HandoverError> {
        self.channel.send(&HandoverRequest::Serving, &[]).await?;
        Ok(self.channel)
    }
}

/// The error for an unexpected reply.
pub(super) fn unexpected(reply: HandoverReply) -> HandoverError {
    match reply {
        HandoverReply::Refused { why } => HandoverError::Refused { why },
        reply => HandoverError::unexpected(&reply),
    }
}
