//! Gives each running servo an observer.

use std::sync::Arc;

use pontoon_model::{AppId, ServoStatus};
use tokio::sync::watch;

use super::Reconciler;
use super::track::Phase;
use crate::observability::observer::Observer;

/// Its observer ends when this is dropped.
pub(super) struct Observing {
    status: watch::Sender<ServoStatus>,
    attempt: u64,
    keeps_files_for: Option<AppId>,
    disposable: Vec<String>,
}

impl Reconciler {
    pub(super) fn observe(&mut self) {
        for track in self.tracks.values_mut().filter(|track| track.phase != Phase::Running) {
            track.observing = None;
        }
        let assigned = self.journal.memory().assignment.iter().flat_map(|assignment| &assignment.servos);
        for spec in assigned.filter(|spec| !spec.one_off) {
            let Some(track) = self.tracks.get_mut(&spec.id).filter(|one| one.phase == Phase::Running) else { continue };
            let (attempt, keeps_files_for, now) = (track.attempt, spec.keeps_files_for, &track.report.status);
            if now.is_up() {
                // Before the controllers learn it, and send requests.
                self.tasks.runtime.note_up(spec.id);
            }
            if let Some(observing) = &track.observing
                && observing.disposable == spec.disposable
                && (observing.attempt, observing.keeps_files_for) == (attempt, keeps_files_for)
            {
                observing.status.send_if_modified(|status| std::mem::replace(status, now.clone()) != *now);
                continue;
            }
            let (sender, status) = watch::channel(now.clone());
            let (runtime, all) = (Arc::clone(&self.tasks.runtime), self.outputs.observed.clone());
            self.outputs.observers.start(Observer { runtime, spec: spec.clone(), address: track.address, status, all });
            track.observing =
                Some(Observing { status: sender, attempt, keeps_files_for, disposable: spec.disposable.clone() });
        }
    }
}
