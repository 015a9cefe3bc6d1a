//! Lists that agents and balancers get in their sessions. One that knows all controllers needs no new configuration when they are
//! replaced one by one; a balancer needs the hosts for its tunnels.

use std::sync::Arc;

use pontoon_core::State;
use pontoon_kit::CancellationToken;
use pontoon_proto::KnownController;
use pontoon_proto::network::KnownHost;
use tokio::sync::watch;

use pontoon_consensus::StateFeed;

/// The newest list, made once for all sessions.
type ListFeed<T> = watch::Receiver<Arc<Vec<T>>>;
pub type ControllersFeed = ListFeed<KnownController>;
pub type HostsFeed = ListFeed<KnownHost>;

/// All controllers that have announced themselves and were not removed, and the task that updates them until `shutdown`.
pub fn publish_controllers(
    feed: StateFeed,
    shutdown: CancellationToken,
) -> (ControllersFeed, impl Future<Output = ()>) {
    publish(feed, shutdown, |state| {
        state
            .controllers()
            .map(|row| KnownController { site: row.site.clone(), grpc: row.grpc, dns_name: row.dns_name.clone() })
            .collect()
    })
}

/// The same for hosts.
pub fn publish_hosts(feed: StateFeed, shutdown: CancellationToken) -> (HostsFeed, impl Future<Output = ()>) {
    publish(feed, shutdown, |state| {
        let known = |host: &Arc<pontoon_model::Host>| KnownHost {
            name: host.name.clone(),
            site: host.site.clone(),
            servo_ip: host.facts.servo_ip,
            agent: host.facts.blobs_at,
        };
        state.hosts_that_belong().map(known).collect()
    })
}

fn publish<T: PartialEq>(
    mut feed: StateFeed,
    shutdown: CancellationToken,
    list: fn(&State) -> Vec<T>,
) -> (ListFeed<T>, impl Future<Output = ()>) {
    let (sender, known) = watch::channel(Arc::new(list(&feed.snapshot())));
    let work = async move {
        while let Some(state) = shutdown.run_until_cancelled(feed.changed()).await {
            let now = list(&state);
            sender.send_if_modified(|before| {
                let changed = **before != now;
                if changed {
                    *before = Arc::new(now);
                }
                changed
            });
        }
    };
    (known, work)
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
