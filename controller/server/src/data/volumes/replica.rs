//! The leader's work for replicas of volumes: it places and updates them, and renews the leases of the apps that fail over by themselves.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use pontoon_api::data::volumes::{self, StreamState};
use pontoon_core::State;
use pontoon_core::command::{AdvanceReplica, ReplicaStep};
use pontoon_core::data::volume_replica;
use pontoon_kit::next_tick;
use pontoon_model::{AppName, Failover, HostName, HostState, Replica, Streaming, VolumeAction};
use pontoon_proto::volumes::Reading;
use pontoon_proto::{Purpose, TunnelPart};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::in_sync::Stream;
use super::task::POLL;
use super::update::Copy;
use super::{Copier, shortened};

/// After an update has failed. Each attempt pauses the app.
const RETRY: Duration = Duration::from_secs(15);

/// Keeps one task running for each key that `wanted` returns.
pub(super) async fn keep_running<K: Ord + Clone, F>(
    copier: &Copier,
    wanted: impl Fn(&State) -> Vec<K>,
    start: impl Fn(Copier, K) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let mut running = BTreeMap::new();
    loop {
        let mut before = std::mem::take(&mut running);
        for key in wanted(&copier.feed.snapshot()) {
            let known = before.remove(&key).filter(|task: &AbortOnDropHandle<()>| !task.is_finished());
            let start = || AbortOnDropHandle::new(pontoon_kit::spawn(start(copier.clone(), key.clone())));
            running.insert(key.clone(), known.unwrap_or_else(start));
        }
        drop(before);
        next_tick(POLL).await;
    }
}

/// A task that moves or replaces the volumes ends an update that is under way.
pub(super) async fn keep_replicas(copier: &Copier) {
    let wanted = |state: &State| {
        let with_replica = state.copies().filter(|row| row.copies.replica.is_some()).map(|row| &row.app);
        let without = state.volumes().map(|row| &row.app).filter(|app| {
            volume_replica::wanted(state, app).is_some()
                && state.copies_of(app).is_none_or(|copies| copies.replica.is_none())
        });
        let is_idle = |app: &&AppName| state.volume_task(app).is_none_or(|task| task.action == VolumeAction::Snapshot);
        let key = |app: &AppName| (app.clone(), volume_replica::current(state, app).map(|replica| replica.generation));
        with_replica.chain(without).filter(is_idle).map(key).collect()
    };
    keep_running(copier, wanted, |copier, (app, _)| async move {
        if let Err(error) = copier.advance_replica(&app).await {
            tracing::warn!(%app, %error, "cannot update the replica of an app's volumes; retrying");
            sleep(RETRY).await;
        }
    })
    .await;
}

pub(super) async fn grant_leases(copier: &Copier) {
    let wanted = |state: &State| {
        let holder = |app: &AppName| Some((app.clone(), volume_replica::lease_holder(state, app)?.clone()));
        state.volumes().filter_map(|row| holder(&row.app)).collect()
    };
    keep_running(copier, wanted, |copier, (app, host)| async move {
        if let Err(error) = copier.grant(&app, &host).await {
            tracing::debug!(%app, %host, %error, "cannot renew the lease of an app");
            next_tick(POLL).await;
        }
    })
    .await;
}

impl Copier {
    async fn advance_replica(&self, app: &AppName) -> io::Result<()> {
        let (state, at) = (self.feed.snapshot(), self.feed.now());
        let commit = async |step| self.commit(AdvanceReplica { app: app.clone(), step }).await.map(drop);
        if let Some(step) = volume_replica::next_step(&state, app, at) {
            return commit(step).await;
        }
        let Some((replica, row)) = volume_replica::due(&state, app, at).zip(state.volumes_of(app)) else {
            return Ok(());
        };
        let generation = replica.generation;
        match self.update(&Copy::replica(row, replica), Reading::Instant).await {
            Ok(Ok(id)) => {
                let stream = Stream { copier: self, app, host: &row.host, id };
                match stream.after_update(&replica.host).await? {
                    Some(streaming) => commit(ReplicaStep::Updated { generation, at, streaming }).await,
                    None => commit(ReplicaStep::Synced { generation, at }).await,
                }
            }
            Ok(Err(why)) => commit(ReplicaStep::Unusable { generation, why }).await,
            Err(error) if replica.error == Some(shortened(&error)) => Err(error),
            Err(error) => commit(ReplicaStep::Failed { generation, why: shortened(&error) }).await.and(Err(error)),
        }
    }

    async fn grant(&self, app: &AppName, host: &HostName) -> io::Result<()> {
        let mut tunnel = self.tunnels.open_for(host, Purpose::GrantLeases { app: app.clone() }).await?;
        loop {
            let granting = async {
                let asked = tunnel.receiver.data().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
                // Another leader may have begun a failover.
                let state = self.newest_state().await?;
                if volume_replica::lease_holder(&state, app) != Some(host) {
                    return Err(io::Error::other("it no longer has the volumes"));
                }
                tunnel.sender.send(TunnelPart::Data(asked)).await
            };
            timeout(Replica::LEASE / 2, granting).await??;
        }
    }
}

/// `None` if the app is to have no replica.
pub(crate) fn describe(state: &State, app: &AppName) -> Option<volumes::Replica> {
    let replica = volume_replica::current(state, app);
    // The replica of older volumes stays until a person has chosen, also if it was turned off.
    let until_choice = replica.and(state.older_volumes(app)).map(|_| Failover::Manual);
    let (failover, row) = volume_replica::wanted(state, app).or(until_choice).zip(state.volumes_of(app))?;
    let is_down = |host: &&HostName| !state.host_is(host, HostState::Up);
    let down = [Some(&row.host), replica.map(|replica| &replica.host)].into_iter().flatten().find(is_down);
    let error = down.map(|host| format!("{host} is down")).or_else(|| match replica {
        Some(_) if state.older_volumes(app).is_some() => Some("the volumes have gone back in time".to_owned()),
        Some(replica) => replica.error.clone(),
        None => volume_replica::new_host(state, row).err().map(|rejected| rejected.message),
    });
    let (stream, stream_error) = match replica.map(|replica| replica.streaming.clone()).unwrap_or_default() {
        Streaming::Off => (StreamState::Off, None),
        Streaming::Unavailable { why } => (StreamState::Off, Some(why)),
        Streaming::Starting { .. } | Streaming::Joining { .. } => (StreamState::Starting, None),
        Streaming::InSync { .. } => (StreamState::InSync, None),
        Streaming::Alone { why, .. } => (StreamState::Alone, Some(why)),
    };
    Some(volumes::Replica {
        failover: if volume_replica::only_gets_updates(state, app) { Failover::Manual } else { failover },
        host: replica.map(|replica| replica.host.clone()),
        synced_at: replica.and_then(|replica| replica.synced_at),
        interval_secs: replica.map_or(Replica::INTERVAL, Replica::interval).as_secs(),
        error,
        source_up: !is_down(&&row.host),
        stream,
        stream_error,
        loses_nothing: replica.is_some_and(Replica::is_lossless),
        is_default: volume_replica::is_default(state, app),
    })
}
