//! Changes an app's stored settings (docs/decisions/0067). The server has merged them with the source already.

use std::sync::Arc;

use pontoon_model::{
    App, Build, BuildOutcome, BuildState, Release, ReleaseReason, ReleaseSettings, SettingOrigin, StoredSettings,
    check_stored_settings,
};

use super::commands::StoreSettings;
use crate::apps::{built_in, data_folders};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    /// The preview of a pull request also has those of its original.
    pub fn with_inherited_settings(&self, app: &App, own: &StoredSettings) -> StoredSettings {
        let original = app.preview_of.as_ref().and_then(|of| self.app(&of.app));
        original.iter().flat_map(|original| original.settings.clone()).chain(own.clone()).collect()
    }

    pub fn check_takes_settings(&self, App { name, .. }: &App) -> Result<(), Rejected> {
        if self.service(name).is_some() {
            return Err(Rejected::invalid(format!(
                "{name} is a database or another service, and those have no stored settings; see `pontoon db --help`"
            )));
        }
        if self.project_of(name).is_some() {
            return Err(Rejected::invalid(format!(
                "{name} is a service of a compose file, and those have no stored settings; change that file, and \
                 deploy it again"
            )));
        }
        Ok(())
    }

    pub(crate) fn store_settings(&mut self, command: &StoreSettings) -> Outcome {
        let app = self.app_or_reject(&command.app)?;
        self.check_takes_settings(&app)?;
        check_stored_settings(&command.settings).map_err(Rejected::invalid)?;
        if app.settings != command.previous {
            return Err(Rejected::conflict(format!("the settings of {} have just changed; try again", app.name)));
        }
        let queued = command.deploy.as_ref().map(|deploy| self.queue_build(deploy)).transpose()?;
        let app = App { settings: command.settings.clone(), ..self.app_or_reject(&command.app)? };
        self.put_app(app.clone());
        let Some(build) = queued.and_then(|id| self.build(id)).cloned() else { return Ok(Reply::Done) };
        if let Some(built) = self.release_with_same_files(&app, &build).cloned() {
            self.release_without_building(app, &build, &built);
        }
        Ok(Reply::Build(build.id))
    }

    /// The live release or that of the previous build, if its build had the same input as this one.
    fn release_with_same_files(&self, app: &App, build: &Build) -> Option<&Arc<Release>> {
        let previous = self.ended_deploys(&app.name).next().filter(|previous| previous.settings.purpose.is_some());
        let previous = previous.and_then(|previous| self.release_of_build(&app.name, previous.id));
        previous.into_iter().chain(self.live_release(&app.name)).find(|release| {
            let (old, new) = (&release.settings, &build.settings);
            old.source == Some(build.source)
                && old.builder_of(release.language) == new.builder_of(build.language)
                && old.runtime_of(release.language) == new.runtime_of(build.language)
                && (&old.build_env, &old.env, &release.env) == (&new.build_env, &new.env, &app.env)
                && new.awaited_env.is_empty()
                && built_in::warning(self, release).is_none()
        })
    }

    fn release_without_building(&mut self, mut app: App, build: &Build, built: &Release) {
        let (at, old) = (self.header.time, built.settings.clone());
        let outcome = BuildOutcome::Succeeded { bundle: built.bundle };
        let mut ended = Build { state: BuildState::Ended { at, outcome }, ..build.clone() };
        let original = self.build_of(&app.name, built.bundle.digest);
        ended.settings.build_log = original.and_then(|original| original.settings.build_log);
        self.put_build(ended);
        self.add_initial_scale(&mut app, &build.settings);
        let mut release = Release {
            created_at: at,
            processes: build.processes.clone(),
            health: build.health.clone(),
            reason: ReleaseReason::Deploy { build: build.id },
            settings: ReleaseSettings {
                architecture: old.architecture,
                other_bundles: old.other_bundles,
                parts: old.parts,
                image_tag: old.image_tag,
                toolchains: old.toolchains,
                built_in: old.built_in,
                image_check: old.image_check.filter(|_| !super::deploys::has_own_check(build)),
                data_folders: old.data_folders,
                version: old.version,
                initial_scale: Default::default(),
                purpose: None,
                ..build.settings.clone()
            },
            ..built.clone()
        };
        data_folders::add_volumes(self, &app, &mut release);
        self.with_undo(&build.app, |state| state.make_release(app, release));
    }
}

/// A promoted release is not planned again, so it must have the stored settings of its new app already.
pub(super) fn check_promoted(app: &App, original: &Release) -> Result<(), Rejected> {
    for (key, value) in &app.settings {
        let used = original.settings.effective.get(key);
        if !used.is_some_and(|used| used.value == *value || used.origin == SettingOrigin::Manifest) {
            return Err(Rejected::conflict(format!(
                "{} has the stored setting {key}, and this release was made without it; give {} the same one with \
                 `pontoon settings set`, and promote again",
                app.name, original.app
            )));
        }
    }
    Ok(())
}
