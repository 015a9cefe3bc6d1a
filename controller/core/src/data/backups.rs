//! The cluster's own backups. The leader makes them.

use std::collections::BTreeMap;

use pontoon_model::{AppName, BackupProgress, BackupsRow, Loss, Place};

use super::commands::{
    NoteBackup, NoteFence, NoteKeptBackups, NoteLatestBackup, NoteLosses, NoteStoredState, NoteTargetCheck, SetBackups,
};
use crate::level;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn set_backups(&mut self, command: &SetBackups) -> Outcome {
        let Some(target) = &command.target else {
            if self.backups.take().is_some() && self.feature_level() >= level::STORED_STATE {
                self.drop_scheduled_snapshots();
                self.lock_encrypted_copies();
                self.change_trash(Self::lock_encrypted_copies);
            }
            return Ok(Reply::Done);
        };
        target.secrets().try_for_each(|secret| self.check_secret(secret))?;
        // Backups elsewhere say nothing about this target.
        let known = self.backups.as_ref().filter(|row| row.target.url == target.url);
        let last = known.and_then(|row| row.progress.last.clone());
        let progress = BackupProgress { since: self.header.time, asked: None, last, trouble: None };
        let is_hourly = known.map_or(!self.predates_rescue(), |row| row.is_hourly);
        let kit_saved_at = known.filter(|row| row.target.has_kit_of(target)).and_then(|row| row.kit_saved_at);
        let is_fenced = known.is_some_and(|row| row.is_fenced);
        let kept = known.map(|row| row.kept.clone()).unwrap_or_default();
        if known.is_none() && self.feature_level() >= level::STORED_STATE {
            self.drop_scheduled_snapshots();
        }
        let row = BackupsRow { is_hourly, kit_saved_at, is_fenced, kept, ..BackupsRow::new(target.clone(), progress) };
        self.backups = Some(row.into());
        Ok(Reply::Done)
    }

    /// They are on their way to the former place, and would fail or hold up the copies to the new one.
    fn drop_scheduled_snapshots(&mut self) {
        for app in Vec::from_iter(self.copies().map(|row| row.app.clone())) {
            // Refused for a task that somebody has asked for, which goes on.
            let _ = self.make_idle(&app);
        }
    }

    /// The next target gets a new passphrase, also at the same URL. Repositories have passwords of their own.
    fn lock_encrypted_copies(&mut self) {
        for app in Vec::from_iter(self.copies().map(|row| row.app.clone())) {
            self.change_copies(&app, |copies| {
                let dumps = copies.snapshots.iter_mut().filter(|snapshot| snapshot.added.is_none());
                dumps.for_each(|snapshot| snapshot.location.place.lock());
                let series = copies.archive.histories.iter_mut().flat_map(|history| &mut history.series);
                series.for_each(|series| series.place.lock());
            });
        }
    }

    pub(crate) fn ask_backup(&mut self) -> Outcome {
        self.check_target_is_open()?;
        let mut row = self.backups.as_deref().cloned().ok_or_else(no_target)?;
        row.progress.asked = Some(self.header.time);
        self.backups = Some(row.into());
        Ok(Reply::Done)
    }

    pub(crate) fn note_backup(&mut self, command: &NoteBackup) -> Outcome {
        let NoteBackup { stored, trouble } = command.clone();
        let mut row = self.backups.as_deref().cloned().ok_or_else(no_target)?;
        row.progress.last = stored.or(row.progress.last);
        row.progress.trouble = trouble;
        self.backups = Some(row.into());
        Ok(Reply::Done)
    }

    pub(crate) fn take_over_backups(&mut self) -> Outcome {
        self.check_target_is_open()?;
        self.backups().ok_or_else(no_target)?;
        self.header.backup_writer.took_over_at = Some(self.header.time);
        Ok(Reply::Done)
    }

    pub(crate) fn confirm_recovery_kit(&mut self) -> Outcome {
        let row = self.backups.as_deref().cloned().ok_or_else(no_target)?;
        self.backups = Some(BackupsRow { kit_saved_at: Some(self.header.time), ..row }.into());
        Ok(Reply::Done)
    }

    pub(crate) fn note_fence(&mut self, NoteFence { url, is_fenced }: &NoteFence) -> Outcome {
        let row = self.backups.as_deref().filter(|row| row.target.url == *url).cloned().ok_or_else(no_target)?;
        self.backups = Some(BackupsRow { is_fenced: *is_fenced, ..row }.into());
        Ok(Reply::Done)
    }

    /// Refused if the cluster may only read from its backup target.
    pub fn check_target_is_open(&self) -> Result<(), Rejected> {
        if self.is_rehearsal() {
            return Err(Rejected::conflict("this cluster is a rehearsal, which writes nothing to a backup target"));
        }
        if let Some(row) = self.backups() {
            self.check_not_older_than(&Place::Storage(row.target.url.clone()))?;
        }
        match self.backups().is_some_and(|row| row.is_fenced) {
            true => Err(Rejected::conflict(
                "a rescue has replaced this cluster, so it no longer writes to the backup target; see `pontoon status`",
            )),
            false => Ok(()),
        }
    }

    pub fn is_target_open(&self) -> bool {
        self.check_target_is_open().is_ok()
    }

    pub(crate) fn ask_target_check(&mut self) -> Outcome {
        let mut row = self.backups.as_deref().cloned().ok_or_else(no_target)?;
        row.check.asked = Some(self.header.time);
        self.backups = Some(row.into());
        Ok(Reply::Done)
    }

    /// No check has looked for copies while they were in the trash. Until the next one, nothing counts as stored.
    pub(crate) fn check_target_again_for(&mut self, returned: &pontoon_model::Copies) {
        let Some(mut row) = self.backups.as_deref().cloned() else { return };
        let target = Place::Storage(row.target.url.clone());
        let mut places = returned.snapshots.iter().flat_map(|snapshot| returned.places_of(snapshot));
        if self.feature_level() >= level::STORED_STATE && places.any(|place| *place == target) {
            (row.check.files_at, row.check.asked) = (None, Some(self.header.time));
            self.backups = Some(row.into());
        }
    }

    pub(crate) fn note_target_check(&mut self, command: &NoteTargetCheck) -> Outcome {
        let NoteTargetCheck { url, files_at, findings, losses } = command;
        let mut row = self.backups.as_deref().cloned().ok_or_else(no_target)?;
        if row.target.url != *url {
            return Err(Rejected::conflict("the backup target has changed during its check"));
        }
        if row.progress.last.as_ref().is_some_and(|last| findings.lacks(&last.name)) {
            row.progress.asked = Some(self.header.time);
        }
        row.check.files_at = files_at.or(row.check.files_at);
        row.check.findings = findings.clone();
        self.backups = Some(row.into());
        self.note_losses(losses);
        Ok(Reply::Done)
    }

    pub(crate) fn note_host_losses(&mut self, NoteLosses { losses }: &NoteLosses) -> Outcome {
        self.note_losses(losses);
        Ok(Reply::Done)
    }

    pub(crate) fn note_losses(&mut self, losses: &BTreeMap<AppName, BTreeMap<u32, Option<Loss>>>) {
        for (app, losses) in losses {
            self.change_copies(app, |copies| {
                for snapshot in &mut copies.snapshots {
                    snapshot.loss = losses.get(&snapshot.number).copied().unwrap_or(snapshot.loss);
                }
            });
        }
    }

    pub(crate) fn note_latest_backup(&mut self, command: &NoteLatestBackup) -> Outcome {
        let row = self.backups.as_deref().cloned().ok_or_else(no_target)?;
        self.backups = Some(BackupsRow { latest_error: command.error.clone(), ..row }.into());
        Ok(Reply::Done)
    }

    pub(crate) fn note_stored_state(&mut self, NoteStoredState { since, stored }: &NoteStoredState) -> Outcome {
        let row = self.backups.as_deref().filter(|row| row.progress.since == *since).cloned().ok_or_else(changed)?;
        self.backups = Some(BackupsRow { stored: stored.clone(), ..row }.into());
        Ok(Reply::Done)
    }

    pub(crate) fn note_kept_backups(&mut self, NoteKeptBackups { url, added, removed }: &NoteKeptBackups) -> Outcome {
        let row = self.backups.as_deref().filter(|row| row.target.url == *url).cloned().ok_or_else(changed)?;
        self.backups = Some(BackupsRow { kept: &(&row.kept | added) - removed, ..row }.into());
        Ok(Reply::Done)
    }
}

fn changed() -> Rejected {
    Rejected::conflict("the backup target has changed meanwhile")
}

fn no_target() -> Rejected {
    Rejected::not_found("scheduled backups are off; turn them on with `pontoon backup set`")
}
