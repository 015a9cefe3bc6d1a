//! Heartbeats of hosts that do not exist, relayed as a controller would do it: without them, a leader would consider
//! every host of a seeded state lost.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Result;
use pontoon_core::State;
use pontoon_kit::{Credentials, Role, rpc};
use pontoon_model::ControllerId;
use pontoon_proto::services::PeersClient;
use pontoon_proto::{Heartbeat, MAX_MESSAGE_BYTES, RelayBatch};

/// A host becomes suspect after three seconds.
const INTERVAL: Duration = Duration::from_millis(500);
/// Timeout of a request to a controller that may be down.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Heartbeats {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Heartbeats {
    /// Starts heartbeats for all hosts of `state`, sent to all `controllers`.
    pub(crate) fn start(state: &State, controllers: Vec<SocketAddr>, credentials: Credentials) -> Result<Self> {
        let beat = Heartbeat { sequence: 1, free_memory: Default::default() };
        let hosts = state.hosts().map(|host| (host.name.clone(), host.incarnation, beat)).collect();
        let batch = RelayBatch { from: ControllerId(1), hosts, balancers: Vec::new() };
        let stop = Arc::new(AtomicBool::new(false));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let stopped = stop.clone();
        let thread = std::thread::spawn(move || {
            runtime.block_on(async {
                let client = |address: &SocketAddr| {
                    let channel = rpc::channel(*address, Role::Controller, &credentials);
                    channel.map(|channel| PeersClient::new(channel).max_encoding_message_size(MAX_MESSAGE_BYTES))
                };
                let mut clients: Vec<_> = controllers.iter().filter_map(|address| client(address).ok()).collect();
                while !stopped.load(Ordering::Relaxed) {
                    for client in &mut clients {
                        // A controller that is down or does not lead does not accept them.
                        let _ = tokio::time::timeout(REQUEST_TIMEOUT, client.relay(batch.clone())).await;
                    }
                    tokio::time::sleep(INTERVAL).await;
                }
            });
        });
        Ok(Self { stop, thread: Some(thread) })
    }
}

impl Drop for Heartbeats {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
