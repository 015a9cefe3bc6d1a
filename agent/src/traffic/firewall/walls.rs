//! Keeps the walls of projects up to date with what they are allowed, with the cluster's addresses, and after another firewall has
//! deleted them.

use std::sync::Arc;

use pontoon_kit::CancellationToken;
use tokio::sync::watch;

use super::flushes::Flushes;
use super::{CHECK_INTERVAL, RECOVERY_INTERVAL, RELOAD_TIME, Sources};
use crate::board::BoardFeed;
use crate::runtime::Runtime;

pub(crate) async fn keep(
    runtime: Arc<dyn Runtime>,
    mut board: BoardFeed,
    mut sources: watch::Receiver<Sources>,
    end: CancellationToken,
) {
    let flushes = Flushes::subscribe();
    loop {
        let (openings, cluster) = (board.borrow().openings.clone(), sources.borrow_and_update().clone());
        let keeping = runtime.keep_walls(openings.clone(), cluster.unwrap_or_default());
        let Some(kept) = end.run_until_cancelled(keeping).await else { return };
        if let Err(why) = &kept {
            tracing::warn!(why, "cannot update the firewall rules of projects; retrying");
        }
        let reopened = async { board.wait_for(|board| board.openings != openings).await.map(drop) };
        tokio::select! {
            Ok(()) = reopened => {}
            Ok(()) = sources.changed() => {}
            () = async { flushes.next().await; tokio::time::sleep(RELOAD_TIME).await } => flushes.clear(),
            () = tokio::time::sleep(if kept.is_ok() { CHECK_INTERVAL } else { RECOVERY_INTERVAL }) => {}
            () = end.cancelled() => return,
        }
    }
}
