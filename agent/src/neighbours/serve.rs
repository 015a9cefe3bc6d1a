//! Serves the blobs of this host to its neighbours, tunnels to all other agents and to balancers, and the leader's drills.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryFutureExt};
use pontoon_kit::{Peer, Role, rpc, tls};
use pontoon_model::{BlobRef, Digest, HostName, MemoryBytes};
use pontoon_proto::blobs::PART_BYTES;
use pontoon_proto::drills;
use pontoon_proto::services::{Neighbours, NeighboursServer};
use pontoon_proto::{BlobPart, BlobRequest, MAX_MESSAGE_BYTES, TunnelRequest, headers};
use pontoon_relay::SERVO_PROTOCOL;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::ReaderStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::servos;
use crate::board::BoardFeed;
use crate::bundles::blobs::Blobs;
use crate::controllers::Controllers;
use crate::host::frames;
use crate::traffic::isolation;
use crate::tunnels::Tunnels;

/// Blobs that are sent at once, including those that are waited for. More would only share the bandwidth, and the others find
/// another neighbour.
const MOST_AT_ONCE: usize = 8;
/// Parts that are read ahead of the network: 1 MiB keeps a connection busy.
const READ_AHEAD: usize = 4;
/// How long a host waits for a blob that is being fetched: 1 GB takes as long over 15 Mbit/s.
const WAIT_FOR: Duration = Duration::from_secs(10 * 60);
/// Interval of empty parts while it waits, as it gives up a silent neighbour after 15 s.
const SIGN_OF_LIFE: Duration = Duration::from_secs(5);
/// A host that reads nothing for this long is gone.
const STALLED: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub(crate) struct Server {
    own_name: HostName,
    blobs: Arc<Blobs>,
    controllers: Arc<Controllers>,
    tunnels: Option<Tunnels>,
    places: Arc<Semaphore>,
}

impl Server {
    pub(crate) fn new(
        own_name: HostName,
        blobs: Arc<Blobs>,
        controllers: Arc<Controllers>,
        tunnels: Option<Tunnels>,
    ) -> Self {
        Self { own_name, blobs, controllers, tunnels, places: Arc::new(Semaphore::new(MOST_AT_ONCE)) }
    }

    /// Serves the connections of `listener` and the `callbacks` until `shutdown`.
    pub(crate) async fn run(
        self,
        listener: Option<TcpListener>,
        callbacks: mpsc::Receiver<TcpStream>,
        board: BoardFeed,
        shutdown: CancellationToken,
    ) {
        let service = NeighboursServer::new(self.clone()).max_encoding_message_size(MAX_MESSAGE_BYTES);
        let extras = tls::Extras {
            protocols: &[frames::PROTOCOL, SERVO_PROTOCOL, drills::PROTOCOL],
            callbacks: Some(callbacks),
            not_tls: None,
        };
        let calls =
            tls::incoming_with(extras, listener, self.controllers.credentials.clone()).filter_map(move |accepted| {
                ready(match accepted {
                    Ok(stream) if stream.speaks(frames::PROTOCOL) => {
                        pontoon_kit::spawn(self.clone().serve_frames(stream.caller().peer().cloned(), stream));
                        None
                    }
                    Ok(stream) if stream.speaks(SERVO_PROTOCOL) => {
                        let held = self.tunnels.as_ref().map(|tunnels| tunnels.internal.retirement.hold());
                        let serving = servos::serve(stream, board.clone()).inspect_ok(move |()| drop(held));
                        pontoon_kit::spawn(
                            serving.inspect_err(|error| tracing::debug!(%error, "a balancer's tunnel broke")),
                        );
                        None
                    }
                    Ok(stream) if stream.speaks(drills::PROTOCOL) => {
                        let serving = isolation::serve(stream, self.controllers.blobs_at.map(|address| address.port()));
                        pontoon_kit::spawn(
                            serving.inspect_err(|error| tracing::warn!(%error, "a drill has ended early")),
                        );
                        None
                    }
                    call => Some(call),
                })
            });
        let services = rpc::server(pontoon_enrol::needs).add_service(service);
        let serving = rpc::serve(services, Box::pin(calls), shutdown.clone());
        // Calls in flight are not waited for.
        if let Some(Err(error)) = shutdown.run_until_cancelled(serving).await {
            tracing::warn!(%error, "this host no longer serves other hosts and balancers of other sites; restart the agent");
        }
        shutdown.cancelled().await;
    }

    async fn serve_frames(self, caller: Option<Peer>, stream: impl frames::Stream) {
        let Some(caller) = caller.filter(|caller| caller.role == Role::Agent) else { return };
        match frames::serve(stream).await {
            Ok((request, tunnel)) => match self.admit(&caller, &request) {
                Ok(tunnels) => tunnels.serve(request.purpose, tunnel).await,
                Err(status) => tunnel.close(Err(std::io::Error::other(status.message()))).await,
            },
            Err(error) => tracing::debug!(%caller, %error, "another agent sent no request for a tunnel"),
        }
    }

    fn admit(&self, agent: &Peer, request: &TunnelRequest) -> Result<Tunnels, Status> {
        request.check_agent(&agent.id)?;
        // Hosts in different sites may have the same private address.
        let tunnels = self.tunnels.clone().filter(|_| request.host == self.own_name);
        tunnels.ok_or_else(|| Status::not_found("the request is for another host"))
    }

    /// Sends the blob to `host`, if it may have it.
    async fn send(
        &self,
        digest: Digest,
        host: &str,
        to: &mpsc::Sender<Result<BlobPart, Status>>,
    ) -> Result<(), Status> {
        self.controllers.ask(digest, headers::FOR_HOST, host).await.map_err(Status::permission_denied)?;
        let push = async |part| {
            let pushed = to.send_timeout(Ok(part), STALLED).await;
            pushed.map_err(|_| Status::cancelled("the other host stopped reading"))
        };
        if self.own_name.as_str() < host {
            let coming = tokio::time::timeout(WAIT_FOR, self.blobs.until_here(digest));
            tokio::pin!(coming);
            while tokio::time::timeout(SIGN_OF_LIFE, &mut coming).await.is_err() {
                push(BlobPart::Data(Bytes::new())).await?;
            }
        }
        let file = tokio::fs::File::open(self.blobs.path(digest)).await;
        let file = file.map_err(|_| Status::not_found(format!("host {} does not have it", self.own_name)))?;
        let size = file.metadata().await.map_err(|error| Status::internal(error.to_string()))?.len();
        push(BlobPart::Begin(BlobRef { digest, size: MemoryBytes(size) })).await?;
        let mut parts = ReaderStream::with_capacity(file, PART_BYTES);
        while let Some(part) = parts.next().await {
            push(BlobPart::Data(part.map_err(|error| Status::internal(error.to_string()))?)).await?;
        }
        Ok(())
    }
}

impl Neighbours for Server {
    type GetBlobStream = ReceiverStream<Result<BlobPart, Status>>;

    async fn get_blob(&self, request: Request<BlobRequest>) -> Result<Response<Self::GetBlobStream>, Status> {
        let host = rpc::caller(&request, Role::Agent)?.id;
        let digest = request.into_inner().digest;
        let (sender, receiver) = mpsc::channel(READ_AHEAD);
        let server = self.clone();
        pontoon_kit::spawn(async move {
            let sent = match server.places.try_acquire() {
                Ok(_place) => server.send(digest, &host, &sender).await,
                Err(_) => Err(Status::resource_exhausted("it is already sending too many blobs")),
            };
            if let Err(status) = sent {
                tracing::debug!(host, %digest, why = status.message(), "did not send a blob");
                // Fails if the other host is gone.
                let _ = sender.send(Err(status)).await;
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}
