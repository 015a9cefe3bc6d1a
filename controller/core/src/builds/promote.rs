//! Releases the build of one app in another, as from staging to production.

use pontoon_model::{App, Build, BuildId, Release, ReleaseReason, ReleaseSettings};

use super::commands::PromoteRelease;
use crate::outcome::{Outcome, Rejected};
use crate::state::State;

impl State {
    pub(crate) fn promote_release(&mut self, command: &PromoteRelease) -> Outcome {
        let PromoteRelease { app: name, from, release: number, version } = command;
        let mut app = self.app_or_reject(name)?;
        let original = self.release(from, *number).cloned().ok_or_else(|| {
            Rejected::not_found(format!(
                "{from} has no release {number}; `pontoon release list --app {from}` lists them"
            ))
        })?;
        self.check_promotion(&app, &original)?;
        super::stored_settings::check_promoted(&app, &original)?;
        let build = self.build_of(from, original.bundle.digest).cloned();
        let mut settings = ReleaseSettings {
            version: version.clone().or_else(|| original.settings.version.clone()),
            promoted_from: Some((from.clone(), *number)),
            initial_scale: build.as_ref().map(|build| build.settings.initial_scale.clone()).unwrap_or_default(),
            preview: None,
            canary: None,
            overrides: None,
            ..original.settings.clone()
        };
        crate::data::adoption::releases::forget(&mut settings, |_| true);
        if let Some(version) = &settings.version {
            self.check_version_name(&app, version, Some(original.bundle.digest))?;
        }
        self.check_settings(&app, &settings)?;
        self.add_initial_scale(&mut app, &settings);
        settings.initial_scale.clear();
        let (id, created_at) = (BuildId(self.next_id()), self.header.time);
        // It keeps the source, in case a host of another architecture needs a build of its own.
        if let Some(build) = build {
            let purpose = build.settings.purpose.and(Some(pontoon_model::BuildPurpose::Live));
            let settings = ReleaseSettings { preview: None, overrides: None, purpose, ..build.settings.clone() };
            self.put_build(Build { id, app: name.clone(), created_at, settings, ..Build::clone(&build) });
        }
        let (env, reason) = (app.env.clone(), ReleaseReason::Deploy { build: id });
        let release = Release { app: name.clone(), created_at, env, reason, settings, ..Release::clone(&original) };
        Ok(self.make_release(app, release))
    }

    fn check_promotion(&self, app: &App, original: &Release) -> Result<(), Rejected> {
        let (name, from, settings) = (&app.name, &original.app, &original.settings);
        if name == from {
            return Err(Rejected::invalid(format!(
                "{name} cannot be promoted to itself; `pontoon rollback` deploys one of its earlier releases"
            )));
        }
        if settings.service.is_some() || self.project_of(name).or(self.project_of(from)).is_some() {
            return Err(Rejected::invalid(
                "databases and the services of a compose file cannot be promoted; deploy them from their source",
            ));
        }
        if self.app(from).is_some_and(|row| row.preview_of.is_some()) {
            return Err(Rejected::invalid(format!(
                "{from} is the preview of a pull request, and was built without cron jobs and replicas; merge the pull request instead"
            )));
        }
        let needed = settings.required_env.iter().chain(settings.files.values());
        let is_missing = |variable: &&String| !app.env.contains_key(*variable) && !settings.env.contains_key(*variable);
        let missing: Vec<_> = needed.filter(is_missing).map(String::as_str).collect();
        if missing.is_empty() {
            return Ok(());
        }
        Err(Rejected::invalid(format!(
            "this release needs {}, which {name} does not have, and variables are not promoted; set them with `pontoon env set \
             --app {name}` or `pontoon db attach`, and promote again",
            missing.join(", ")
        )))
    }
}
