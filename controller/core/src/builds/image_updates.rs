//! The release of an image update: the live one, built again from the newest image of its tag (docs/decisions/0058).

use std::sync::Arc;
use std::time::Duration;

use pontoon_model::operations::{Author, Kind, Operation, Step};
use pontoon_model::{App, AppName, BuildId, ImageFacts, ImageTag, Release, ReleaseNumber, ReleaseSettings, Timestamp};

use super::commands::{BuildSource, DeployImage, SetImageUpdates};
use crate::apps::data_folders;
use crate::apps::lifecycle::nothing_live;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// After an automatic update that ended before its deployment. Longer than a window, and shorter than the time between daily ones.
const RETRY_AFTER: Duration = Duration::from_hours(12);

impl State {
    pub fn image_tag(&self, app: &AppName) -> Option<&ImageTag> {
        self.live_release(app)?.settings.image_tag.as_ref()
    }

    /// The live image, for a build that must not get another by chance. Its host may have pulled a newer one for an update that has failed.
    pub(crate) fn pinned_image(&self, app: &AppName) -> Option<&ImageTag> {
        let live = self.live_release(app)?;
        let has_failed =
            |other: &Arc<Release>| other.number > live.number && other.settings.image_tag != live.settings.image_tag;
        let is_pinned = live.is_compose_service() || self.releases(app).any(has_failed);
        live.settings.image_tag.as_ref().filter(|_| is_pinned)
    }

    /// The build of an update, or why the app cannot have one.
    pub fn image_build(&self, app: &AppName) -> Result<BuildSource, Rejected> {
        if self.app(app).is_none() && self.project(&app.into()).is_some() {
            return Err(Rejected::invalid(format!("{app} is a project; use --project {app}, or name one of its apps")));
        }
        self.app_or_reject(app)?;
        let live = self.live_release(app).ok_or_else(|| nothing_live(app))?;
        if live.settings.image_tag.is_none() {
            return Err(Rejected::invalid(format!(
                "{app} does not run a tag from a registry. If an earlier Pontoon has deployed it from one, deploy it once more (a \
                 compose file or template with `pontoon deploy --pull`)"
            )));
        }
        let build = self.build_of(app, live.bundle.digest).ok_or_else(|| {
            Rejected::conflict(format!(
                "the cluster does not have the source of {app} {}; deploy it again",
                live.number
            ))
        })?;
        let runtime = live.settings.runtime_of(live.language);
        let label = runtime.refresh().is_none().then_some("pull");
        let settings = ReleaseSettings {
            runtime: Some(runtime.refreshed(label)),
            ..super::rebuilds::without_results(&live.settings)
        };
        Ok(BuildSource {
            app: app.clone(),
            source: build.source,
            language: live.language,
            processes: live.processes.clone(),
            health: live.health.clone(),
            settings: Box::new(settings),
            beside: None,
        })
    }

    pub(crate) fn set_image_updates(&mut self, SetImageUpdates { app, is_automatic }: &SetImageUpdates) -> Outcome {
        if *is_automatic {
            self.image_build(app)?;
        }
        self.put_app(App { updates_image: *is_automatic, ..self.app_or_reject(app)? });
        Ok(Reply::Done)
    }

    /// Whether the app should get the image with this digest in a maintenance window. Apps take turns, and wait for all other work.
    pub fn is_image_update_due(&self, app: &App, digest: &str, now: Timestamp) -> bool {
        let has_rested = self.last_image_update(&app.name).is_none_or(|last| {
            let has_deployed =
                last.taken().any(|(step, begun)| step.app() == Some(&app.name) && !begun.deployments.is_empty());
            last.plan.author != Author::Cluster || has_deployed || now.since(last.started_at) >= RETRY_AFTER
        });
        app.updates_image
            && !self.has_tried_image(&app.name, digest)
            && has_rested
            && self.is_well(app)
            && self.is_quiet()
    }

    /// Whether a release has this image. If that is not the live one, it has failed or somebody has rolled it back.
    pub fn has_tried_image(&self, app: &AppName, digest: &str) -> bool {
        let mut tags = self.releases(app).filter_map(|release| release.settings.image_tag.as_ref());
        tags.any(|tag| tag.digest.as_deref() == Some(digest))
    }

    pub fn last_image_update(&self, app: &AppName) -> Option<&Arc<Operation>> {
        self.operations().rfind(|row| row.plan.kind == Kind::UpdateImage && row.plan.app.as_ref() == Some(app))
    }

    pub(super) fn is_build_of_image_update(&self, build: BuildId) -> bool {
        self.running_operations().any(|operation| {
            matches!(operation.current(), Some(Step::PullImage { .. }))
                && operation.current_begun().is_some_and(|begun| begun.build == Some(build))
        })
    }

    /// Keeps the release until [`DeployImage`]. There is none if the image is the one that runs.
    pub(super) fn hold_new_image(&mut self, mut app: App, mut release: Release, image: Option<&ImageFacts>) {
        let Some(live) = self.live_release(&app.name).cloned() else { return };
        let tag = release.settings.image_tag.as_ref();
        if tag.is_some_and(|tag| tag.digest.is_some()) && tag == live.settings.image_tag.as_ref() {
            return;
        }
        match self.project_of(&app.name).and_then(|project| project.service_of(&app.name)) {
            Some((service, _)) => {
                let servos: u32 = release.processes.keys().map(|process| app.scale_of(process).count.total()).sum();
                data_folders::follow_image(&mut release.settings, service, image, servos <= 1);
                // Several servos get no volumes for the folders of their image.
                if servos > 1 && release.settings.container.uses_image_volumes && !self.predates_step_results() {
                    release.settings.data_folders = Some([].into());
                    data_folders::add_declared(&mut release.settings, image.map_or(&[], |image| &image.volumes));
                }
                if !release.settings.volumes.is_empty() {
                    release.settings.in_place = Some(true);
                }
            }
            None => data_folders::add_declared(&mut release.settings, image.map_or(&[], |image| &image.volumes)),
        }
        app.releases_made += 1;
        // Staged variables keep waiting for a deploy that somebody has asked for.
        self.put_release(Release { number: ReleaseNumber(app.releases_made), env: live.env.clone(), ..release });
        self.put_app(app);
    }

    pub(crate) fn deploy_image(&mut self, DeployImage { app, build }: &DeployImage) -> Outcome {
        let release = self.release_of_build(app, *build);
        let number = release.ok_or_else(|| Rejected::conflict("the release with the new image was removed"))?.number;
        // Builds and deployments are numbered from one counter.
        let is_overtaken =
            self.deployments().any(|row| row.app == *app && (row.id.0 > build.0 || !row.phase.is_over()));
        if is_overtaken || self.step_of(app).is_some_and(|(_, step)| !step.state.is_over()) {
            return Err(Rejected::conflict(format!("somebody has deployed or restarted {app} meanwhile; try again")));
        }
        if !self.predates_step_results() {
            return Ok(Reply::Deployment(self.deploy_release(app, number)));
        }
        Ok(Reply::Deployment(self.begin_deployment(app, number, self.first_phase(app, number))))
    }
}
