//! Starts the commands that run once in a deployment.

use pontoon_model::{Deployment, DeploymentId, HostName, Phase, ProcessName, Release, ServoId, Size};

use crate::placement::{self, RunsOn, Want};
use crate::state::State;

impl State {
    pub(crate) fn run_release_command(
        &mut self,
        id: DeploymentId,
        version: u64,
        host: &HostName,
        size: Size,
    ) -> Option<()> {
        let row = self.deployment(id).filter(|row| row.version == version)?.clone();
        (row.phase == Phase::Releasing { servo: None }).then_some(())?;
        let process = ProcessName::release();
        let command = |release: &Release| Some(release.processes.get(&process)?.command.clone());
        let servo = self.run_hook(&row, &process, command, host, size)?;
        let restore_point = (!self.predates_trash()).then_some(self.header.time);
        let is_recorded = self.feature_level() >= crate::level::WRITABLE_DATABASES;
        let writable = is_recorded.then(|| self.writable_services(&row.app, row.release));
        self.put_deployment(Deployment {
            phase: Phase::Releasing { servo: Some(servo) },
            restore_point,
            writable,
            ..Deployment::clone(&row)
        });
        Some(())
    }

    pub(crate) fn run_postdeploy(&mut self, id: DeploymentId, version: u64, host: &HostName, size: Size) -> Option<()> {
        let row = self.deployment(id).filter(|row| row.version == version)?.clone();
        let mixed = row.phase.is_mixed();
        (row.phase == Phase::Starting || mixed).then_some(())?;
        let command = |release: &Release| release.settings.postdeploy.clone();
        let servo = self.run_hook(&row, &ProcessName::postdeploy(), command, host, size)?;
        self.put_deployment(Deployment { phase: Phase::Postdeploy { servo, mixed }, ..Deployment::clone(&row) });
        Some(())
    }

    fn run_hook(
        &mut self,
        row: &Deployment,
        process: &ProcessName,
        command: impl FnOnce(&Release) -> Option<String>,
        host: &HostName,
        size: Size,
    ) -> Option<ServoId> {
        let host = self.host(host)?.clone();
        let release = self.release(&row.app, row.release)?.clone();
        let command = command(&release)?;
        let runs_on = RunsOn::Release(&release);
        let want = Want { app: &row.app, process, deployment: row.id, size, site: None, runs_on };
        placement::lending::fits_or_lends(self, &host, &want).then_some(())?;
        Some(self.add_servo(&want, &host, row.release, Some(command.into())))
    }
}
