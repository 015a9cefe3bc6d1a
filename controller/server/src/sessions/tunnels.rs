//! Opens tunnels to agents: for the leader, and for agents that cannot reach each other directly.

use std::io;

use bytes::Bytes;
use futures_util::stream::{BoxStream, FuturesUnordered, StreamExt, TryStreamExt};
use pontoon_consensus::StateFeed;
use pontoon_kit::{CancellationToken, Credentials, Peer, Role, rpc};
use pontoon_model::HostName;
use pontoon_proto::services::PeersClient;
use pontoon_proto::tunnels::STALL_TIMEOUT;
use pontoon_proto::{AgentDirective, Purpose, Transfer, Tunnel, TunnelAnswer, TunnelPart, TunnelRequest};
use tokio::time::{sleep, timeout};
use tonic::{Response, Status, Streaming};

use super::AgentDirectory;
use super::callbacks::Callbacks;

#[derive(Clone)]
pub struct Tunnels {
    directory: AgentDirectory,
    feed: StateFeed,
    credentials: Credentials,
    callbacks: Callbacks<Tunnel>,
}

impl Tunnels {
    pub fn new(directory: AgentDirectory, feed: StateFeed, credentials: Credentials) -> Self {
        Self { directory, feed, credentials, callbacks: Callbacks::new() }
    }

    /// Starts a transfer, through whichever controller has the session of the host.
    pub(crate) async fn open(&self, host: &HostName, transfer: Transfer) -> io::Result<Tunnel> {
        self.open_for(host, Purpose::Transfer(transfer)).await
    }

    pub(crate) async fn open_for(&self, host: &HostName, purpose: Purpose) -> io::Result<Tunnel> {
        let request = TunnelRequest { host: host.clone(), purpose };
        if let Some(tunnel) = self.open_here(request.clone()).await {
            return tunnel.accepted().await;
        }
        let mut calls = FuturesUnordered::new();
        for controller in self.feed.snapshot().controllers() {
            let channel =
                rpc::channel(controller.grpc, Role::Controller, &self.credentials).map_err(io::Error::other)?;
            let (mut client, first) = (PeersClient::new(channel), TunnelPart::Request(request.clone()));
            calls.push(async move { Tunnel::call(first, |parts| client.tunnel(parts)).await });
        }
        while let Some(answer) = calls.next().await {
            if let Ok(tunnel) = answer {
                return tunnel.accepted().await;
            }
        }
        Err(io::Error::new(io::ErrorKind::ConnectionAborted, format!("host {host} does not answer")))
    }

    async fn open_here(&self, request: TunnelRequest) -> Option<Tunnel> {
        let host = request.host.clone();
        let needs_root = !matches!(request.purpose, Purpose::Inspect(_));
        self.directory.is_privileged(&host).filter(|is_privileged| *is_privileged || !needs_root)?;
        self.callbacks
            .ask(&host, &self.directory.outbox(&host)?, |stream| AgentDirective::TunnelWanted { stream, request })
            .await
    }

    /// Serves the callback of an agent, or another controller's request for a tunnel to an agent connected here.
    pub async fn answer(
        &self,
        caller: &Peer,
        inbound: Streaming<TunnelPart>,
        shutdown: CancellationToken,
    ) -> Result<Response<TunnelAnswer>, Status> {
        let (first, tunnel, answer) = Tunnel::serve(inbound).await?;
        match first {
            TunnelPart::Callback { stream } if caller.role == Role::Agent => {
                self.callbacks.deliver(&caller.id, stream, tunnel)?
            }
            TunnelPart::Request(request) if caller.role == Role::Controller => {
                let to_agent = self.open_here(request).await;
                let to_agent =
                    to_agent.ok_or_else(|| Status::not_found("the agent is not connected to this controller"))?;
                pontoon_kit::spawn(shutdown.run_until_cancelled_owned(tunnel.join(to_agent)));
            }
            _ => return Err(Status::invalid_argument("a tunnel begins with a controller's request or a callback")),
        }
        Ok(answer)
    }
}

/// Sends `data` to a host, and returns the answer that it gives once it has that on its disk. After an error in `data`, the host keeps nothing.
pub(crate) async fn send_to_host(
    mut data: BoxStream<'static, io::Result<Bytes>>,
    Tunnel { sender, mut receiver }: Tunnel,
) -> io::Result<Option<Bytes>> {
    let sending = async {
        loop {
            let part = data.try_next().await?.map_or(TunnelPart::End, TunnelPart::Data);
            let is_last = part == TunnelPart::End;
            // If the host has gone, its answer says why.
            if timeout(STALL_TIMEOUT, sender.send(part)).await?.is_err() || is_last {
                sleep(STALL_TIMEOUT).await;
                return Err(io::Error::other("the host did not confirm the copy in time"));
            }
        }
    };
    tokio::select! {
        failed = sending => failed,
        answer = receiver.data() => answer,
    }
}
