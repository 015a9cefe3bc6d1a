//! Fetches blobs from neighbours.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use pontoon_kit::{Role, rpc};
use pontoon_model::{BlobRef, MemoryBytes};
use pontoon_proto::services::NeighboursClient;
use pontoon_proto::{BlobPart, BlobRequest, MAX_MESSAGE_BYTES, headers};
use tonic::Streaming;

use crate::controllers::{Controllers, TransferError};

/// Smaller blobs come from a controller, which takes no longer than asking who has them.
const SMALLEST: MemoryBytes = MemoryBytes::mib(1);
/// Timeout for connecting to a neighbour and the beginning of its answer, which it sends at once.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// A neighbour that did not answer is left out for this long: a firewall may be between the hosts, and an image has many parts.
const SILENT_FOR: Duration = Duration::from_secs(10 * 60);

#[derive(Debug)]
pub(crate) struct Neighbours {
    controllers: Arc<Controllers>,
    /// Neighbours that did not answer, and when.
    silent: Mutex<HashMap<SocketAddr, Instant>>,
}

impl Neighbours {
    pub(crate) fn new(controllers: Arc<Controllers>) -> Self {
        Self { controllers, silent: Mutex::default() }
    }

    /// Fetches `blob` from the first neighbour that has it; returns whether there was one. `sink` receives the parts, and must
    /// verify them.
    pub(crate) async fn get_blob<F, Fut>(&self, blob: BlobRef, mut sink: F) -> Result<bool, TransferError>
    where
        F: FnMut(SocketAddr, Streaming<BlobPart>) -> Fut,
        Fut: Future<Output = Result<(), TransferError>>,
    {
        if blob.size < SMALLEST {
            return Ok(false);
        }
        let answer = self.controllers.ask(blob.digest, headers::NEIGHBOURS, "any").await.unwrap_or_default();
        for neighbour in answer.split(',').filter_map(|address| address.parse().ok()) {
            if self.silent().get(&neighbour).is_some_and(|since| since.elapsed() < SILENT_FOR) {
                continue;
            }
            let parts = match self.request(neighbour, blob).await {
                Ok(parts) => parts,
                Err(why) => {
                    tracing::info!(%neighbour, why, "a host of this site does not answer; is its `neighbour_port` open to this host?");
                    self.silent().insert(neighbour, Instant::now());
                    continue;
                }
            };
            match sink(neighbour, parts).await {
                Ok(()) => {
                    tracing::info!(%neighbour, blob = %blob.digest, size = %blob.size, "fetched a blob from a host of this site");
                    return Ok(true);
                }
                Err(error @ TransferError::Disk { .. }) => return Err(error),
                Err(error) => tracing::info!(%neighbour, %error, "a host of this site did not send a blob"),
            }
        }
        Ok(false)
    }

    async fn request(&self, neighbour: SocketAddr, blob: BlobRef) -> Result<Streaming<BlobPart>, String> {
        let channel = rpc::channel(neighbour, Role::Agent, &self.controllers.credentials);
        let channel = channel.map_err(|error| error.to_string())?;
        let mut client = NeighboursClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        match tokio::time::timeout(ANSWER_TIMEOUT, client.get_blob(BlobRequest { digest: blob.digest })).await {
            Ok(answer) => answer.map(tonic::Response::into_inner).map_err(|status| status.message().to_owned()),
            Err(_) => Err(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs())),
        }
    }

    fn silent(&self) -> MutexGuard<'_, HashMap<SocketAddr, Instant>> {
        self.silent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
