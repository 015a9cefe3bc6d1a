//! Builds the live source again when a variable has changed whose value is in the built files.
//!
//! The change goes live first, as any other. So it is never held up by a build, and whatever has made it needs no code
//! of its own: a command, an attachment, a shared variable or a project's file.

use pontoon_model::{AppName, Build, BuildPurpose, ReleaseReason, ReleaseSettings};

use super::commands::BuildSource;
use crate::apps::built_in;
use crate::level::SAFE_DEFAULTS;
use crate::state::State;

/// The settings of a release, for another build of its source.
pub(super) fn without_results(settings: &ReleaseSettings) -> ReleaseSettings {
    ReleaseSettings {
        // These describe the former bundle or deploy.
        architecture: None,
        other_bundles: Default::default(),
        parts: Default::default(),
        build_log: None,
        image_tag: None,
        version: None,
        canary: None,
        // The other services of its project run already.
        start_retries: 0,
        autoscale: Default::default(),
        ..settings.clone()
    }
}

impl State {
    /// For a release that has just gone live. If no build can be queued, its warning stays.
    pub(crate) fn build_for_variables(&mut self, app: &AppName) -> Option<()> {
        let live = self.live_release(app).filter(|_| self.feature_level() >= SAFE_DEFAULTS)?.clone();
        let is_due = matches!(live.reason, ReleaseReason::Env { .. })
            && live.settings.promoted_from.is_none()
            && !built_in::outdated(self, &live).is_empty();
        // It would overtake newer code.
        let is_deploy = |build: &Build| build.app == *app && build.settings.purpose == Some(BuildPurpose::Live);
        let mut open = self.unsettled.builds.iter().filter_map(|id| self.build(*id));
        if !is_due || open.any(|build| is_deploy(build) && build.settings.for_variables_of.is_none()) {
            return None;
        }
        let (for_variables_of, purpose) = (Some(live.number), Some(BuildPurpose::Live));
        let command = BuildSource {
            app: app.clone(),
            source: live.settings.source?,
            language: live.language,
            processes: live.processes.clone(),
            health: live.health.clone(),
            settings: Box::new(ReleaseSettings { for_variables_of, purpose, ..without_results(&live.settings) }),
            beside: None,
        };
        let id = self.queue_build(&command).ok()?;
        // A change of variables keeps the name of the version, which no other deploy may take.
        let mut build = Build::clone(self.build(id)?);
        build.settings.version.clone_from(&live.settings.version);
        self.put_build(build);
        Some(())
    }

    /// Whether the app has gone on meanwhile, so that the result would undo a rollback or another change.
    pub(super) fn is_late_for_variables(&self, build: &Build) -> bool {
        let Some((wanted, app)) = build.settings.for_variables_of.zip(self.app(&build.app)) else { return false };
        let deploying = app.deployment.and_then(|id| self.deployment(id)).map(|row| row.release);
        deploying.or(app.live.map(|live| live.release)) != Some(wanted)
    }
}
