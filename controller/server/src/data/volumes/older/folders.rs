//! Compares the serials of volumes, replicas and members with their last copy, and raises them for the next.

use std::io;
use std::time::Duration;

use futures_util::future::join_all;
use pontoon_core::command::{NoteCopy, NoteOlderFolders};
use pontoon_core::data::older_volumes::{self, Holder, Role};
use pontoon_model::{AppName, HostState, LastCopy};
use pontoon_proto::Transfer;
use tokio::time::timeout;

use crate::data::volumes::Copier;

/// The serial of folders that were checked, but never copied.
const FIRST: u64 = 1;
/// For a host that a copy does not need, and that may just have failed.
const OPTIONAL_ANSWER: Duration = Duration::from_secs(3);

/// Folders whose serial is at least this one now; none if their hosts keep no serials.
pub(crate) struct Raised {
    pub(crate) folders: Vec<String>,
    pub(crate) serial: u64,
}

impl Copier {
    /// Fails, and records why, if the folders have gone back in time.
    pub(crate) async fn check_folders(&self, holder: &Holder) -> io::Result<()> {
        let of_replica = self.optional_serial_of_replica(holder).await;
        self.compare(holder, of_replica, FIRST).await.map(drop)
    }

    /// Like [`Self::check_folders`], before a copy of the volumes.
    pub(crate) async fn raise_source(&self, source: &Holder) -> io::Result<Raised> {
        let of_replica = self.optional_serial_of_replica(source).await;
        self.raise_above(source, of_replica).await
    }

    /// The same if the volumes must have at least the serial `floor`, whatever the state knows.
    pub(crate) async fn raise_above(&self, source: &Holder, floor: u64) -> io::Result<Raised> {
        let state = self.feed.snapshot();
        let known = source.last_copy(&state).map_or(0, |copy| copy.serial);
        // With the Raft index, a copy that has failed and the next one get different serials.
        let serial = state.index().max(known.max(floor).saturating_add(1));
        Ok(Raised { folders: self.compare(source, floor, serial).await?, serial })
    }

    /// Gives the replica or a standby the serial of the volumes. Returns the folders that have got it.
    pub(crate) async fn pass_on(&self, holder: &Holder, raised: &Raised) -> io::Result<Vec<String>> {
        if raised.folders.is_empty() {
            return Ok(Vec::new());
        }
        self.compare(holder, 0, raised.serial).await
    }

    /// A standby that does not answer keeps its serial.
    pub(crate) async fn pass_on_to_standbys(&self, mut standbys: Vec<Holder>, raised: &mut Raised) {
        standbys.retain(|standby| self.is_up(standby));
        let answers = join_all(standbys.iter().map(|one| timeout(OPTIONAL_ANSWER, self.pass_on(one, raised)))).await;
        for answer in answers {
            if let Ok(Ok(folders)) = answer {
                raised.folders.extend(folders);
            }
        }
    }

    pub(crate) async fn note_copy(&self, app: &AppName, folders: Vec<String>, copy: LastCopy) -> io::Result<()> {
        if folders.is_empty() {
            return Ok(());
        }
        self.commit(NoteCopy { app: app.clone(), folders, copy }).await.map(drop)
    }

    /// The serial that the volumes had after the last update of this replica, or 0. It holds also if the state has
    /// gone back in time with the volumes.
    pub(crate) async fn serial_of_replica(&self, replica: &Holder) -> io::Result<u64> {
        // Every serial is below this, so nothing is changed.
        let read = Transfer::VolumeSerial { folders: replica.folders.clone(), known: u64::MAX, raise_to: 0 };
        Ok(self.ask_serial(&replica.host, read).await?.serial.filter(|serial| *serial > FIRST).unwrap_or(0))
    }

    async fn optional_serial_of_replica(&self, holder: &Holder) -> u64 {
        let Some(replica) = self.feed.look(|state| Holder::replica(state, &holder.app)) else { return 0 };
        if holder.role != Role::Source || !self.is_up(&replica) {
            return 0;
        }
        match timeout(OPTIONAL_ANSWER, self.serial_of_replica(&replica)).await {
            Ok(Ok(serial)) => serial,
            // Its next update asks again, and does not go on without an answer.
            Ok(Err(_)) | Err(_) => 0,
        }
    }

    fn is_up(&self, holder: &Holder) -> bool {
        self.feed.look(|state| state.host_is(&holder.host, HostState::Up))
    }

    /// Returns the folders that have at least the serial `raise_to` now.
    async fn compare(&self, holder: &Holder, of_replica: u64, raise_to: u64) -> io::Result<Vec<String>> {
        let (Holder { app, host, role, .. }, state) = (holder, self.newest_state().await?);
        if *role == Role::Source {
            state.check_volumes_not_older(app).map_err(io::Error::other)?;
        }
        let known = holder.last_copy(&state).map_or(0, |copy| copy.serial).max(of_replica);
        let transfer = Transfer::VolumeSerial { folders: holder.folders.clone(), known, raise_to };
        let answer = self.ask_serial(host, transfer).await?;
        // Their disk may only not be mounted. Nothing starts with missing folders, and nothing is copied from them.
        let Some(found) = answer.serial else { return Ok(Vec::new()) };
        if found >= known {
            return Ok(holder.paths());
        }
        tracing::warn!(%app, %host, ?role, found, known, "the data of an app on this host has gone back in time");
        let (folders, may_have_changed) = (holder.paths(), answer.may_have_changed);
        self.commit(NoteOlderFolders { app: app.clone(), folders, found, of_replica, may_have_changed }).await?;
        Err(match role {
            Role::Source => io::Error::other(older_volumes::refusal(app)),
            Role::Replica | Role::Standby(_) => io::Error::other(format!("the copy on {host} has gone back in time")),
        })
    }
}
