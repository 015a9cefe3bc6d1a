//! Starts the snapshots and moves that are due, works on all tasks of volumes, and deletes leftovers.

use std::collections::BTreeMap;
use std::time::Duration;

use pontoon_core::State;
use pontoon_core::command::ForgetLeftover;
use pontoon_core::data::volumes::{self, Disposal};
use pontoon_kit::next_tick;
use pontoon_model::{AppName, Location};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::{Copier, archive, replica};
use crate::leader::{LeaderTask, Term};

pub(super) const POLL: Duration = Duration::from_millis(500);
/// While the state keeps changing.
const SHORTEST_POLL: Duration = Duration::from_millis(100);
/// After a leftover could not be deleted.
pub(super) const DELETE_BACKOFF: Duration = Duration::from_secs(5 * 60);

impl LeaderTask for Copier {
    const NAME: &'static str = "volume copying";

    async fn lead(&mut self, _: &Term) {
        self.own_series = Default::default();
        tokio::join!(
            work(self),
            delete_leftovers(self),
            archive::archive_all(self),
            archive::delete_expired(self),
            replica::keep_replicas(self),
            replica::grant_leases(self)
        );
    }
}

async fn work(copier: &Copier) {
    let mut running: BTreeMap<(AppName, u64), AbortOnDropHandle<()>> = BTreeMap::new();
    let mut feed = copier.feed.clone();
    loop {
        // Somebody may be waiting for a task that has just been started.
        let earliest = sleep(SHORTEST_POLL);
        tokio::select! {
            _ = feed.changed() => earliest.await,
            () = next_tick(POLL) => {}
        }
        let state = copier.feed.snapshot();
        running
            .retain(|(app, id), work| !work.is_finished() && state.volume_task(app).is_some_and(|task| task.id == *id));
        for (app, task) in state.copies().filter_map(|row| Some((&row.app, row.copies.task.as_ref()?))) {
            let start = || AbortOnDropHandle::new(pontoon_kit::spawn(copier.clone().run(app.clone(), task.clone())));
            running.entry((app.clone(), task.id)).or_insert_with(start);
        }
        if let Some(start) = volumes::next_task(&state, copier.feed.now())
            && let Err(error) = copier.commit(start).await
        {
            tracing::debug!(%error, "could not start a task for volumes");
        }
    }
}

async fn delete_leftovers(copier: &Copier) {
    let mut failed: Vec<(Location, Instant)> = Vec::new();
    loop {
        next_tick(POLL).await;
        failed.retain(|(_, at)| at.elapsed() < DELETE_BACKOFF);
        let (state, now) = (copier.feed.snapshot(), copier.feed.now());
        let mut due = Vec::new();
        for row in state.copies().filter(|row| !state.servos_of(&row.app).any(|servo| State::is_loader(servo))) {
            let expired = row.copies.leftovers.iter().filter(|leftover| leftover.delete_at.is_some_and(|at| at <= now));
            due.extend(
                expired.map(|leftover| ForgetLeftover { app: row.app.clone(), location: leftover.location.clone() }),
            );
        }
        due.retain(|forget| failed.iter().all(|(location, _)| *location != forget.location));
        for forget in due {
            let location = forget.location.clone();
            let disposal = volumes::disposal(&state, &location);
            if disposal == Disposal::Wait {
                continue;
            }
            let deleting = async {
                if disposal == Disposal::Delete {
                    copier.delete(&location).await?;
                }
                copier.commit(forget).await
            };
            if let Err(error) = deleting.await {
                tracing::warn!(%error, place = %location.place, path = location.path, "cannot delete an unused copy; retrying later");
                failed.push((location, Instant::now()));
            }
        }
    }
}
