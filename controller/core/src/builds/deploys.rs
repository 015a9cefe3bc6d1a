//! Builds, releases and deployments.

use std::collections::BTreeMap;

use pontoon_model::{
    App, AppName, BlobRef, Build, BuildId, BuildOutcome, BuildPurpose, BuildState, CollectMap, Deployment,
    DeploymentId, Digest, ImageFacts, OtherArchitecture, Phase, Previous, ProcessName, Release, ReleaseNumber,
    ReleaseReason, ReleaseSettings, Scale, Secret, SideReleaseOrigin,
};

use super::commands::{BuildSource, CancelBuild, EndBuild};
use crate::apps::commands::{CancelDeployment, Restart};
use crate::apps::data_folders;
use crate::apps::lifecycle::nothing_live;
use crate::apps::side_release::has_own_variables;
use crate::apps::undo::{difference, patch};
use crate::level::SAFE_DEFAULTS;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::planner::op::Op;
use crate::scaling::autoscale::check_rules;
use crate::scaling::commands::ScaleByRules;
use crate::state::State;

impl State {
    pub(crate) fn end_deployment(&mut self, row: Deployment, phase: Phase) {
        if matches!(phase, Phase::Failed { .. }) {
            self.end_side_releases(&row.app, "it failed", |beside| beside.deployment() == Some(row.id));
        }
        if let Some(app) = self.apps.get(&row.app).filter(|app| app.deployment == Some(row.id)).cloned() {
            self.put_app(App { deployment: None, ..App::clone(&app) });
        }
        self.put_deployment(Deployment { phase, ..row });
    }

    pub(crate) fn build_source(&mut self, command: &BuildSource) -> Outcome {
        self.queue_build(command).map(Reply::Build)
    }

    pub(crate) fn queue_build(&mut self, command: &BuildSource) -> Result<BuildId, Rejected> {
        let app = self.app_or_reject(&command.app)?;
        if let Some(wanted) = command.beside {
            self.check_side_build(&app, wanted, command)?;
        }
        self.check_disk_quota(&app.name)?;
        if command.processes.is_empty() {
            return Err(Rejected::invalid("the source names no process to start"));
        }
        if let Some(version) = &command.settings.version {
            self.check_version_name(&app, version, None)?;
        }
        let mut settings = ReleaseSettings { user: self.actor.clone(), ..ReleaseSettings::clone(&command.settings) };
        if app.preview_of.is_some() {
            super::deploys::keep_small(&mut settings);
        }
        self.check_settings(&app, &settings)?;
        if let Some(overrides) = &settings.overrides {
            self.check_secret(overrides)?;
        }
        let mut generated = std::mem::take(&mut settings.generated_env);
        generated.retain(|name, _| !app.env.contains_key(name));
        if !generated.is_empty() {
            self.set_env(&app.name, &generated, &[])?;
            self.note_managed_env(&app.name, generated.keys());
        }
        let id = BuildId(self.next_id());
        self.put_build(Build {
            id,
            app: command.app.clone(),
            created_at: self.header.time,
            version: 0,
            source: command.source,
            language: command.language,
            processes: command.processes.clone(),
            health: command.health.clone(),
            host: None,
            state: BuildState::Queued,
            settings,
        });
        if let Some(wanted) = command.beside {
            self.expect_side_release(&app.name, id, wanted);
        }
        Ok(id)
    }

    /// Whether a release with these settings may run as `app`.
    pub(super) fn check_settings(&self, app: &App, settings: &ReleaseSettings) -> Result<(), Rejected> {
        let kind = self.live_release(&app.name).and_then(|live| Some(&live.settings.service.as_ref()?.kind));
        if let Some(kind) = kind.filter(|kind| settings.service.as_ref().is_none_or(|new| new.kind != **kind)) {
            return Err(Rejected::conflict(format!(
                "{} is a {kind} service and this source is not, so it would replace the service and get its files; choose another app \
                 with --app",
                app.name
            )));
        }
        let volumes = &settings.volumes;
        volumes.iter().try_for_each(|(name, volume)| volume.check(name)).map_err(Rejected::invalid)?;
        if !self.predates_data_folders() {
            self.check_not_renamed(&app.name, settings)?;
        }
        if settings.replica.is_some() && crate::data::volume_replica::declared(self, &app.name).is_none() {
            crate::data::volume_replica::check_sites(self, &app.name)?;
        }
        self.check_adopted(&app.name, settings)?;
        if self.header.feature_level >= crate::level::ADOPTION {
            self.check_not_nested(&app.name, settings)?;
        }
        self.check_grant(&app.name, settings)?;
        check_rules(&settings.autoscale)?;
        self.check_initial_scale(app, &settings.initial_scale)
    }

    pub(crate) fn add_initial_scale(&self, app: &mut App, settings: &ReleaseSettings) {
        let mut scale = settings.initial_scale.clone();
        scale.retain(|process, _| self.takes_initial_scale(app, process));
        app.scale.extend(scale);
    }

    pub(crate) fn cancel_build(&mut self, command: &CancelBuild) -> Outcome {
        let CancelBuild { app, build: id } = command;
        let build = self.build(*id).filter(|build| build.app == *app).cloned();
        let build = build.ok_or_else(|| {
            Rejected::not_found(format!("{app} has no build {id}; `pontoon build list` shows the builds"))
        })?;
        if matches!(build.state, BuildState::Ended { .. }) {
            return Err(Rejected::conflict(format!("build {id} of {app} has already finished")));
        }
        let outcome = BuildOutcome::Failed { reason: Deployment::CANCELLED.into(), last_lines: Vec::new() };
        self.put_build(Build { state: BuildState::Ended { at: self.header.time, outcome }, ..Build::clone(&build) });
        self.build_failed(app, *id);
        self.note_cancelled(*id);
        Ok(Reply::Done)
    }

    pub(crate) fn cancel_deployment(&mut self, command: &CancelDeployment) -> Outcome {
        let CancelDeployment { app, deployment: id } = command;
        let row = self.deployment(*id).filter(|row| row.app == *app).cloned();
        let row = row.ok_or_else(|| {
            Rejected::not_found(format!(
                "{app} has no deployment {id}; `pontoon deployment list` lists its deployments"
            ))
        })?;
        if row.phase.is_over() || row.phase.switched().is_some() {
            return Err(Rejected::conflict(format!(
                "deployment {id} of {app} cannot be cancelled any more; `pontoon rollback` goes back to the previous release"
            )));
        }
        let (reason, last_lines) = (Deployment::CANCELLED.to_owned(), Vec::new());
        self.apply_op(&Op::FailDeployment { deployment: *id, version: row.version, reason, last_lines });
        let was_live = self.app(app).is_some_and(|app| app.been_live.contains(&row.release));
        if let Some(&ReleaseReason::Deploy { build }) = self.release(app, row.release).map(|release| &release.reason)
            && !was_live
        {
            self.note_cancelled(build);
        }
        Ok(Reply::Done)
    }

    /// A later change of settings must not deploy what somebody has stopped on purpose.
    fn note_cancelled(&mut self, id: BuildId) {
        if let Some(build) = self.build(id).filter(|build| build.settings.purpose == Some(BuildPurpose::Live)) {
            let mut build = Build::clone(build);
            build.settings.purpose = Some(BuildPurpose::Cancelled);
            self.put_build(build);
        }
    }

    pub(crate) fn end_build(&mut self, command: &EndBuild) -> Outcome {
        let build = self.builds.get(&command.build).cloned();
        // Ignore the report of a host that no longer has the build: it was placed on another host, or its app is gone.
        let Some(build) = build.filter(|build| {
            build.host.as_ref() == Some(&command.host) && matches!(build.state, BuildState::Running { .. })
        }) else {
            return Ok(Reply::Done);
        };
        if self.is_late_for_variables(&build) {
            return self.cancel_build(&CancelBuild { app: build.app.clone(), build: build.id });
        }
        let mut ended = Build::clone(&build);
        ended.state = BuildState::Ended { at: self.header.time, outcome: command.outcome.clone() };
        ended.settings.build_log = command.facts.log;
        self.put_build(ended);
        let BuildOutcome::Succeeded { bundle } = command.outcome else {
            self.build_failed(&build.app, build.id);
            return Ok(Reply::Done);
        };
        if let Some(wanted) = &build.settings.rebuilds {
            self.add_bundle(&build.app, wanted, bundle, &command.facts.parts);
            return Ok(Reply::Done);
        }
        let mut app = self.app_or_reject(&build.app)?;
        self.actor.clone_from(&build.settings.user);
        self.add_initial_scale(&mut app, &build.settings);
        let architecture = self.hosts.get(&command.host).and_then(|host| host.facts.architecture.clone());
        let (mut env, mut preview) = (app.env.clone(), build.settings.preview.clone());
        if let Some(plan) = &mut preview {
            env.extend(std::mem::take(&mut plan.env));
        }
        let mut release = Release {
            app: app.name.clone(),
            number: ReleaseNumber(0),
            created_at: self.header.time,
            bundle,
            language: build.language,
            processes: build.processes.clone(),
            env,
            health: build.health.clone(),
            reason: ReleaseReason::Deploy { build: build.id },
            settings: ReleaseSettings {
                architecture: architecture.filter(|_| !command.facts.portable),
                parts: parts_of(bundle, &command.facts.parts).into_iter().collect_map(),
                preview,
                initial_scale: BTreeMap::new(),
                purpose: None,
                awaited_env: Default::default(),
                is_forced: false,
                for_variables_of: None,
                image_check: self.image_check(&build, command.facts.image.as_ref()),
                image_tag: command.facts.image.as_ref().and_then(|image| image.tag.clone()),
                ..build.settings.clone()
            },
        };
        if let Some(report) = command.facts.report.clone() {
            release.settings.toolchains = report.toolchains;
            release.settings.built_in.extend(report.built_in);
        }
        if self.step_of(&app.name).is_some_and(|(_, step)| step.build == Some(build.id)) {
            self.hold_release(app, release, command.facts.image.as_ref());
            return Ok(Reply::Done);
        }
        if self.is_build_of_image_update(build.id) {
            self.hold_new_image(app, release, command.facts.image.as_ref());
            return Ok(Reply::Done);
        }
        let runs_beside =
            self.edge.beside_of(&app.name).iter().any(|beside| beside.what == SideReleaseOrigin::Build(build.id));
        data_folders::add_declared(
            &mut release.settings,
            command.facts.image.as_ref().map_or(&[], |image| &image.volumes),
        );
        if !runs_beside {
            data_folders::add_volumes(self, &app, &mut release);
        }
        Ok(self.with_undo(&build.app, |state| match runs_beside {
            true => state.start_built_side_release(build.id, app, release),
            false => state.make_release(app, release),
        }))
    }

    /// The `HEALTHCHECK` of an image counts, unless the app has a check of its own. A compose file says that itself.
    fn image_check(&self, build: &Build, image: Option<&ImageFacts>) -> Option<String> {
        let settings = &build.settings;
        let rebuilds_without = settings.for_variables_of.is_some() && settings.image_check.is_none();
        let counts = self.feature_level() >= SAFE_DEFAULTS
            && !has_own_check(build)
            && !settings.is_forced
            && !rebuilds_without
            && self.project_of(&build.app).is_none();
        image?.health_command.clone().filter(|_| counts)
    }

    /// Adds a bundle for another architecture to all releases that were made from the same build.
    fn add_bundle(&mut self, app: &AppName, wanted: &OtherArchitecture, bundle: BlobRef, parts: &[BlobRef]) {
        let same: Vec<_> = self.releases(app).filter(|row| row.bundle.digest == wanted.bundle).cloned().collect();
        for release in same {
            let mut release = Release::clone(&release);
            release.settings.other_bundles.insert(wanted.architecture.clone(), bundle);
            release.settings.parts.extend(parts_of(bundle, parts));
            self.put_release(release);
        }
    }

    /// Makes a new release with the files of an older one, and its environment unless `keep_env`.
    pub(crate) fn roll_back(&mut self, app: &AppName, to: Option<ReleaseNumber>, keep_env: bool) -> Outcome {
        let app = self.app_or_reject(app)?;
        let live = app.live.map(|live| live.release);
        let to = match to {
            Some(number) => number,
            None => app
                .rolls_back_to()
                .ok_or_else(|| Rejected::conflict(format!("{} has no older release to go back to", app.name)))?,
        };
        if Some(to) == live && app.deployment.is_none() {
            return Err(Rejected::conflict(format!("{to} of {} is already live", app.name)));
        }
        self.release_again(&app.name, to, ReleaseReason::Rollback { to }, keep_env)
    }

    pub(crate) fn restart(&mut self, command: &Restart) -> Outcome {
        self.replace_servos(&command.app)
    }

    /// Deploys the live release again. If that supersedes the deployment of an attachment or a password, the new
    /// servos get those.
    pub(crate) fn replace_servos(&mut self, name: &AppName) -> Outcome {
        let app = self.app_or_reject(name)?;
        let live = self.live_release(name).cloned().ok_or_else(|| nothing_live(name))?;
        let env = self.with_present_variables(&app, &live);
        if self.predates_rules() || app.deployment.is_none() || env == live.env {
            return Ok(Reply::Deployment(self.begin_deployment(name, live.number, Phase::Starting)));
        }
        let reason = ReleaseReason::Env { keys: difference(&env, &live.env).into_keys().collect() };
        let release = Release { created_at: self.header.time, env, reason, ..Release::clone(&live) };
        Ok(self.make_release(app, release))
    }

    /// Makes a new release from the bundle of release `of`, and restores its environment unless `keep_env`. Variables that it had only
    /// as a preview do not come back.
    pub(crate) fn release_again(
        &mut self,
        name: &AppName,
        of: ReleaseNumber,
        reason: ReleaseReason,
        keep_env: bool,
    ) -> Outcome {
        let mut app = self.app_or_reject(name)?;
        let of = self.release(name, of).cloned().ok_or_else(|| {
            Rejected::not_found(format!("{name} has no release {of}; `pontoon release list` lists its releases"))
        })?;
        let mut env = app.env.clone();
        if !keep_env && !has_own_variables(&of) {
            env = self.with_present_variables(&app, &of);
            self.note_restored_variables(&app, &env);
            let staged = self.staged_env(&app);
            app.env = env.clone();
            patch(&mut app.env, staged);
        }
        let mut release = Release { created_at: self.header.time, env, reason, ..Release::clone(&of) };
        release.settings.preview = None;
        if !self.predates_release_overrides() && release.overrides().is_none() {
            // `of` may hold them in a variable that the app no longer has.
            release.settings.overrides = of.overrides().cloned();
        }
        if !self.predates_rules() && matches!(release.reason, ReleaseReason::Rollback { .. }) {
            self.check_rollback_shares(&app, &of)?;
            self.fit_to_present(&app, &mut release)?;
        }
        Ok(self.make_release(app, release))
    }

    /// The release that is on its way, or else the live one.
    pub fn awaited_release(&self, app: &App) -> Option<&Release> {
        let newest = app.deployment.and_then(|id| self.deployment(id)).map(|row| row.release);
        self.release(&app.name, newest.or(app.live.map(|live| live.release))?).map(|release| &**release)
    }

    /// The changes of variables that wait for the next release.
    pub fn staged_env(&self, app: &App) -> Previous<String, Secret> {
        match self.awaited_release(app) {
            Some(release) if !self.predates_undo() => difference(&app.env, &release.env),
            _ => Previous::new(),
        }
    }

    /// Deploys release `before` again, exactly as it ran, after a newer one broke. Its release command does not run again.
    pub(crate) fn bring_back(&mut self, name: &AppName, before: ReleaseNumber) {
        let Some((app, old)) = self.app(name).cloned().zip(self.release(name, before).cloned()) else { return };
        let (mut app, reason) = (App::clone(&app), ReleaseReason::Rollback { to: before });
        let mut release = Release { created_at: self.header.time, reason, ..Release::clone(&old) };
        release.settings.preview = None;
        if has_own_variables(&old) {
            release.env = app.env.clone();
        } else if self.predates_undo() {
            // Nothing has restored the app's variables.
            app.env = old.env.clone();
        }
        let reply = self.make_release(app, release);
        self.skip_release_command(&reply);
    }

    /// For the deployment that has just been started, if any.
    pub(crate) fn skip_release_command(&mut self, reply: &Reply) {
        if let Reply::Release { deployment, .. } = reply
            && let Some(row) = self.deployments.get(deployment).cloned()
        {
            self.put_deployment(Deployment { phase: Phase::Starting, ..Deployment::clone(&row) });
        }
    }

    /// The first phase of a new release's deployment: its release command, unless the app is scaled to run `release` as an
    /// ordinary process type.
    pub(crate) fn first_phase(&self, name: &AppName, release: ReleaseNumber) -> Phase {
        let process = ProcessName::release();
        let has_command = self.release(name, release).is_some_and(|row| row.processes.contains_key(&process));
        let is_process = self.app(name).is_some_and(|app| app.scale_of(&process).count.total() > 0);
        if !self.predates_careful_deploys() && has_command && !is_process {
            Phase::Releasing { servo: None }
        } else {
            Phase::Starting
        }
    }

    pub(crate) fn make_release(&mut self, mut app: App, mut release: Release) -> Reply {
        crate::data::volume_replica::setting::inherit(&app, &mut release);
        app.releases_made += 1;
        release.number = ReleaseNumber(app.releases_made);
        release.settings.user.clone_from(&self.actor);
        let (name, number) = (app.name.clone(), release.number);
        self.put_app(app);
        self.put_release(release);
        Reply::Release { number, deployment: self.deploy_release(&name, number) }
    }

    /// Starts the first deployment of a stored release.
    pub(crate) fn deploy_release(&mut self, name: &AppName, number: ReleaseNumber) -> DeploymentId {
        let has_web = self.release(name, number).is_some_and(|row| row.processes.contains_key(&ProcessName::web()));
        let is_asleep = self.app(name).is_some_and(|app| self.is_asleep(app));
        if !self.predates_waking_releases() && has_web && is_asleep {
            let why = format!("{number} must show that it starts");
            // An app that sleeps has rules, and a refusal is recorded as a decision.
            let _ = self.scale_by_rules(&ScaleByRules { app: name.clone(), process: ProcessName::web(), to: 1, why });
        }
        self.begin_deployment(name, number, self.first_phase(name, number))
    }

    /// An API may well answer 400 to `/`, so that only gets a warning.
    pub(crate) fn fails_its_check(&self, servo: &pontoon_model::Servo) -> bool {
        let pontoon_model::ServoStatus::Unhealthy { http_status } = servo.status else { return false };
        let has_path = self.release(&servo.app, servo.release).is_some_and(|release| release.health.path.is_some());
        has_path || http_status != Some(400)
    }

    /// Starts a deployment of an existing release; it supersedes the current one.
    pub(crate) fn begin_deployment(&mut self, name: &AppName, release: ReleaseNumber, phase: Phase) -> DeploymentId {
        let id = DeploymentId(self.next_id());
        if let Some(app) = self.apps.get(name).cloned() {
            self.supersede(&app, id);
        }
        self.carry_adopted(name, release);
        let replaces_unhealthy = !self.predates_findings()
            && self.servos_of(name).any(|servo| self.is_live(servo) && self.fails_its_check(servo));
        self.put_deployment(Deployment {
            id,
            app: name.clone(),
            release,
            started_at: self.header.time,
            version: 0,
            phase,
            user: self.actor.clone(),
            restore_point: None,
            writable: None,
            superseded_by: None,
            replaces_unhealthy,
            adopted: BTreeMap::new(),
            is_preview: false,
            is_unchecked: false,
            base_images: pontoon_model::BaseImages::Current,
        });
        if let Some(app) = self.apps.get(name).cloned() {
            self.put_app(App { deployment: Some(id), ..App::clone(&app) });
        }
        id
    }

    /// Ends the current deployment of an app, because `by` supersedes it.
    pub(crate) fn supersede(&mut self, app: &App, by: DeploymentId) {
        let Some(before) = app.deployment.and_then(|id| self.deployments.get(&id)).cloned() else { return };
        let at = self.header.time;
        let phase = match before.phase.switched() {
            Some(_) => Phase::Done { at },
            None => {
                self.inherit_undo(before.id, by);
                Phase::superseded(at, by)
            }
        };
        let superseded_by = (before.phase.switched().is_none() && !self.predates_step_results()).then_some(by);
        self.put_deployment(Deployment { phase, superseded_by, ..Deployment::clone(&before) });
        // If it was promoting a side release, that ends too.
        self.end_side_releases(&app.name, "a newer deployment took its place", |beside| {
            beside.deployment() == Some(before.id)
        });
    }
}

pub(super) fn has_own_check(Build { health, settings, .. }: &Build) -> bool {
    health.path.is_some() || settings.tcp_check || settings.health_command.is_some()
}

/// An entry for the parts of an image; other bundles have none.
fn parts_of(bundle: BlobRef, parts: &[BlobRef]) -> Option<(Digest, Vec<BlobRef>)> {
    (!parts.is_empty()).then(|| (bundle.digest, parts.to_vec()))
}

/// Takes out of a preview's source what is meant for production.
pub(crate) fn keep_small(settings: &mut ReleaseSettings) {
    settings.replica = None;
    if settings.service.is_none() {
        settings.autoscale.clear();
        settings.jobs.clear();
        settings.initial_scale.iter_mut().for_each(|(process, scale)| scale.count = Scale::default_of(process).count);
    }
}
