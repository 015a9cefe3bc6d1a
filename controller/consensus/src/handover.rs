//! Handing leadership to another controller: the choice of the successor, and when it happens.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, ServerState};
use pontoon_model::ControllerId;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::leadership::{self, Leadership};
use super::log_store::DiskHealth;
use super::runtime;
use super::timing::Pace;
use super::types::Raft;

/// Timeout of a handover, in longest election timeouts. It takes only a few round trips.
const HANDOVER_ELECTIONS: u32 = 3;

/// How long a planned stop waits for answers of the others, in longest election timeouts: without a majority nobody can
/// lead, and when all stop at once there is nobody for the last one to wait for.
const STOP_ELECTIONS: u32 = 1;

/// Interval between checks of who has answered.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Between extra heartbeats. Each one dials again a controller that is down.
const EXTRA_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(25);

/// A leader whose disk is full hands over again after this time: the next leader's disk may be full too, and a leader
/// with a full disk refuses writes.
const HANDOVER_RETRY: Duration = Duration::from_secs(30);

/// How many of `ids` have answered this leader within `recent`; this controller itself always counts.
pub(super) fn count_alive(raft: &Raft, ids: impl Iterator<Item = u64>, recent: Duration) -> usize {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let answered = |id: &u64| metrics.heartbeat.as_ref()?.get(id)?.as_ref().map(|last| last.elapsed() < recent);
    let own = *raft.node_id();
    ids.filter(|id| *id == own || answered(id) == Some(true)).count()
}

/// The voter with the most complete log among those that answered within `recent`; none if this controller does not
/// lead.
pub(super) fn successor(raft: &Raft, recent: Duration) -> Option<u64> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let voters: Vec<u64> = metrics.membership_config.voter_ids().collect();
    let heard = |id: &u64| {
        let last = metrics.heartbeat.as_ref()?.get(id)?.as_ref()?;
        (last.elapsed() < recent).then_some(())
    };
    let followers = metrics.replication.iter().flatten();
    followers
        .filter(|(id, _)| *id != raft.node_id() && voters.contains(id) && heard(id).is_some())
        .max_by_key(|(_, matched)| matched.as_ref().map(|log| log.index()))
        .filter(|_| metrics.state == ServerState::Leader)
        .map(|(id, _)| *id)
}

/// Waits until `needed` of `ids` have answered a request sent after this call began, and returns when it began. Earlier
/// answers do not count: their senders may have died since, and the next step could not be undone without them. This
/// controller itself always counts.
pub(super) async fn wait_for_answers(
    raft: &Raft,
    ids: &BTreeSet<u64>,
    needed: usize,
    patience: Duration,
) -> Result<Instant, String> {
    let begun = Instant::now();
    let mut next_heartbeat = begun;
    loop {
        // An extra heartbeat, so that nobody waits for the next regular one.
        if Instant::now() >= next_heartbeat {
            let _ = raft.trigger().heartbeat().await;
            next_heartbeat = Instant::now() + EXTRA_HEARTBEAT_INTERVAL;
        }
        let alive = count_alive(raft, ids.iter().copied(), begun.elapsed());
        if alive >= needed {
            return Ok(begun);
        }
        if begun.elapsed() > patience {
            let millis = patience.as_millis();
            return Err(format!("{alive} of {needed} required controllers answered within {millis} ms"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Hands leadership to `target` and waits until another controller leads; returns which one.
pub(super) async fn transfer(
    raft: &Raft,
    leadership: &watch::Receiver<Leadership>,
    pace: &Pace,
    target: u64,
) -> Result<ControllerId, String> {
    raft.trigger().transfer_leader(target).await.map_err(|error| error.to_string())?;
    let own = ControllerId(*raft.node_id());
    let mut leadership = leadership.clone();
    let elsewhere = leadership::wait_for_some(&mut leadership, |now| now.leader.filter(|leader| *leader != own));
    let patience = pace.timing().election_max * HANDOVER_ELECTIONS;
    match timeout(patience, elsewhere).await {
        Ok(Some(leader)) => Ok(leader),
        Ok(None) => Err("the consensus has stopped".to_owned()),
        // From the transfer on, openraft's leader accepts no writes and sends no heartbeats, even if the transfer
        // failed: the others elect a leader.
        Err(_) => Err(format!("{} did not take over within {} ms", ControllerId(target), patience.as_millis())),
    }
}

/// Before a planned stop: hands leadership to the responsive voter with the most complete log, so that nobody waits for
/// an election. Returns its id, or nothing if this controller does not lead or no majority answers.
pub(super) async fn hand_over(raft: &Raft, leadership: &watch::Receiver<Leadership>, pace: &Pace) -> Option<u64> {
    let voters: BTreeSet<u64> = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return None;
        }
        metrics.membership_config.voter_ids().collect()
    };
    let own = raft.node_id();
    let others: BTreeSet<u64> = voters.iter().copied().filter(|id| id != own).collect();
    if others.is_empty() {
        return None;
    }
    let patience = pace.timing().election_max * STOP_ELECTIONS;
    // Together with this controller a majority, which electing the next leader takes.
    let since = match wait_for_answers(raft, &others, voters.len() / 2, patience).await {
        Ok(since) => since,
        Err(why) => {
            tracing::warn!(why, "no majority answers, so leadership is not handed over");
            return None;
        }
    };
    let target = successor(raft, since.elapsed())?;
    if let Err(why) = transfer(raft, leadership, pace, target).await {
        tracing::warn!(target = %ControllerId(target), why, "could not hand over leadership; the other controllers will elect a leader");
    }
    Some(target)
}

/// Hands leadership over whenever this controller leads and `health` reports a full disk.
pub(super) async fn yield_when_full(
    raft: Raft,
    mut health: watch::Receiver<DiskHealth>,
    mut leadership: watch::Receiver<Leadership>,
    pace: Pace,
) {
    loop {
        let full = |health: &DiskHealth| matches!(health, DiskHealth::Full { .. });
        let leads = |now: &Leadership| now.leading;
        if runtime::wait_for(&mut health, full).await.is_err()
            || runtime::wait_for(&mut leadership, leads).await.is_err()
        {
            return;
        }
        if !full(&health.borrow()) {
            continue;
        }
        tracing::warn!("this controller's disk is full: handing over leadership");
        hand_over(&raft, &leadership, &pace).await;
        tokio::time::sleep(HANDOVER_RETRY).await;
    }
}
