//! Servos that take the place of others on the same host.

use std::sync::Arc;

use pontoon_model::{App, Deployment, DeploymentId, Host, Phase, Release, Servo, ServoId, Size};

use crate::placement::{self, RunsOn, Want};
use crate::state::State;

impl State {
    /// The host of `old`, if a servo of `release` fits there once `old` has ended.
    pub(crate) fn host_for_successor(
        &self,
        app: &App,
        release: &Release,
        deployment: DeploymentId,
        old: &Servo,
    ) -> Option<Arc<Host>> {
        let host = self.host(&old.host)?;
        let size = self.scale_of(app, deployment, &old.process).size;
        let want = successor(release, deployment, old, size);
        placement::refusal_without(self, host, &want, old.size.memory).is_none().then(|| host.clone())
    }

    /// Adds the servo that takes the place of `old`, and records that in the deployment.
    pub(crate) fn replace_servo(&mut self, id: DeploymentId, version: u64, old: ServoId) -> Option<()> {
        let row = self.deployment(id).filter(|row| row.version == version)?.clone();
        let app = self.app(&row.app).filter(|app| app.deployment == Some(id))?.clone();
        let (release, old) = (self.release(&row.app, row.release)?.clone(), self.servo(old)?.clone());
        let is_live = app.live.is_some_and(|live| live.deployment == old.deployment && live.deployment != id);
        let may_begin = row.phase == Phase::Starting || row.phase.is_mixed();
        let has_process = release.processes.contains_key(&old.process);
        (is_live && may_begin && has_process && old.one_off.is_none() && old.desired.is_run()).then_some(())?;
        let host = self.host_for_successor(&app, &release, id, &old)?;
        let size = self.scale_of(&app, id, &old.process).size;
        let new = self.add_servo(&successor(&release, id, &old, size), &host, row.release, None);
        // Its servos now share the requests with the old ones, so it has no share of its own any more.
        self.end_side_releases(&row.app, "it goes live", |beside| beside.deployment() == Some(id));
        self.put_deployment(Deployment { phase: Phase::InPlace { old: old.id, new }, ..Deployment::clone(&row) });
        Some(())
    }
}

fn successor<'a>(release: &'a Release, deployment: DeploymentId, old: &'a Servo, size: Size) -> Want<'a> {
    Want { app: &old.app, process: &old.process, deployment, size, site: None, runs_on: RunsOn::Release(release) }
}
