//! The replaced process, as seen by its successor, while it still has requests in flight.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pontoon_kit::CancellationToken;
use pontoon_model::ServoId;
use pontoon_proto::{BalancerAck, BusyServos};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::Takeover;
use super::channel::Channel;
use super::message::{HandoverReply, HandoverRequest};
use crate::error::HandoverError;
use crate::store::Store;
use crate::table::Table;

/// A replaced process normally ends within a minute. One that does not (because it was suspended, say) can delay
/// deployments only for this long.
const MAX_WAIT: Duration = Duration::from_secs(120);

/// The versions that a balancer can acknowledge, considering all of its processes.
pub(crate) struct Progress {
    table: Arc<Table>,
    before: Mutex<Option<BalancerAck>>,
    changed: Notify,
}

impl Progress {
    pub(crate) fn new(table: Arc<Table>, before: Option<BalancerAck>) -> Self {
        Self { table, before: Mutex::new(before), changed: Notify::new() }
    }

    /// The versions that all processes have reached.
    pub(crate) fn now(&self) -> BalancerAck {
        let own = self.table.progress();
        self.lock().map_or(own, |before| BalancerAck {
            applied: own.applied.min(before.applied),
            drained: own.drained.min(before.drained),
        })
    }

    /// Removed servos that still have requests in flight; none if unknown.
    pub(crate) fn busy(&self) -> Option<Vec<ServoId>> {
        let busy = self.table.busy();
        // A predecessor does not report which servos it still uses.
        (self.lock().is_none() && busy.len() <= BusyServos::MOST).then_some(busy)
    }

    /// Waits until [`Self::now`] may have grown without a change of the table. Wakes a single waiter.
    pub(crate) async fn changed(&self) {
        tokio::select! {
            () = self.table.drained() => {}
            () = self.changed.notified() => {}
        }
    }

    fn set(&self, before: Option<BalancerAck>) {
        *self.lock() = before;
        self.changed.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, Option<BalancerAck>> {
        self.before.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The connection to the replaced process.
#[derive(Debug)]
pub(crate) struct Predecessor {
    channel: Channel,
}

impl Predecessor {
    /// Tells the old process to accept no more connections.
    pub(crate) async fn take_over(takeover: Takeover) -> Result<Self, HandoverError> {
        Ok(Self { channel: takeover.serving().await? })
    }

    /// Tells the old process about new tables in `store`, which is written without delay meanwhile, and receives its
    /// acknowledgements. Runs until that process has ended, or until `stop`.
    pub(crate) async fn follow(mut self, progress: Arc<Progress>, store: Store, stop: CancellationToken) {
        let (mut written, awaited) = (store.watch_written(), store.await_writes());
        let mut longest = std::pin::pin!(sleep(MAX_WAIT));
        loop {
            tokio::select! {
                reply = self.channel.receive() => match reply {
                    Ok(HandoverReply::Ack(ack)) => progress.set(Some(ack)),
                    Ok(reply) => tracing::debug!("unexpected message from the old process: {reply:?}"),
                    Err(HandoverError::Closed) => {
                        tracing::info!("the old process has exited");
                        break;
                    }
                    Err(error) => {
                        tracing::warn!(%error, "lost the connection to the old process");
                        break;
                    }
                },
                changed = written.changed() => {
                    if changed.is_err() || self.channel.send(&HandoverRequest::Written, &[]).await.is_err() {
                        tracing::debug!("cannot notify the old process of a new table");
                        break;
                    }
                }
                () = longest.as_mut() => {
                    tracing::warn!("the old process has not exited within {MAX_WAIT:?}; acknowledging without it");
                    break;
                }
                () = stop.cancelled() => return,
            }
        }
        drop(awaited);
        progress.set(None);
        stop.cancelled().await;
    }
}
