//! Starts the tasks of volumes, on request or when they are due, and deletes leftovers. They run as operations.

use std::time::Duration;

use pontoon_api::Changed;
use pontoon_core::State;
use pontoon_core::command::{ForgetLeftover, StartVolumeTask};
use pontoon_core::data::volumes::{self, Disposal};
use pontoon_core::operations::steps;
use pontoon_kit::next_tick;
use pontoon_model::{AppName, Location, VolumeAction};
use tokio::time::{Instant, sleep};

use super::{Copier, archive, replica};
use crate::leader::{LeaderTask, Term};
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::ApiResult;
use crate::rest::extract::Key;

pub(super) const POLL: Duration = Duration::from_millis(500);
/// While the state keeps changing.
const SHORTEST_POLL: Duration = Duration::from_millis(100);
/// After a leftover could not be deleted.
pub(super) const DELETE_BACKOFF: Duration = Duration::from_secs(5 * 60);

impl LeaderTask for Copier {
    const NAME: &'static str = "volume copying";

    async fn lead(&mut self, _: &Term) {
        tokio::join!(
            start_due_tasks(self),
            delete_leftovers(self),
            archive::archive_all(self),
            archive::delete_expired(self),
            super::older::check_returning_hosts(self),
            replica::keep_replicas(self),
            super::in_sync::follow_streams(self),
            replica::grant_leases(self)
        );
    }

    fn step_down(&mut self, _: &Term) {
        self.own_series.forget();
    }
}

pub(super) async fn start(
    cluster: &Cluster,
    caller: &Caller,
    key: Key,
    app: AppName,
    action: VolumeAction,
) -> ApiResult<Applied<Changed>> {
    let state = cluster.feed.snapshot();
    let plan = steps::volume_task(&state, &app, action.clone(), caller.as_author());
    let commands = Some(vec![StartVolumeTask::new(app, action).into()]);
    let mut applied = cluster.change(key, pontoon_core::command::StartOperation { plan, commands }).await?;
    applied.body.index = cluster.id_of_first_step(&applied.body).await?;
    Ok(applied)
}

async fn start_due_tasks(copier: &Copier) {
    let mut feed = copier.feed.clone();
    loop {
        // A failover is due as soon as a host is lost.
        let earliest = sleep(SHORTEST_POLL);
        tokio::select! {
            _ = feed.changed() => earliest.await,
            () = next_tick(POLL) => {}
        }
        let state = copier.feed.snapshot();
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
                    copier.check_place(&location.place).await?;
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
