//! A new image may migrate the data in its volumes, which no rollback undoes. So its deployment waits for a snapshot.

use pontoon_model::{App, AppName, Deployment, Phase, ReleaseReason, VolumeAction};

use crate::data::commands::StartVolumeTask;
use crate::level::SAFE_DEFAULTS;
use crate::state::State;

const SNAPSHOT: VolumeAction = VolumeAction::Snapshot;

pub(super) fn next_task(state: &State) -> Option<StartVolumeTask> {
    let can_start = |app: &AppName| {
        let is_idle = state.is_idle(state.data_owner(app));
        is_idle && state.app(app).is_some_and(|app| state.awaited_snapshot(app) == Some(Ok(())))
    };
    let app = state.unsettled.apps.iter().find(|app| can_start(app))?;
    Some(StartVolumeTask::new(state.data_owner(app).clone(), SNAPSHOT))
}

impl State {
    /// `None` if the app's deployment needs no snapshot, or has it. The error is why that has failed.
    pub(crate) fn awaited_snapshot(&self, app: &App) -> Option<Result<(), &str>> {
        let (deployment, owner) = (self.deployment(app.deployment?)?, self.data_owner(&app.name));
        if !lacks_snapshot(self, deployment, owner)? {
            return None;
        }
        let failed = self.copies_of(owner).and_then(|copies| copies.failures(&SNAPSHOT).next());
        let error = failed.filter(|task| task.at >= deployment.started_at).and_then(|task| task.error.as_ref());
        Some(error.map_or(Ok(()), |error| Err(error.as_str())))
    }
}

fn lacks_snapshot(state: &State, deployment: &Deployment, owner: &AppName) -> Option<bool> {
    let (new, live) = (state.release(&deployment.app, deployment.release)?, state.live_release(&deployment.app)?);
    let is_new_image = matches!(new.reason, ReleaseReason::Deploy { .. })
        && new.settings.image_tag.is_some()
        && new.settings.image_tag != live.settings.image_tag;
    let has_begun = !matches!(deployment.phase, Phase::Starting | Phase::Releasing { servo: None });
    if state.feature_level() < SAFE_DEFAULTS || !is_new_image || has_begun {
        return Some(false);
    }
    // Of a compose file, only the services with volumes have the schedule.
    let of_file = || state.project_of(&deployment.app)?.deploy.as_ref()?.copies.snapshots;
    let schedule = new.settings.snapshots.or_else(of_file);
    if schedule.is_some_and(|schedule| schedule.every_secs == 0) {
        return Some(false);
    }
    let last = state.copies_of(owner).and_then(|copies| copies.snapshots.last());
    Some(last.is_none_or(|last| last.at < new.created_at) && state.checked_action(owner, &SNAPSHOT).is_ok())
}
