//! Updates copies of volumes on other hosts: for a replica, a move and a failover.

use std::io;
use std::time::Duration;

use pontoon_core::command::TaskStep;
use pontoon_core::{State, replica};
use pontoon_model::{HostName, Replica, Takeover, VolumesRow, wire};
use pontoon_proto::tunnels::STALL_TIMEOUT;
use pontoon_proto::volumes::{CopyState, Folders, Grantor, Reading, Update};
use pontoon_proto::{Transfer, Tunnel};
use tokio::time::{Instant, sleep, timeout};

use super::Copier;
use super::attempt::Attempt;
use super::streams::send;

/// A move stops its app once a pass has been this quick, or after this many.
const QUICK_PASS: Duration = Duration::from_secs(5);
const PASSES: u32 = 3;
/// What a failover waits beyond the lease: for clocks whose rates differ by a twentieth, and for the processes to be killed.
const LEASE_MARGIN: Duration = Duration::from_secs(2);

/// A copy of the volumes in `row`.
pub(super) struct Copy<'a> {
    pub(super) row: &'a VolumesRow,
    pub(super) host: &'a HostName,
    pub(super) generation: u64,
    /// Whether it must have an earlier update.
    pub(super) exists: bool,
    pub(super) is_replica: bool,
}

impl<'a> Copy<'a> {
    pub(super) fn replica(row: &'a VolumesRow, replica: &'a Replica) -> Self {
        Self {
            row,
            host: &replica.host,
            generation: replica.generation,
            exists: replica.synced_at.is_some(),
            is_replica: true,
        }
    }

    fn folders(&self) -> Folders {
        let folder = |name: &String| (name.clone(), VolumesRow::folder_of(&self.row.app, name, self.generation));
        self.row.volumes.keys().map(folder).collect()
    }
}

impl Copier {
    /// The inner error says why the copy takes no more updates.
    pub(super) async fn update(&self, copy: &Copy<'_>, reading: Reading) -> io::Result<Result<(), String>> {
        let (row, id) = (copy.row, rand::random());
        let bytes = if copy.exists { 0 } else { self.size_of(row).await };
        let receive = Transfer::ReceiveUpdate { folders: copy.folders(), id, from: row.host.clone(), bytes };
        let mut sink = self.tunnels.open(copy.host, receive).await?;
        let state = timeout(STALL_TIMEOUT, sink.receiver.data()).await??.unwrap_or_default();
        let base = match wire::decode(&state).map_err(io::Error::other)? {
            CopyState::Empty if copy.exists => return Ok(Err("its files are gone".into())),
            CopyState::Empty => None,
            CopyState::Has { update } => Some(update),
            CopyState::Unusable { why } => return Ok(Err(why)),
        };
        let agent = self.feed.look(|state| state.host(copy.host)?.facts.blobs_at);
        let grantor = copy.is_replica.then(|| Grantor { host: copy.host.clone(), agent, folders: copy.folders() });
        let (app, folders, generation) = (row.app.clone(), row.folders(), copy.generation);
        let update = Update { app, folders, generation, base, id, reading, grantor };
        let source = self.tunnels.open(&row.host, Transfer::SendUpdate(Box::new(update))).await?;
        send(source.into_bytes(), sink).await.map(Ok)
    }

    /// Returns once the copy grants no more leases. The tunnel ends when the copy can be used.
    async fn seal(&self, copy: &Copy<'_>) -> io::Result<Tunnel> {
        let mut tunnel = self.tunnels.open(copy.host, Transfer::Seal { folders: copy.folders() }).await?;
        timeout(STALL_TIMEOUT, tunnel.receiver.data()).await??;
        Ok(tunnel)
    }
}

async fn until_ended(tunnel: Tunnel) -> io::Result<()> {
    super::streams::drain(tunnel.into_bytes()).await
}

impl Attempt<'_> {
    /// Copies while the app runs, and stops it for the last difference.
    pub(super) async fn hand_over(&self, mut copy: Copy<'_>) -> io::Result<TaskStep> {
        let update = async |copy: &Copy<'_>, reading| {
            let updated = self.copier.update(copy, reading).await?;
            updated.map_err(|why| io::Error::other(format!("the copy on {} cannot be used: {why}", copy.host)))
        };
        for _ in 0..PASSES {
            let began = Instant::now();
            // A replica must stay usable if the host of the volumes is lost now.
            update(&copy, if copy.is_replica { Reading::Instant } else { Reading::Rough }).await?;
            copy.exists = true;
            if began.elapsed() < QUICK_PASS {
                break;
            }
        }
        self.halt().await?;
        update(&copy, Reading::Stopped).await?;
        until_ended(self.copier.seal(&copy).await?).await?;
        Ok(TaskStep::Copied(copy.row.volumes.keys().cloned().collect()))
    }

    /// This attempt began after the task was committed, and no leader has granted a lease that was asked for since.
    pub(super) async fn use_replica(&self, state: &State, row: &VolumesRow, how: Takeover) -> io::Result<TaskStep> {
        let replica = replica::current(state, self.app).ok_or_else(|| io::Error::other("the replica is gone"))?;
        let copy = Copy::replica(row, replica);
        if how == Takeover::Planned {
            return self.hand_over(copy).await;
        }
        let sealing = self.copier.seal(&copy).await?;
        let lease = async {
            sleep(if replica.fenced || how == Takeover::Automatic {
                Replica::LEASE + LEASE_MARGIN
            } else {
                Duration::ZERO
            })
            .await;
            Ok(())
        };
        tokio::try_join!(until_ended(sealing), self.halt(), lease)?;
        Ok(TaskStep::Copied(row.volumes.keys().cloned().collect()))
    }
}
