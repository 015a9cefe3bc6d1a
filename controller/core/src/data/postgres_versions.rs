//! The version of PostgreSQL belongs to the files, not to the release (docs/decisions/0069). So a restore, a rollback
//! and a rescue cannot pair files with programs that do not read them.

use std::collections::BTreeMap;

use pontoon_model::{
    AppName, Downgrade, PostgresVersion, Release, ServiceSettings, Servo, ServoSpec, VolumeAction, VolumeMount,
    VolumesRow,
};

use super::commands::NoteCollations;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// Where `upgrade.sh` finds the running server.
const OLD_VOLUME: &str = "/old";

impl State {
    /// That of the service's files. `None` for other kinds.
    pub fn postgres_version(&self, app: &AppName) -> Option<PostgresVersion> {
        let of_release = self.live_release(app).and_then(|release| version_of(release))?;
        Some(self.recorded_version(app).unwrap_or(of_release))
    }

    /// Whether an upgrade or a restore has changed the version since the service was last updated.
    pub fn has_other_version_than_release(&self, app: &AppName) -> bool {
        self.live_release(app).is_some_and(|release| version_of(release) != self.postgres_version(app))
    }

    pub(crate) fn note_collations(&mut self, NoteCollations { app, have_changed }: &NoteCollations) -> Outcome {
        self.app_or_reject(app)?;
        self.change_copies(app, |copies| copies.has_changed_collations = *have_changed);
        Ok(Reply::Done)
    }

    fn recorded_version(&self, app: &AppName) -> Option<PostgresVersion> {
        self.volumes_of(app)?.volumes.values().find_map(|volume| volume.postgres)
    }

    /// What its backups and replaced files record. Without the current scripts, it is the default.
    pub(crate) fn version_to_record(&self, app: &AppName) -> Option<PostgresVersion> {
        self.postgres_version(app).filter(|_| self.service(app).is_some_and(ServiceSettings::is_current))
    }

    /// That of a snapshot, or of replaced volumes.
    pub fn version_of_backup(&self, source: &AppName, number: u32) -> PostgresVersion {
        let of_snapshot = || self.copies_of(source)?.snapshot(number)?.postgres;
        let recorded = self.replaced_volumes(source, number).map_or_else(of_snapshot, |replaced| replaced.postgres);
        recorded.unwrap_or(PostgresVersion::DEFAULT)
    }

    /// The version that a restore of each snapshot, or of replaced volumes, would run. By their numbers.
    pub fn versions_of_backups(&self, app: &AppName) -> BTreeMap<u32, PostgresVersion> {
        let Some(copies) = self.copies_of(app) else { return BTreeMap::new() };
        let saved = copies.leftovers.iter().filter_map(|one| one.saved_as.as_ref());
        let all = copies.snapshots.iter().map(|one| (one.number, one.postgres));
        let all = all.chain(saved.map(|one| (one.number, one.postgres)));
        let unrecorded = self.postgres_version(app).map(|_| PostgresVersion::DEFAULT);
        all.filter_map(|(number, version)| Some((number, version.or(unrecorded)?))).collect()
    }

    /// What restores have done, by their tasks, for as long as the files that they replaced are kept.
    pub fn past_downgrades(&self, app: &AppName) -> BTreeMap<u64, Downgrade> {
        let leftovers = self.copies_of(app).into_iter().flat_map(|copies| &copies.leftovers);
        let mut saved = Vec::from_iter(leftovers.filter_map(|one| one.saved_as.as_ref()));
        saved.sort_by_key(|one| one.number);
        let successors = saved.iter().skip(1).map(|one| one.postgres).chain([self.postgres_version(app)]);
        let pairs = saved.iter().zip(successors);
        pairs.filter_map(|(one, next)| Some((one.task, Downgrade::between(app, one.postgres?, next?)?))).collect()
    }

    /// The version of the files that a task writes.
    pub(crate) fn version_after(&self, app: &AppName, action: &VolumeAction) -> Option<PostgresVersion> {
        let present = self.version_to_record(app)?;
        Some(match action {
            VolumeAction::Restore { snapshot, from, .. } => {
                self.version_of_backup(from.as_ref().unwrap_or(app), *snapshot)
            }
            VolumeAction::Upgrade { version, .. } => *version,
            _ => present,
        })
    }

    pub(crate) fn check_version_of_backup(&self, app: &AppName, source: &AppName, number: u32) -> Result<(), Rejected> {
        let needed = self.version_of_backup(source, number);
        let is_fixed = self.version_to_record(app).is_none();
        let has_other = self.postgres_version(app).is_some_and(|own| own != needed);
        if needed != PostgresVersion::DEFAULT && is_fixed && has_other {
            return Err(Rejected::conflict(format!(
                "this backup needs PostgreSQL {needed}, which {app} cannot run yet; run `pontoon db update {app}` first"
            )));
        }
        Ok(())
    }
}

pub(crate) fn version_of(release: &Release) -> Option<PostgresVersion> {
    release.settings.service.as_ref().filter(|service| service.kind == ServiceSettings::POSTGRES)?;
    PostgresVersion::of_runtime(release.settings.runtime.as_ref()?)
}

/// Gives a servo the programs for its files, if its release has others. The loader of an upgrade needs both.
pub(crate) fn fit_to_files(state: &State, release: &Release, servo: &Servo, spec: &mut ServoSpec) {
    let Some(own) = version_of(release) else { return };
    let task = state.volume_task(&servo.app).filter(|task| task.loader == Some(servo.id));
    let present = state.recorded_version(&servo.app).unwrap_or(own);
    let wanted = task.and_then(|task| state.version_after(&servo.app, &task.action)).unwrap_or(present);
    let mut runtime = spec.runtime.as_ref().map(|runtime| wanted.added_to(runtime));
    if let Some(VolumeAction::Upgrade { generation, .. }) = task.map(|task| &task.action) {
        runtime = runtime.map(|runtime| present.added_to(&runtime));
        let folders = release.settings.volumes.keys().map(|name| VolumesRow::folder_of(&servo.app, name, *generation));
        spec.volumes.extend(folders.map(|folder| (OLD_VOLUME.to_owned(), VolumeMount { folder, must_exist: true })));
    }
    if runtime != spec.runtime {
        spec.runtime = runtime;
        spec.env.insert(PostgresVersion::VARIABLE.to_owned(), wanted.to_string());
    }
}
