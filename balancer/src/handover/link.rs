//! The connection from a replaced process to its successor, until the former ends.

use std::sync::Arc;

use pontoon_proto::BalancerAck;

use super::channel::Channel;
use super::message::{HandoverReply, HandoverRequest};
use super::predecessor::Progress;
use crate::store::Store;
use crate::table::Table;

#[derive(Debug)]
pub(crate) struct Link {
    pub(super) channel: Channel,
}

impl Link {
    /// Follows the successor's tables for requests that are still in flight, and reports this process's
    /// acknowledgement. Returns when the successor has ended.
    pub(crate) async fn follow(mut self, table: &Arc<Table>, store: &Store, progress: &Progress) {
        let mut reported = BalancerAck::default();
        loop {
            let now = progress.now();
            if now != reported {
                if let Err(error) = self.channel.send(&HandoverReply::Ack(now), &[]).await {
                    return tracing::warn!(%error, "cannot report to the new process");
                }
                reported = now;
            }
            tokio::select! {
                request = self.channel.receive() => match request {
                    Ok(HandoverRequest::Written) => {
                        follow_disk(table, store).await;
                        // A predecessor of this process follows the tables too.
                        store.announce_written();
                    }
                    Ok(request) => tracing::debug!("unexpected message from the new process: {request:?}"),
                    Err(error) => return tracing::warn!(%error, "the new process has exited"),
                },
                () = progress.changed() => {}
            }
        }
    }
}

/// Loads the tables that the successor has written. They may come from a later version and be unreadable; then this
/// process, and its acknowledgement, stay at the old version.
async fn follow_disk(table: &Arc<Table>, store: &Store) {
    let (store, table) = (store.clone(), table.clone());
    let read = move || {
        if let Some(newest) = store.peek()? {
            table.replace_table(newest.version(), newest.routes()).map_err(std::io::Error::other)?;
        }
        if let Some(newest) = store.peek_edge()? {
            table.apply_edge(&newest).map_err(std::io::Error::other)?;
        }
        Ok(())
    };
    let read: Result<std::io::Result<()>, _> = pontoon_kit::spawn_blocking(read).await;
    if let Ok(Err(error)) = read {
        tracing::warn!(%error, "cannot load the tables of the new process");
    }
}
