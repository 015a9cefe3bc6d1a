//! The part of a rescue that comes before its first controller: looks at the backup target, fences the former cluster off, and restores
//! the state (docs/decisions/0053). All of it blocks.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use bytes::Bytes;
use pontoon_api::data::recovery_kit::RecoveryKit;
use pontoon_backup::ReadError;
use pontoon_backup::seal::{OpenError, SecretString, open_from};
use pontoon_core::State;
use pontoon_core::operations::rescue::{Circumstances, inventory};
use pontoon_kit::clock;
use pontoon_model::operations::rescue::Inventory;
use pontoon_model::{BackupTarget, Digest, SecretPlace, SiteName, Timestamp};
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Runtime};

use super::restore::restore_adapted;
use super::target::parse_name;
use super::writers::{MARK_EVERY, READ_FENCE_EVERY, Writer};
use super::{BackupError, Bundles, Found, Place, Target, TargetError};
use crate::data::volumes::losses::worst_losses;
use crate::sealing::{SealError, SealingKeys, WithToken};

/// A cluster that has written nothing for this long has missed two markers.
const SILENCE: Duration = MARK_EVERY.saturating_mul(5).checked_div(2).unwrap();
const POLL: Duration = Duration::from_secs(3);

#[derive(Clone, Serialize, Deserialize)]
pub struct Request {
    pub kit: RecoveryKit,
    /// As for [`Target::find`].
    pub writer: Option<String>,
    /// The name of a scheduled backup, instead of the latest state.
    pub backup: Option<String>,
    pub is_rehearsal: bool,
    /// Whether a former cluster that still runs is stopped from writing, instead of being a reason to refuse.
    pub fences_running: bool,
    /// Those of the new machines.
    pub sites: BTreeSet<SiteName>,
    /// From the [`Inventory`] of the same command, so that the target is watched only once.
    pub silent_since: Option<Timestamp>,
}

#[derive(Debug, thiserror::Error)]
pub enum RescueError {
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error(transparent)]
    Restore(#[from] BackupError),
    #[error(
        "the passphrase does not open {0}: it is wrong, belongs to another cluster, or is from before backups were \
         turned off. Use the newest kit of this cluster"
    )]
    Passphrase(String),
    #[error("{why}. {next_step}")]
    Damaged { why: String, next_step: String },
    #[error(
        "the cluster {0} still runs, and writes to the backup target. Shut it down first, or add --fence, which stops its backups for \
         good. To try a rescue beside it, add --rehearse"
    )]
    StillWrites(String),
    #[error(
        "the cluster {0} goes on writing in spite of the fence, as versions before this one do; shut it down first"
    )]
    IgnoresFence(String),
    #[error("cannot start the asynchronous runtime")]
    Runtime(#[source] io::Error),
}

/// Gives the base domain of the new cluster for that of the former one; `None` keeps it.
pub type NewDomain = Box<dyn Fn(&str) -> Option<String>>;

pub struct Rescuer {
    /// Reads a store's answers while this thread reads a backup.
    runtime: Runtime,
    request: Request,
    new_domain: NewDomain,
    target: Target,
    cluster: String,
    writer: Writer,
}

impl Rescuer {
    pub fn open(mut request: Request, new_domain: NewDomain) -> Result<Self, RescueError> {
        let runtime =
            Builder::new_multi_thread().worker_threads(1).enable_all().build().map_err(RescueError::Runtime)?;
        let target = Target::open(&request.kit.url, &request.kit.access)?;
        request.kit.access.host_key = runtime.block_on(target.host_key())?;
        let choosing = target.choose(request.kit.cluster.as_deref(), request.writer.as_deref());
        let (cluster, writer) = runtime.block_on(choosing)?;
        Ok(Self { runtime, request, new_domain, target, cluster, writer })
    }

    /// Reads the whole backup, and lists the files that it refers to. Changes nothing.
    pub fn survey(&self) -> Result<Inventory, RescueError> {
        let found = self.find()?;
        let mut has = BTreeSet::<Digest>::new();
        let mut note = |blob: pontoon_model::BlobRef, bytes: &mut dyn io::Read| {
            has.insert(blob.digest);
            io::copy(bytes, &mut io::sink()).map(drop).map_err(|error| ReadError::damaged(error.to_string()))
        };
        let contents =
            pontoon_backup::read(self.decrypted(&found)?, &mut note).map_err(|error| self.damaged(&found, &error))?;
        let state =
            State::from_records(&contents.records).map_err(|error| self.damaged(&found, &ReadError::State(error)))?;
        let state = state.into_next_epoch(None, Timestamp(clock::unix_millis()));
        // Nothing is sealed for a state that is only looked at.
        let circumstances = self.circumstances(&state, &|text| Ok(text.into()))?;
        let rescued = state.clone().into_rescue(&circumstances);
        let losses = self.runtime.block_on(worst_losses(&rescued, &self.target, &self.request.kit.url))?;
        let beside = self.bundles(&found)?;
        let has_bundle =
            |digest: &Digest| has.contains(digest) || beside.as_ref().is_some_and(|beside| beside.has(digest));
        let stored_at = parse_name(&found.name).map_or(contents.manifest.time, |(_, at)| at);
        Ok(inventory(&state, &circumstances, &losses, &has_bundle, stored_at))
    }

    /// Refused if the former cluster still runs, unless the request allows for that. May wait for [`SILENCE`].
    /// Returns [`Inventory::silent_since`].
    pub fn check_former_cluster(&self) -> Result<Option<Timestamp>, RescueError> {
        if self.request.is_rehearsal || self.request.fences_running {
            return Ok(None);
        }
        match self.watch_for_silence(Duration::ZERO, self.request.silent_since)? {
            Some(last_write) => Ok(Some(last_write)),
            None => Err(RescueError::StillWrites(self.cluster.clone())),
        }
    }

    /// Like [`super::restore()`]. Unless it is a rehearsal, the former cluster is fenced off first, and stays so only if this succeeds.
    pub fn restore(&self, place: &Place<'_>, finish: &dyn Fn(&Path) -> Result<(), String>) -> Result<(), RescueError> {
        if self.request.is_rehearsal {
            return self.restore_state(place, finish);
        }
        let silent_since = self.check_former_cluster()?;
        let fence = Target::fence(&self.cluster, &self.writer.folder);
        let was_fenced = self.runtime.block_on(self.target.is_fenced(&self.cluster, &self.writer.folder))?;
        let text = "`pontoon rescue` has replaced this cluster. While this file exists, it writes nothing here.\n";
        self.runtime.block_on(self.target.put(&fence, Bytes::from_static(text.as_bytes())))?;
        let restored = match self.watch_for_silence(READ_FENCE_EVERY + SILENCE, silent_since) {
            Ok(Some(_)) => self.restore_state(place, finish),
            Ok(None) => Err(RescueError::IgnoresFence(self.cluster.clone())),
            Err(error) => Err(error.into()),
        };
        if let Err(error) = &restored
            && !was_fenced
        {
            let removed = self.runtime.block_on(self.target.remove(&fence));
            removed.map_err(|why| why.within(&format!("{error}; and {fence} is left in the target")))?;
        }
        restored
    }

    fn restore_state(
        &self,
        place: &Place<'_>,
        finish: &dyn Fn(&Path) -> Result<(), String>,
    ) -> Result<(), RescueError> {
        let found = self.find()?;
        let adapt = |state: State, keys: &SealingKeys| {
            let circumstances =
                self.circumstances(&state, &|text| keys.seal(state.trust(), &SecretPlace::Backups, text))?;
            Ok(state.into_rescue(&circumstances))
        };
        restore_adapted(self.decrypted(&found)?, self.bundles(&found)?.as_ref(), place, &adapt, finish)?;
        Ok(())
    }

    /// The former cluster's last write, once no other has followed for [`SILENCE`]; `None` if it writes after `grace`.
    /// `known` is the result of an earlier watch. The times are by another clock, so they say nothing about age.
    fn watch_for_silence(&self, grace: Duration, known: Option<Timestamp>) -> Result<Option<Timestamp>, TargetError> {
        let last_write = || {
            let writers = self.runtime.block_on(self.target.writers_in(&self.writer.folder, &self.cluster))?;
            Ok::<_, TargetError>(writers.iter().map(|writer| writer.wrote_at).max().unwrap_or_default())
        };
        let (started, mut seen, mut seen_at) = (Instant::now(), last_write()?, Instant::now());
        while known != Some(seen) && seen_at.elapsed() < SILENCE {
            sleep(POLL);
            let newest = last_write()?;
            if newest != seen {
                if started.elapsed() > grace {
                    return Ok(None);
                }
                (seen, seen_at) = (newest, Instant::now());
            }
        }
        Ok(Some(seen))
    }

    fn find(&self) -> Result<Found, TargetError> {
        let place = self.target.place_of(&self.writer.folder);
        let Some(name) = self.request.backup.clone() else {
            let newest = self.runtime.block_on(place.newest(&self.cluster))?;
            return newest.ok_or_else(|| TargetError::Content(format!("there is no backup in {}", place.url())));
        };
        match self.runtime.block_on(place.list(Some(&self.cluster)))?.iter().any(|stored| stored.name == name) {
            true => Ok(Found { folder: place, name, is_latest: false }),
            false => Err(TargetError::Content(format!("there is no backup {name} in {}", place.url()))),
        }
    }

    fn passphrase(&self) -> SecretString {
        self.request.kit.passphrase.clone().into()
    }

    fn decrypted(&self, found: &Found) -> Result<impl io::Read + use<>, RescueError> {
        open_from(self.runtime.block_on(found.folder.read(&found.name))?, self.passphrase()).map_err(
            |error| match error {
                OpenError::Passphrase => RescueError::Passphrase(found.name.clone()),
                other => self.damaged(found, &other),
            },
        )
    }

    fn bundles(&self, found: &Found) -> Result<Option<Bundles>, TargetError> {
        found.is_latest.then(|| self.runtime.block_on(Bundles::list(&found.folder, self.passphrase()))).transpose()
    }

    fn damaged(&self, found: &Found, error: &(dyn std::error::Error + 'static)) -> RescueError {
        let scheduled = self.runtime.block_on(self.target.place_of(&self.writer.folder).list(Some(&self.cluster)));
        let is_older = |name: &String| found.is_latest || *name < found.name;
        let older = scheduled.unwrap_or_default().into_iter().map(|stored| stored.name).rfind(is_older);
        RescueError::Damaged {
            why: format!(
                "{} in {} cannot be used: {}",
                found.name,
                found.folder.url(),
                crate::causes::with_causes(error)
            ),
            next_step: match older {
                Some(name) => format!("To go back to the backup before it, add --backup {name}"),
                None => "The target has no older backup".to_owned(),
            },
        }
    }

    fn circumstances(
        &self,
        state: &State,
        seal: &dyn Fn(&str) -> Result<pontoon_model::Secret, SealError>,
    ) -> Result<Circumstances, BackupError> {
        let Request { kit: RecoveryKit { url, access, passphrase, .. }, is_rehearsal, sites, .. } =
            self.request.clone();
        let row = state.backups().ok_or(BackupError::NoTarget)?;
        let secret_key = access.secret_key.map(|secret| WithToken { secret, token: access.session_token }.to_text());
        let target = BackupTarget {
            url,
            endpoint: access.endpoint,
            region: access.region,
            access_key: access.access_key,
            secret_key: secret_key.as_deref().map(seal).transpose()?,
            passphrase: seal(&passphrase)?,
            host_key: access.host_key,
            ..row.target.clone()
        };
        Ok(Circumstances { is_rehearsal, target, sites, base_domain: (self.new_domain)(&state.settings().base_domain) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores a backup by a clock that is years behind ours.
    fn write_backup(target: &Path, second: u32) {
        std::fs::write(target.join(format!("home-20200101T0000{second:02}Z.backup")), "").unwrap();
    }

    fn rescuer(target: &Path) -> Rescuer {
        let request = serde_json::json!({
            "kit": { "url": target, "passphrase": "p" }, "is_rehearsal": false, "fences_running": false, "sites": [],
        });
        Rescuer::open(serde_json::from_value(request).unwrap(), Box::new(|_| None)).unwrap()
    }

    #[test]
    fn a_running_cluster_is_noticed_whatever_its_clock_says() {
        let target = tempfile::tempdir().unwrap();
        write_backup(target.path(), 0);
        let path = target.path().to_owned();
        let checking = std::thread::spawn(move || rescuer(&path).check_former_cluster());
        for second in (1..60).take_while(|_| !checking.is_finished()) {
            write_backup(target.path(), second);
            sleep(Duration::from_secs(1));
        }
        let checked = checking.join().unwrap();
        assert!(matches!(checked, Err(RescueError::StillWrites(_))), "{checked:?}");
    }

    #[test]
    fn a_target_that_has_not_changed_since_the_survey_is_not_watched_again() {
        let target = tempfile::tempdir().unwrap();
        write_backup(target.path(), 0);
        let (mut rescuer, started) = (rescuer(target.path()), Instant::now());
        rescuer.request.silent_since = Some(rescuer.writer.wrote_at);
        assert_eq!(rescuer.check_former_cluster().unwrap(), rescuer.request.silent_since);
        assert!(started.elapsed() < SILENCE);
    }
}
