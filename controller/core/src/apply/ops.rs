//! Applies the planner's ops. Each is checked again, because the state may have changed since it was planned.

use pontoon_model::{
    App, AppName, Architecture, BaseImages, Build, BuildId, BuildOutcome, BuildState, Deployment, DeploymentId,
    Desired, Exit, Host, HostName, Live, OtherArchitecture, Phase, ProcessName, ReleaseNumber, ReleaseReason,
    ReleaseSettings, ServoId, ServoReport, ServoStatus, SideRelease,
};

use crate::apps::plan::rollout;
use crate::builds::storage;
use crate::placement::{self, RunsOn, Want};
use crate::planner::op::Op;
use crate::state::State;

impl State {
    /// Applies one op. Returns false if it no longer fits the state.
    pub(crate) fn apply_op(&mut self, op: &Op) -> bool {
        match op {
            Op::SetHostState { host, version, state } => {
                let Some(old) = self.hosts.get(host).filter(|host| host.version == *version).cloned() else {
                    return false;
                };
                self.put_host(Host { state: *state, ..Host::clone(&old) });
                true
            }
            Op::PlaceServo { .. } => self.place_servo(op).is_some(),
            Op::DrainServo { servo, version } => self.drain_servo(*servo, *version).is_some(),
            Op::StopServo { servo, version } => {
                self.change_servo(*servo, *version, |servo| servo.desired = Desired::Stop)
            }
            Op::ForgetServo { servo, version } => {
                let fits =
                    self.servos.get(servo).is_some_and(|row| row.version == *version && row.desired == Desired::Stop);
                if fits {
                    self.remove_servo(*servo);
                }
                fits
            }
            Op::Rebuild { app, release, architecture } => self.build_again(app, *release, architecture).is_some(),
            Op::GiveUpServo { servo, version, reason } => self.give_up_servo(*servo, *version, reason),
            Op::PlaceBuild { build, version, host } => self.place_build(*build, *version, host),
            Op::QueueBuild { build, version } => self.change_build(*build, *version, |build| {
                build.host = None;
                build.state = BuildState::Queued;
            }),
            Op::FailBuild { build, version, reason } => {
                let at = self.header.time;
                let outcome = BuildOutcome::Failed { reason: reason.clone(), last_lines: Vec::new() };
                let fits = self.change_build(*build, *version, |build| build.state = BuildState::Ended { at, outcome });
                if fits && let Some(app) = self.builds.get(build).map(|row| row.app.clone()) {
                    self.build_failed(&app, *build);
                }
                fits
            }
            Op::MixDeployment { deployment, version } => {
                self.change_deployment(*deployment, *version, |state, mut row| {
                    row.phase = Phase::Mixed;
                    // Its servos now share the requests with the old ones, so it has no share of its own any more.
                    state.end_side_releases(&row.app, "it goes live", |beside| beside.deployment() == Some(row.id));
                    state.put_deployment(row);
                })
            }
            Op::SkipComparison { deployment, version } => {
                self.change_deployment(*deployment, *version, |state, row| {
                    state.put_deployment(Deployment { is_unchecked: true, ..row });
                })
            }
            Op::SwitchDeployment { deployment, version } => {
                let ready = self.deployments.get(deployment).is_some_and(|row| rollout::is_ready(self, row));
                ready && self.change_deployment(*deployment, *version, Self::switch)
            }
            Op::FinishDeployment { deployment, version } => {
                self.change_deployment(*deployment, *version, |state, row| {
                    let phase = match row.phase {
                        Phase::Watched { at_version, at, before, .. } => {
                            Phase::Watched { at_version, at, before, acknowledged: true }
                        }
                        _ => Phase::Done { at: state.header.time },
                    };
                    state.end_deployment(row, phase);
                })
            }
            Op::ReplaceServo { deployment, version, old } => self.replace_servo(*deployment, *version, *old).is_some(),
            Op::RunReleaseCommand { deployment, version, host, size } => {
                self.run_release_command(*deployment, *version, host, *size).is_some()
            }
            Op::RunPostdeploy { deployment, version, host, size } => {
                self.run_postdeploy(*deployment, *version, host, *size).is_some()
            }
            Op::StartDeployment { deployment, version } => {
                self.change_deployment(*deployment, *version, |state, row| {
                    // The live servos may have written files during the release command.
                    state.change_files(&row.app, |files| files.check = None);
                    let started_at = state.header.time;
                    state.put_deployment(Deployment { phase: Phase::Starting, started_at, ..row });
                })
            }
            Op::EndWatch { deployment, version } => {
                let Some((row, _)) = self.watched(*deployment, *version) else { return false };
                let at = match row.phase {
                    Phase::Watched { at, .. } if !self.predates_stable_end_time() => at,
                    _ => self.header.time,
                };
                self.put_deployment(Deployment { phase: Phase::Done { at }, ..row });
                true
            }
            Op::BringBack { deployment, version, reason, last_lines } => {
                let Some((row, before)) = self.watched(*deployment, *version) else { return false };
                let outcome =
                    if row.is_for_base_images() { String::new() } else { format!("; {before} is live again") };
                self.tell_of_deployment(&row, Some(&format!("{reason}{outcome}")));
                let settings_of_live = self.app_settings(&row.app);
                let has_undo = !self.predates_undo();
                let reason = if has_undo { self.undo_settings(&row, reason) } else { reason.clone() };
                let (name, at) = (row.app.clone(), self.header.time);
                let phase = Phase::Failed { at, reason, last_lines: last_lines.clone() };
                let base_images = row.base_images;
                self.end_deployment(row, phase);
                match base_images {
                    BaseImages::Renewed { instead_of } => {
                        self.restart_on(&name, before, BaseImages::Previous { of: instead_of });
                    }
                    BaseImages::Current | BaseImages::Previous { .. } => self.bring_back(&name, before),
                }
                self.undo_with_rollback(&name, settings_of_live);
                true
            }
            Op::FailDeployment { deployment, version, reason, last_lines } => {
                self.change_deployment(*deployment, *version, |state, row| {
                    let reason = state.undo_settings(&row, reason);
                    let last_lines = last_lines.clone();
                    state.tell_of_deployment(&row, Some(&reason));
                    let phase = Phase::Failed { at: state.header.time, reason, last_lines };
                    state.end_deployment(row, phase);
                })
            }
            Op::ForgetRelease { app, number } => {
                let kept = match self.predates_facts() {
                    false => storage::is_needed(self, app, *number),
                    true => rollout::needs_release(self, app, *number),
                };
                if !kept {
                    self.forget_release(app, *number);
                }
                !kept
            }
            Op::ForgetBuild { build } => {
                let ended = self.builds.get(build).is_some_and(|row| matches!(row.state, BuildState::Ended { .. }));
                if ended {
                    self.remove_build(*build);
                }
                ended
            }
            Op::ForgetDeployment { deployment } => {
                let is_live = |name| {
                    self.apps.get(name).is_some_and(|app| app.live.is_some_and(|live| live.deployment == *deployment))
                };
                let row = self.deployments.get(deployment);
                let over = row.is_some_and(|row| {
                    row.phase.is_over() && !is_live(&row.app) && self.beside(&row.app, *deployment).is_none()
                });
                if over {
                    self.remove_deployment(*deployment);
                }
                over
            }
            Op::Replicate { app, version, change } => self.change_replication(app, *version, change).is_some(),
            Op::ChangeProject { project, change } => self.advance_project(project, change).is_some(),
            Op::ForgetBalancer { name, version } => {
                let fits = self.balancers.get(name).is_some_and(|row| row.version == *version);
                if fits {
                    self.remove_balancer(name);
                }
                fits
            }
        }
    }

    fn place_servo(&mut self, op: &Op) -> Option<()> {
        let Op::PlaceServo { app, process, deployment, host, size } = op else { return None };
        let row = self.apps.get(app)?;
        let release = rollout::release_of(self, row, *deployment)?;
        let host = self.hosts.get(host)?.clone();
        // Use the names in the stored rows, which share memory, not the copies in the op.
        let (app, of_release) = (row.name.clone(), self.release(app, release)?.clone());
        let (process, _) = of_release.processes.get_key_value(process)?;
        let runs_on = RunsOn::Release(&of_release);
        let want = Want { app: &app, process, deployment: *deployment, size: *size, site: None, runs_on };
        placement::refusal(self, &host, &want).is_none().then_some(())?;
        // A plan that is applied twice must not start a second server on the same files.
        let is_database = of_release.settings.service.is_some() && !of_release.settings.volumes.is_empty();
        let has_server = || {
            let mut running = self.servos_of(&app).filter(|servo| servo.desired.is_run() && servo.one_off.is_none());
            running.any(|servo| (servo.deployment, &servo.process, &servo.host) == (*deployment, process, &host.name))
        };
        if !self.predates_rules() && is_database && has_server() {
            return None;
        }
        self.add_servo(&want, &host, release, None);
        Some(())
    }

    fn give_up_servo(&mut self, id: ServoId, version: u64, reason: &str) -> bool {
        let Some(old) = self.servos.get(&id).filter(|row| row.version == version).cloned() else { return false };
        let exit = Exit { code: Exit::NOT_STARTED, reason: reason.to_owned(), last_lines: Vec::new() };
        let (status, restarts, limits_enforced) = (ServoStatus::exited(exit), old.restarts, old.limits_enforced);
        self.report_servo(
            &old,
            &ServoReport {
                servo: id,
                status,
                address: None,
                restarts,
                limits_enforced,
                waits_for: None,
                other_ports: 0,
            },
        );
        true
    }

    /// A deployment that is being watched, and the release that was live before it.
    fn watched(&self, id: DeploymentId, version: u64) -> Option<(Deployment, ReleaseNumber)> {
        let row = self.deployments.get(&id).filter(|row| row.version == version)?;
        Some((Deployment::clone(row), row.phase.before()?))
    }

    fn forget_release(&mut self, name: &AppName, number: ReleaseNumber) {
        self.remove_release(name, number);
        if let Some(app) = self.apps.get(name).filter(|app| app.been_live.contains(&number)).cloned() {
            let mut app = App::clone(&app);
            app.been_live.remove(&number);
            self.put_app(app);
        }
    }

    fn place_build(&mut self, id: BuildId, version: u64, host: &HostName) -> bool {
        let since = self.header.time;
        let fits = self.builds.get(&id).zip(self.hosts.get(host)).is_some_and(|(build, host)| {
            let process = ProcessName::web();
            let want = Want::of_build(build, &process, self.reserved_for(build));
            build.state == BuildState::Queued && placement::refusal(self, host, &want).is_none()
        });
        fits && self.change_build(id, version, |build| {
            build.host = Some(host.clone());
            build.state = BuildState::Running { since };
        })
    }

    /// Queues a build of a release's source for another architecture.
    fn build_again(&mut self, app: &AppName, number: ReleaseNumber, architecture: &Architecture) -> Option<()> {
        let bundle =
            self.release(app, number).filter(|row| row.bundle_for(Some(architecture)).is_none())?.bundle.digest;
        let wanted = OtherArchitecture { bundle, architecture: architecture.clone() };
        self.rebuild(app, &wanted).is_none().then_some(())?;
        // An uploaded image cannot be built for another architecture.
        let first = self.build_of(app, bundle).filter(|build| build.settings.architecture.is_none())?.clone();
        let settings = ReleaseSettings { rebuilds: Some(wanted), build_log: None, ..first.settings.clone() };
        let (id, created_at) = (BuildId(self.next_id()), self.header.time);
        self.put_build(Build {
            id,
            created_at,
            host: None,
            state: BuildState::Queued,
            settings,
            ..Build::clone(&first)
        });
        Some(())
    }

    fn change_build(&mut self, id: BuildId, version: u64, change: impl FnOnce(&mut Build)) -> bool {
        let Some(old) = self.builds.get(&id).filter(|row| row.version == version) else { return false };
        let mut build = Build::clone(old);
        change(&mut build);
        self.put_build(build);
        true
    }

    fn change_deployment(
        &mut self,
        id: DeploymentId,
        version: u64,
        change: impl FnOnce(&mut Self, Deployment),
    ) -> bool {
        let Some(old) = self.deployments.get(&id).filter(|row| row.version == version && !row.phase.is_over()) else {
            return false;
        };
        let row = Deployment::clone(old);
        change(self, row);
        true
    }

    fn switch(&mut self, row: Deployment) {
        let Some(app) = self.apps.get(&row.app).cloned() else { return };
        let mut app = App::clone(&app);
        let (at_version, at) = (self.header.index, self.header.time);
        let mut phase = Phase::Switched { at_version, at };
        if app.deployment == Some(row.id) {
            let other = app.live.is_none_or(|live| live.release != row.release);
            if let Some(before) = app.live.map(|live| live.release).filter(|_| self.is_watched(&row, other)) {
                phase = Phase::Watched { at_version, at, before, acknowledged: false };
            }
            if let Some(replaced) = app.live.replace(Live { release: row.release, deployment: row.id }) {
                self.undo.remove(&replaced.deployment);
            }
            app.been_live.insert(row.release);
            let name = app.name.clone();
            self.put_app(app);
            if other {
                self.apply_release_autoscale(&row);
                self.tell_of_deployment(&row, None);
                self.build_for_variables(&name);
            }
            // A canary had its share of the requests relative to the old live release, so it ends too.
            let ends = |beside: &SideRelease| beside.deployment() == Some(row.id) || (other && beside.share > 0);
            self.end_side_releases(&name, "another release went live", ends);
        } else {
            self.open_side_release(&row.app, row.id);
        }
        self.put_deployment(Deployment { phase, ..row });
    }

    /// Whether the previous release goes live again if the servos of this deployment end soon. Not after a rollback: the user
    /// left the previous release on purpose.
    fn is_watched(&self, row: &Deployment, is_other_release: bool) -> bool {
        let Some(release) = self.release(&row.app, row.release) else { return false };
        let is_new = is_other_release && !matches!(release.reason, ReleaseReason::Rollback { .. });
        !self.predates_careful_deploys()
            && (is_new || matches!(row.base_images, BaseImages::Renewed { .. }))
            && !release.settings.watch().is_zero()
    }
}
