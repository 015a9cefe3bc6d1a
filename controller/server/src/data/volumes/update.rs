//! Updates copies of volumes on other hosts: for a replica, a move and a failover.

use std::io;
use std::time::Duration;

use pontoon_core::State;
use pontoon_core::command::{StreamEvent, TaskStep};
use pontoon_core::data::older_volumes::Holder;
use pontoon_core::data::volume_replica;
use pontoon_model::{
    AppName, CollectMap, CopyKind, HostName, HostState, LastCopy, Replica, Takeover, VolumesRow, wire,
};
use pontoon_proto::tunnels::{STALL_TIMEOUT, TunnelSender};
use pontoon_proto::volumes::{CopyState, Folders, Grantor, Reading, StreamQuestion, Update};
use pontoon_proto::{Transfer, Tunnel, TunnelPart};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::attempt::Attempt;
use super::in_sync::Stream;
use super::task::POLL;
use super::{ATTEMPTS, Copier, RETRY};
use crate::sessions::send_to_host;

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
    /// The number with which it was sealed, if it is to take updates all the same.
    pub(super) seal: Option<u64>,
}

impl<'a> Copy<'a> {
    pub(super) fn replica(row: &'a VolumesRow, replica: &'a Replica) -> Self {
        Self {
            row,
            host: &replica.host,
            generation: replica.generation,
            exists: replica.synced_at.is_some(),
            is_replica: true,
            seal: None,
        }
    }

    fn folders(&self) -> Folders {
        let folder = |name: &String| (name.clone(), VolumesRow::folder_of(&self.row.app, name, self.generation));
        self.row.volumes.keys().map(folder).collect_map()
    }
}

impl Copier {
    /// Returns the id of the update. The inner error says why the copy takes no more.
    pub(super) async fn update(&self, copy: &Copy<'_>, reading: Reading) -> io::Result<Result<u64, String>> {
        if !copy.is_replica {
            self.check_folders(&Holder::source(copy.row)).await?;
            return self.send_update(copy, reading).await;
        }
        // After the last update of a stopped app, the replica takes the place of the volumes.
        let stays_replica = |sent: &Result<u64, String>| sent.is_ok() && reading != Reading::Stopped;
        self.with_serials(&copy.row.app, self.send_update(copy, reading), stays_replica).await
    }

    /// Compares the serials of the volumes and their replica, and awaits `copying`. If that `has_copied`, both get a
    /// higher one.
    pub(super) async fn with_serials<T>(
        &self,
        app: &AppName,
        copying: impl Future<Output = io::Result<T>>,
        has_copied: impl FnOnce(&T) -> bool,
    ) -> io::Result<T> {
        let source = self.feed.look(|state| state.volumes_of(app).map(|row| Holder::source(row)));
        let (source, replica) =
            (source.ok_or_else(|| io::Error::other("the volumes are gone"))?, self.replica_of(app)?);
        let began = self.raise_above(&source, self.serial_of_replica(&replica).await?).await?.serial;
        let copied = copying.await?;
        if has_copied(&copied) {
            // Once more, since an image from during the copy may lack some of it.
            let mut raised = self.raise_above(&source, began).await?;
            raised.folders.extend(self.pass_on(&replica, &raised).await?);
            let copy = LastCopy { kind: CopyKind::Replica, began, serial: raised.serial };
            self.note_copy(app, raised.folders, copy).await?;
        }
        Ok(copied)
    }

    fn replica_of(&self, app: &AppName) -> io::Result<Holder> {
        self.feed.look(|state| Holder::replica(state, app)).ok_or_else(|| io::Error::other("the replica is gone"))
    }

    async fn send_update(&self, copy: &Copy<'_>, reading: Reading) -> io::Result<Result<u64, String>> {
        let (row, id) = (copy.row, rand::random());
        let bytes = if copy.exists { 0 } else { self.size_of(row).await };
        let receive =
            Transfer::ReceiveUpdate { folders: copy.folders(), id, from: row.host.clone(), bytes, seal: copy.seal };
        let mut sink = self.tunnels.open(copy.host, receive).await?;
        let state = timeout(STALL_TIMEOUT, sink.receiver.data()).await??.unwrap_or_default();
        let state = wire::decode(&state).map_err(io::Error::other)?;
        let gets_list = state == CopyState::Streamed;
        let base = match state {
            CopyState::Empty if copy.exists => return Ok(Err("its files are gone".into())),
            CopyState::Empty | CopyState::Streamed => None,
            CopyState::Has { update } => Some(update),
            CopyState::Unusable { why } => return Ok(Err(why)),
        };
        let agent = self.feed.look(|state| state.host(copy.host)?.facts.blobs_at);
        let grantor = copy.is_replica.then(|| Grantor { host: copy.host.clone(), agent, folders: copy.folders() });
        let (app, folders, generation) = (row.app.clone(), row.folders(), copy.generation);
        let update = Update { app, folders, generation, base, id, reading, grantor, gets_list };
        let source = self.tunnels.open(&row.host, Transfer::SendUpdate(Box::new(update))).await?;
        if gets_list {
            pass_list(&mut sink, &source.sender).await?;
        }
        send_to_host(source.into_bytes(), sink).await.map(|_| Ok(id))
    }

    /// Returns once the copy grants no more leases. The tunnel ends when the copy can be used.
    async fn seal(&self, copy: &mut Copy<'_>) -> io::Result<Tunnel> {
        let mut tunnel =
            self.tunnels.open(copy.host, Transfer::Seal { folders: copy.folders(), number: copy.seal }).await?;
        timeout(STALL_TIMEOUT, tunnel.receiver.data()).await??;
        Ok(tunnel)
    }
}

/// See [`CopyState::Streamed`].
async fn pass_list(from: &mut Tunnel, to: &TunnelSender) -> io::Result<()> {
    loop {
        let part = timeout(STALL_TIMEOUT, from.receiver.data()).await??.ok_or(io::ErrorKind::UnexpectedEof)?;
        let is_last = part.is_empty();
        let part = if is_last { TunnelPart::End } else { TunnelPart::Data(part) };
        timeout(STALL_TIMEOUT, to.send(part)).await??;
        if is_last {
            return Ok(());
        }
    }
}

async fn until_ended(tunnel: Tunnel) -> io::Result<()> {
    super::streams::drain(tunnel.into_bytes()).await
}

impl Attempt<'_> {
    /// Attempts count up, and each has two numbers: this one, under which it may send the last changes, and the next, which ends that.
    fn first_seal(&self) -> u64 {
        2 * self.number
    }

    async fn seal_for_use(&self, copy: &mut Copy<'_>) -> io::Result<()> {
        copy.seal = Some(self.first_seal() + 1);
        until_ended(self.copier.seal(copy).await?).await
    }

    /// Copies while the app runs, and stops it for the last difference.
    pub(super) async fn hand_over(&self, mut copy: Copy<'_>) -> io::Result<TaskStep> {
        let update = async |copy: &Copy<'_>, reading| {
            let updated = self.copier.update(copy, reading).await?;
            updated
                .map(drop)
                .map_err(|why| io::Error::other(format!("the copy on {} cannot be used: {why}", copy.host)))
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
        self.seal_for_use(&mut copy).await?;
        Ok(TaskStep::Copied(copy.row.volumes.keys().cloned().collect()))
    }

    /// This attempt began after the task was committed, and no leader has granted a lease that was asked for since.
    pub(super) async fn use_replica(&self, state: &State, row: &VolumesRow, how: Takeover) -> io::Result<TaskStep> {
        let replica =
            volume_replica::current(state, self.app).ok_or_else(|| io::Error::other("the replica is gone"))?;
        let mut copy = Copy::replica(row, replica);
        let copied = TaskStep::Copied(row.volumes.keys().cloned().collect());
        if how == Takeover::Planned {
            if !self.finish_stream(row, replica).await? {
                return self.hand_over(copy).await;
            }
            return self.seal_for_use(&mut copy).await.map(|()| copied);
        }
        self.copier.check_folders(&self.copier.replica_of(self.app)?).await?;
        if replica.is_lossless() {
            // The old host can answer no write once the replica is sealed, so its lease does not matter.
            tokio::try_join!(self.seal_for_use(&mut copy), self.halt())?;
            return Ok(copied);
        }
        copy.seal = Some(self.first_seal());
        let sealing = self.copier.seal(&mut copy).await?;
        let is_leased = replica.fenced || how == Takeover::Automatic;
        let lease_end = Instant::now() + if is_leased { Replica::LEASE + LEASE_MARGIN } else { Duration::ZERO };
        tokio::try_join!(until_ended(sealing), self.halt())?;
        // Whoever forces a failover from a host that is up does not want its last changes.
        let wants_changes = how == Takeover::Automatic || !state.host_is(&row.host, HostState::Up);
        if wants_changes && copy.seal.is_some() {
            let has_caught_up = self.catch_up_replica(&copy, lease_end).await;
            if has_caught_up {
                self.step(TaskStep::CaughtUp).await?;
            }
            self.seal_for_use(&mut copy).await?;
        }
        sleep_until(lease_end).await;
        Ok(copied)
    }

    /// Returns whether the app has stopped, and a stream has brought the replica all its changes. Otherwise there is no
    /// stream any more, and updates must do that.
    async fn finish_stream(&self, row: &VolumesRow, replica: &Replica) -> io::Result<bool> {
        let Some(id) = replica.streaming.id() else { return Ok(false) };
        let stream = Stream { copier: self.copier, app: self.app, host: &row.host, id };
        let mut event = StreamEvent::Failed { why: "the app is moving to its replica".into(), worked_until: None };
        if replica.streaming.is_in_sync() {
            self.copier.check_folders(&Holder::source(row)).await?;
            self.halt().await?;
            event = stream.confirm(StreamQuestion::ConfirmStopped).await?;
        }
        if matches!(event, StreamEvent::Confirmed { .. }) {
            return Ok(true);
        }
        let has_ended =
            |state: &State| volume_replica::current(state, self.app).is_none_or(|one| one.streaming.id().is_none());
        stream
            .record(event)
            .await
            .or_else(|error| if self.copier.feed.look(has_ended) { Ok(()) } else { Err(error) })?;
        Ok(false)
    }

    /// Copies the last changes if the host of the volumes returns before `deadline`. It may have returned without its disk, so a failure
    /// does not end the failover.
    async fn catch_up_replica(&self, copy: &Copy<'_>, deadline: Instant) -> bool {
        let (app, host) = (self.app, &copy.row.host);
        for _ in 0..ATTEMPTS {
            while !self.copier.feed.look(|state| state.host_is(host, HostState::Up)) {
                if Instant::now() >= deadline {
                    return false;
                }
                sleep(POLL).await;
            }
            let why = tokio::select! {
                updated = self.copier.update(copy, Reading::Stopped) => match updated {
                    Ok(Ok(_)) => return true,
                    Ok(Err(why)) => why,
                    Err(error) => error.to_string(),
                },
                () = self.copier.until(|state| state.host_is(host, HostState::Lost).then_some(())) => "it is lost again".to_owned(),
            };
            tracing::warn!(%app, %host, why, "cannot copy the last changes of a host that has returned during a failover");
            if self.copier.feed.look(|state| state.older_volumes(app).is_some()) {
                return false;
            }
            sleep(RETRY).await;
        }
        false
    }
}
