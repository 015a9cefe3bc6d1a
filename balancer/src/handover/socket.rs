//! The socket on which the running process can be asked to hand over.

use std::fs::{self, File, Permissions};
use std::io;
use std::net::TcpListener;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use pontoon_kit::SpawnBoxed;
use pontoon_model::BalancerName;
use pontoon_proto::BalancerAck;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::JoinSet;

use super::channel::{Channel, MAX_DESCRIPTORS};
use super::message::{HandoverReply, HandoverRequest, Purpose};
use super::{Link, PREPARE_TIMEOUT, REPLY_TIMEOUT, Respawn, SOCKET, reload};
use crate::error::HandoverError;

/// What a process gets when it takes over.
#[derive(Debug)]
pub(crate) struct Offer {
    pub(crate) name: BalancerName,
    pub(crate) lock: File,
    pub(crate) sockets: Vec<(Purpose, TcpListener)>,
}

/// Accepts processes that want to take over.
#[derive(Debug)]
pub(crate) struct HandoverSocket {
    listener: Option<UnixListener>,
    shared: Shared,
    successors: mpsc::Receiver<Successor>,
    /// Connections being handled; aborted when the handover socket closes.
    connections: JoinSet<()>,
    taken_over: watch::Sender<Option<u32>>,
}

/// Shared by all connections.
#[derive(Debug, Clone)]
struct Shared {
    offer: Arc<Offer>,
    respawn: Option<Arc<Respawn>>,
    /// Only one process can take over at a time.
    permit: Arc<Semaphore>,
    successors: mpsc::Sender<Successor>,
    taken_over: watch::Receiver<Option<u32>>,
}

/// A process that is ready to take over.
#[derive(Debug)]
pub(crate) struct Successor {
    channel: Channel,
    _permit: OwnedSemaphorePermit,
}

impl HandoverSocket {
    /// Opens the handover socket in `folder`, which this process has locked. If that fails, the balancer logs it and
    /// runs without the possibility of a handover.
    pub(crate) fn open(folder: &Path, offer: Offer, respawn: Option<Respawn>) -> Self {
        let listener = match listen(folder) {
            Ok(listener) => Some(listener),
            Err(error) => {
                tracing::warn!(%error, "cannot create {}; `balancer reload` is unavailable", folder.join(SOCKET).display());
                None
            }
        };
        let (waiting, successors) = mpsc::channel(1);
        let (taken_over, over) = watch::channel(None);
        let shared = Shared {
            offer: Arc::new(offer),
            respawn: respawn.map(Arc::new),
            permit: Arc::new(Semaphore::new(1)),
            successors: waiting,
            taken_over: over,
        };
        Self { listener, shared, successors, connections: JoinSet::new(), taken_over }
    }

    /// Waits for a process that is ready to take over.
    pub(crate) async fn successor(&mut self) -> Successor {
        loop {
            let accepted = async {
                match &self.listener {
                    Some(listener) => listener.accept().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                accepted = accepted => match accepted {
                    Ok((stream, _)) => drop(self.connections.spawn_boxed(self.shared.clone().receive(stream))),
                    Err(error) => {
                        tracing::warn!(%error, "handover socket failed; `balancer reload` is unavailable, retrying");
                        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
                    }
                },
                Some(_) = self.connections.join_next() => {}
                Some(successor) = self.successors.recv() => return successor,
            }
        }
    }

    /// The successor serves: closes the listening sockets of this process and answers the requests for a reload.
    pub(crate) async fn close(self, successor: Option<u32>) {
        let Self { listener, shared, mut connections, taken_over, .. } = self;
        drop((listener, shared));
        taken_over.send_replace(Some(successor.unwrap_or_default()));
        let replied = async { while connections.join_next().await.is_some() {} };
        // Limited, in case a requester does not read the answer.
        let _ = tokio::time::timeout(REPLY_TIMEOUT, replied).await;
    }
}

fn listen(folder: &Path) -> io::Result<UnixListener> {
    let path = folder.join(SOCKET);
    // Left over from a process that was killed, or from our predecessor.
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(&path)?;
    fs::set_permissions(&path, Permissions::from_mode(0o600))?;
    Ok(listener)
}

impl Shared {
    async fn receive(self, stream: UnixStream) {
        let own = rustix::process::geteuid().as_raw();
        if !stream.peer_cred().is_ok_and(|peer| peer.uid() == own || peer.uid() == 0) {
            return tracing::warn!("refused a handover request from another user");
        }
        let mut channel = Channel::new(stream);
        let handled = match channel.receive_within(REPLY_TIMEOUT).await {
            Ok(HandoverRequest::TakeWithPorts { name }) => self.give(channel, name).await,
            Ok(HandoverRequest::Reload) => {
                let Self { offer, respawn, taken_over, .. } = self;
                // Releases the sockets, so that the successor alone holds them.
                drop(offer);
                reload::serve(&channel, respawn.as_deref(), taken_over).await
            }
            Ok(request) => Err(HandoverError::unexpected(&request)),
            Err(error) => Err(error),
        };
        if let Err(error) = handled {
            tracing::warn!(error = &error as &dyn std::error::Error, "a handover failed");
        }
    }

    async fn give(self, mut channel: Channel, name: BalancerName) -> Result<(), HandoverError> {
        if name != self.offer.name {
            let why = format!("it is balancer {}, not {name}", self.offer.name);
            return channel.send(&HandoverReply::Refused { why }, &[]).await;
        }
        let Ok(permit) = self.permit.clone().try_acquire_owned() else {
            let why = "another process is already taking over".to_owned();
            return channel.send(&HandoverReply::Refused { why }, &[]).await;
        };
        let lock = (Purpose::Lock, self.offer.lock.as_fd());
        let sockets = self.offer.sockets.iter().map(|(purpose, socket)| (*purpose, socket.as_fd()));
        let all: Vec<_> = std::iter::once(lock).chain(sockets).collect();
        send_sockets(&channel, &all).await?;
        match channel.receive_within(PREPARE_TIMEOUT).await? {
            HandoverRequest::Prepared => {}
            request => return Err(HandoverError::unexpected(&request)),
        }
        let Self { offer, successors, .. } = self;
        drop(offer);
        // Fails if this process is stopping.
        successors.send(Successor { channel, _permit: permit }).await.map_err(|_| HandoverError::Closed)
    }
}

async fn send_sockets(channel: &Channel, all: &[(Purpose, BorrowedFd<'_>)]) -> Result<(), HandoverError> {
    let mut parts = all.chunks(MAX_DESCRIPTORS).peekable();
    while let Some(part) = parts.next() {
        let (purposes, descriptors): (Vec<_>, Vec<_>) = part.iter().copied().unzip();
        channel.send(&HandoverReply::Sockets { purposes, more: parts.peek().is_some() }, &descriptors).await?;
    }
    Ok(())
}

impl Successor {
    /// Its process id, if the system knows it.
    pub(crate) fn process(&self) -> Option<u32> {
        self.channel.process()
    }

    /// Lets it serve. `ack`: the versions this process would acknowledge. `ports`: the sockets of its TCP ports, which
    /// are passed last, because they change with the table, and that is frozen now. Returns once the new process
    /// serves.
    pub(crate) async fn hand_over(mut self, ack: BalancerAck, ports: Vec<TcpListener>) -> Result<Link, HandoverError> {
        let all: Vec<_> = ports.iter().map(|socket| (Purpose::Port, socket.as_fd())).collect();
        send_sockets(&self.channel, &all).await?;
        // Closed here, they stay open in the new process.
        drop(ports);
        self.channel.send(&HandoverReply::Serve { ack }, &[]).await?;
        match self.channel.receive_within(PREPARE_TIMEOUT).await? {
            HandoverRequest::Serving => Ok(Link { channel: self.channel }),
            request => Err(HandoverError::unexpected(&request)),
        }
    }
}
