//! The addresses of the controllers, for agents and balancers: one that knows all of them needs no new configuration
//! when the controllers are replaced one by one.

use std::sync::Arc;

use pontoon_core::State;
use pontoon_kit::CancellationToken;
use pontoon_proto::{KnownController, legacy};
use tokio::sync::watch;
use tonic::metadata::MetadataMap;

use pontoon_consensus::StateFeed;

/// The newest list of controllers, made once for all sessions.
pub type ControllersFeed = watch::Receiver<Arc<Vec<KnownController>>>;

/// Returns the feed of the controllers' addresses and the task that updates it until `shutdown`.
pub fn publish_controllers(
    mut feed: StateFeed,
    shutdown: CancellationToken,
) -> (ControllersFeed, impl Future<Output = ()>) {
    let (sender, known) = watch::channel(Arc::new(listed(&feed.snapshot())));
    let work = async move {
        loop {
            let now = listed(&*feed.changed().await);
            sender.send_if_modified(|before| {
                let changed = **before != now;
                if changed {
                    *before = Arc::new(now);
                }
                changed
            });
        }
    };
    let work = async move {
        tokio::select! {
            () = work => {}
            () = shutdown.cancelled() => {}
        }
    };
    (known, work)
}

/// All controllers that have announced themselves and were not removed.
fn listed(state: &State) -> Vec<KnownController> {
    state.controllers().map(|row| KnownController { site: row.site.clone(), grpc: row.grpc }).collect()
}

/// Which kinds of directives a session's client can decode. An older client would end the session at an unknown one.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Capabilities {
    /// Addresses of the controllers.
    pub(super) controllers: bool,
    pub(super) trust: bool,
    /// Domains, settings of apps, certificates and keys.
    pub(super) edge: bool,
    /// Live tails of requests.
    pub(super) request_tails: bool,
    /// Route tables in several messages.
    pub(super) pieces: bool,
    /// Access settings of apps.
    pub(super) access: bool,
    /// Source addresses of balancers.
    pub(super) sources: bool,
    /// Terminal sessions.
    pub(super) terminals: bool,
    /// The output of servos that are gone.
    pub(super) kept_logs: bool,
    /// Tunnels and internal names. The hello of an agent says that.
    pub(super) privileged: bool,
}

impl Capabilities {
    pub(super) fn of(headers: &MetadataMap) -> Self {
        let has = |what| legacy::reads(headers, what);
        Self {
            controllers: has(legacy::CONTROLLERS),
            trust: has(legacy::TRUST),
            edge: has(legacy::EDGE),
            request_tails: has(legacy::REQUESTS),
            pieces: has(legacy::PIECES),
            access: has(legacy::ACCESS),
            sources: has(legacy::SOURCES),
            terminals: has(legacy::TERMINALS),
            kept_logs: has(legacy::KEPT_LOGS),
            privileged: false,
        }
    }
}

/// Waits until the list is not empty. It is empty until the first controller has announced itself.
pub(super) async fn next_list(known: &mut ControllersFeed) -> Vec<KnownController> {
    loop {
        let list = known.borrow_and_update().clone();
        if !list.is_empty() {
            return list.to_vec();
        }
        if known.changed().await.is_err() {
            // The node is stopping; sessions end with it.
            return std::future::pending().await;
        }
    }
}
