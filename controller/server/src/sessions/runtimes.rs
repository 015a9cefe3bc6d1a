//! Tells agents which runtimes the apps use, so that a host has their images before it gets a servo.

use std::time::Duration;

use pontoon_consensus::StateFeed;
use pontoon_core::view;
use pontoon_model::Runtime;
use pontoon_proto::AgentDirective;
use tokio::sync::watch;
use tonic::Status;

use super::SESSION_TIMEOUT;
use super::directory::Outbox;

/// Between two lists: making one reads every app, and images take minutes anyway.
const PAUSE: Duration = Duration::from_secs(10);

/// The newest list, made once for all sessions.
pub type RuntimesFeed = watch::Receiver<Vec<Runtime>>;

/// Returns the feed, and the task that updates it for ever.
pub fn publish_runtimes(mut feed: StateFeed) -> (RuntimesFeed, impl Future<Output = ()>) {
    let (sender, runtimes) = watch::channel(Vec::new());
    let work = async move {
        let mut state = feed.snapshot();
        loop {
            let now = view::common_runtimes(&state);
            drop(state);
            if *sender.borrow() != now {
                sender.send_replace(now);
            }
            tokio::time::sleep(PAUSE).await;
            state = feed.changed().await;
        }
    };
    (runtimes, work)
}

/// Sends the list at once unless it is empty, and at every change.
pub(super) async fn push(mut feed: RuntimesFeed, outbox: &Outbox) -> Result<(), Status> {
    if !feed.borrow_and_update().is_empty() {
        feed.mark_changed();
    }
    while feed.changed().await.is_ok() {
        let runtimes = AgentDirective::Runtimes(feed.borrow_and_update().clone());
        let pushed = outbox.send_timeout(Ok(runtimes), SESSION_TIMEOUT).await;
        pushed.map_err(|_| Status::deadline_exceeded("the agent does not read the list of runtimes"))?;
    }
    // The controller is stopping; sessions end with it.
    std::future::pending().await
}
