//! Connections to the controllers: a session with one of them, and blobs from any of them.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use pontoon_enrol::ControllerList;
use pontoon_kit::{Credentials, Role, rpc};
use pontoon_model::{AppName, BlobRef, Digest, MemoryBytes};
use pontoon_proto::blobs::PART_BYTES;
use pontoon_proto::services::AgentsClient;
use pontoon_proto::{AppList, BlobPart, BlobRequest, BlobStored, MAX_MESSAGE_BYTES};
use pontoon_relay::Relays;
use tokio::io::AsyncReadExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::config::Config;

/// A controller that has a blob already says so at once. Before the content of a large one is sent, it gets this time for that.
const ANSWER_TIME: Duration = Duration::from_millis(200);
const LARGE: MemoryBytes = MemoryBytes::mib(1);
/// Timeout of a question, and how many controllers are asked about a blob: together less than [`PART_TIMEOUT`], as a neighbour may
/// wait for the answer.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(5);
const MOST_ASKED: usize = 2;
/// Idle timeout of a transfer.
const PART_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for an upload, until a majority of the controllers has stored the blob.
const STORE_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) type Client = AgentsClient<Channel>;

/// Why a blob could not be fetched or stored.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// No controller had the blob, or none answered.
    #[error("cannot fetch blob {}: {why}", blob.digest)]
    Get {
        blob: BlobRef,
        /// The last controller's error.
        why: String,
    },
    /// The received data does not match the digest or the size.
    #[error("blob {} arrived damaged from {from}", blob.digest)]
    Damaged { blob: BlobRef, from: SocketAddr },
    /// The local file cannot be written or read.
    #[error("cannot use {path} for blob {}: {source}", blob.digest)]
    Disk { blob: BlobRef, path: String, source: std::io::Error },
    #[error("cannot store blob {} on any controller: {why}", blob.digest)]
    Put {
        blob: BlobRef,
        /// The last controller's error.
        why: String,
    },
}

/// The known controllers, with a reused connection to each.
#[derive(Debug)]
pub(crate) struct Controllers {
    pub(crate) list: ControllerList,
    pub(crate) credentials: Credentials,
    pub(crate) relays: Relays,
    /// Where this host serves blobs to its neighbours, if it does.
    pub(crate) blobs_at: Option<SocketAddr>,
    channels: Mutex<HashMap<SocketAddr, Channel>>,
}

impl Controllers {
    pub(crate) fn new(config: &Config, relays: Relays, blobs_at: Option<SocketAddr>) -> std::io::Result<Self> {
        let list = ControllerList::open(&config.data_dir, &config.site, &config.controllers)?;
        Ok(Self { list, credentials: relays.credentials().clone(), relays, blobs_at, channels: Mutex::default() })
    }

    pub(crate) fn client(&self, address: SocketAddr) -> Result<Client, String> {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        let channel = match channels.get(&address) {
            Some(open) => open.clone(),
            None => {
                let known = self.list.addresses();
                channels.retain(|address, _| known.contains(address));
                let opened = self.channel(address)?;
                channels.insert(address, opened.clone());
                opened
            }
        };
        Ok(client_on(channel))
    }

    /// A client with a connection of its own, for a stream whose reader may stall. On the shared connection, that stream would use up
    /// the flow-control window and block the heartbeats.
    pub(crate) fn dedicated_client(&self, address: SocketAddr) -> Result<Client, String> {
        self.channel(address).map(client_on)
    }

    fn channel(&self, address: SocketAddr) -> Result<Channel, String> {
        let opened = rpc::channel(address, Role::Controller, &self.credentials);
        opened.map_err(|error| format!("cannot connect to {address}: {error}"))
    }

    /// Which of these apps have been deleted.
    pub(crate) async fn deleted_apps(&self, apps: BTreeSet<AppName>) -> Result<BTreeSet<AppName>, String> {
        let address = self.list.current();
        let mut client = self.client(address)?;
        match tokio::time::timeout(QUESTION_TIMEOUT, client.deleted_apps(AppList { apps })).await {
            Ok(Ok(deleted)) => Ok(deleted.into_inner().apps),
            Ok(Err(status)) => Err(describe(address, &status)),
            Err(_) => Err(format!("{address} does not answer")),
        }
    }

    /// Asks a question about a blob, which `header` and its value express, and returns the value of the same header in the answer.
    pub(crate) async fn ask(&self, digest: Digest, header: &'static str, value: &str) -> Result<String, String> {
        let value: AsciiMetadataValue = value.parse().map_err(|_| format!("{value:?} is not a valid header value"))?;
        let mut last = "no controller is configured".to_owned();
        for address in self.list.addresses().into_iter().take(MOST_ASKED) {
            let mut request = Request::new(BlobRequest { digest });
            request.metadata_mut().insert(header, value.clone());
            let answer = tokio::time::timeout(QUESTION_TIMEOUT, self.client(address)?.get_blob(request)).await;
            last = match answer {
                Ok(Ok(answer)) => match answer.metadata().get(header).and_then(|value| value.to_str().ok()) {
                    Some(answer) => return Ok(answer.to_owned()),
                    None => format!("{address} runs an older version of Pontoon"),
                },
                Ok(Err(status)) if status.code() == Code::PermissionDenied => return Err(describe(address, &status)),
                Ok(Err(status)) => describe(address, &status),
                Err(_) => format!("{address} does not answer"),
            };
        }
        Err(last)
    }

    /// Fetches `blob` from the first controller that has it. `sink` receives the parts, and must verify them.
    pub(crate) async fn get_blob<F, Fut>(&self, blob: BlobRef, mut sink: F) -> Result<(), TransferError>
    where
        F: FnMut(SocketAddr, tonic::Streaming<BlobPart>) -> Fut,
        Fut: Future<Output = Result<(), TransferError>>,
    {
        let mut last = TransferError::Get { blob, why: "no controller is configured".into() };
        for address in self.list.addresses() {
            let mut client = match self.client(address) {
                Ok(client) => client,
                Err(why) => {
                    last = TransferError::Get { blob, why };
                    continue;
                }
            };
            let request = client.get_blob(BlobRequest { digest: blob.digest });
            last = match tokio::time::timeout(PART_TIMEOUT, request).await {
                Ok(Ok(parts)) => match sink(address, parts.into_inner()).await {
                    Ok(()) => return Ok(()),
                    Err(error @ TransferError::Disk { .. }) => return Err(error),
                    Err(error) => error,
                },
                Ok(Err(status)) => TransferError::Get { blob, why: describe(address, &status) },
                Err(_) => TransferError::Get { blob, why: format!("{address} does not answer") },
            };
        }
        Err(last)
    }

    /// Stores the file at `path` as `blob` on a majority of the controllers.
    pub(crate) async fn put_blob(&self, blob: BlobRef, path: &Path) -> Result<BlobStored, TransferError> {
        let mut last = TransferError::Put { blob, why: "no controller is configured".into() };
        for address in self.list.addresses() {
            let mut client = match self.client(address) {
                Ok(client) => client,
                Err(why) => {
                    last = TransferError::Put { blob, why };
                    continue;
                }
            };
            let disk = |source| TransferError::Disk { blob, path: path.display().to_string(), source };
            let mut file = tokio::fs::File::open(path).await.map_err(disk)?;
            // Two parts: one is sent while the next one is read.
            let (sender, receiver) = tokio::sync::mpsc::channel(2);
            let reading = pontoon_kit::spawn(async move {
                if sender.send(BlobPart::Begin(blob)).await.is_err() {
                    return;
                }
                if blob.size >= LARGE {
                    tokio::time::sleep(ANSWER_TIME).await;
                }
                let mut buffer = bytes::BytesMut::new();
                loop {
                    buffer.reserve(PART_BYTES);
                    match (&mut file).take(PART_BYTES as u64).read_buf(&mut buffer).await {
                        Ok(count) if count > 0 => {}
                        // At the end of the file, or on a read error: then the controller notices that the blob is
                        // incomplete.
                        _ => return,
                    }
                    if sender.send(BlobPart::Data(buffer.split().freeze())).await.is_err() {
                        return;
                    }
                }
            });
            let answer = tokio::time::timeout(STORE_TIMEOUT, client.put_blob(ReceiverStream::new(receiver))).await;
            reading.abort();
            last = match answer {
                Ok(Ok(stored)) => return Ok(stored.into_inner()),
                Ok(Err(status)) => TransferError::Put { blob, why: describe(address, &status) },
                Err(_) => TransferError::Put { blob, why: format!("{address} does not answer") },
            };
        }
        Err(last)
    }
}

fn client_on(channel: Channel) -> Client {
    AgentsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES).max_encoding_message_size(MAX_MESSAGE_BYTES)
}

fn describe(address: SocketAddr, status: &Status) -> String {
    format!("{address} says: {}", status.message())
}

/// The next part, or an error if there is none in time.
pub(crate) async fn next_part(parts: &mut tonic::Streaming<BlobPart>) -> Result<Option<BlobPart>, String> {
    match tokio::time::timeout(PART_TIMEOUT, parts.message()).await {
        Ok(Ok(part)) => Ok(part),
        Ok(Err(status)) => Err(status.message().to_owned()),
        Err(_) => Err(format!("no data for {} s", PART_TIMEOUT.as_secs())),
    }
}
