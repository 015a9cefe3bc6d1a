//! What has become of an app's latest deploy, and which sources can be deployed again.

use std::collections::BTreeSet;
use std::sync::Arc;

use pontoon_model::operations::Step;
use pontoon_model::{AppName, BlobRef, Build, BuildPurpose, Phase};

use super::State;

fn is_side(build: &Build) -> bool {
    matches!(build.settings.purpose, Some(BuildPurpose::Side { .. }))
}

impl State {
    /// The builds that have ended, newest first, without those for other architectures.
    pub(crate) fn ended_deploys(&self, app: &AppName) -> impl Iterator<Item = &Arc<Build>> {
        let ended = self.unsettled.ended_builds(app).rev().filter_map(|id| self.build(id));
        ended.filter(|build| build.settings.rebuilds.is_none())
    }

    fn open_deploys(&self, app: &AppName) -> impl Iterator<Item = &Arc<Build>> {
        let open = self.unsettled.builds.iter().filter_map(|id| self.build(*id));
        open.filter(move |build| build.app == *app && build.settings.rebuilds.is_none())
    }

    /// The newest build that was meant to go live, if that is known.
    fn latest_deploy(&self, app: &AppName) -> Option<&Arc<Build>> {
        let all = self.open_deploys(app).chain(self.ended_deploys(app));
        let newest = all.filter(|build| !is_side(build)).max_by_key(|build| build.id)?;
        // Below feature level 7, a failed build may have been for a preview.
        let is_known = newest.settings.purpose.is_some() || self.first_deploy(app) == Some(newest);
        let is_overtaken = self.ended_deploys(app).any(|side| side.id > newest.id && self.has_been_live(side));
        (is_known && !is_overtaken).then_some(newest)
    }

    fn has_been_live(&self, build: &Build) -> bool {
        let found = self.app(&build.app).zip(self.release_of_build(&build.app, build.id));
        found.is_some_and(|(app, release)| app.been_live.contains(&release.number))
    }

    fn has_failed(&self, build: &Build) -> bool {
        let name = &build.app;
        if self.unsettled.builds.contains(&build.id) {
            return false;
        }
        if build.bundle().is_none() {
            return true;
        }
        // A change of variables makes another release of the same deploy.
        let running = self.app(name).and_then(|app| self.release(name, self.deployment(app.deployment?)?.release));
        let is_continued = running.into_iter().chain(self.live_release(name)).any(|release| {
            Some(release.bundle) == build.bundle()
                && release.created_at >= build.created_at
                && release.settings.source == build.settings.source
                && release.settings.effective == build.settings.effective
        });
        if is_continued {
            return false;
        }
        let Some(release) = self.release_of_build(name, build.id) else { return false };
        match self.first_deployment_of(name, release.number) {
            Some(deployment) => matches!(deployment.phase, Phase::Failed { .. }),
            None => !is_side(build) && !self.has_been_live(build),
        }
    }

    /// The latest deploy, if it has failed and was not cancelled.
    pub fn failed_deploy(&self, app: &AppName) -> Option<&Arc<Build>> {
        let latest = self.latest_deploy(app);
        latest.filter(|build| build.settings.purpose != Some(BuildPurpose::Cancelled) && self.has_failed(build))
    }

    /// The latest deploy, if it has failed or is in progress.
    pub fn unfinished_deploy(&self, app: &AppName) -> Option<&Arc<Build>> {
        let running = self.app(app)?.deployment.and_then(|id| self.release(app, self.deployment(id)?.release));
        let is_in_progress = |build: &&Arc<Build>| {
            let is_deploying = running.is_some_and(|release| Some(release.bundle) == build.bundle());
            self.unsettled.builds.contains(&build.id) || (is_deploying && !self.has_been_live(build))
        };
        self.failed_deploy(app).or_else(|| self.latest_deploy(app).filter(is_in_progress))
    }

    /// The latest deploy, and a preview or canary that is newer.
    fn newest_deploys(&self, app: &AppName) -> impl Iterator<Item = &Arc<Build>> {
        self.ended_deploys(app).next().filter(|build| is_side(build)).into_iter().chain(self.latest_deploy(app))
    }

    pub fn can_retry(&self, build: &Build) -> bool {
        self.newest_deploys(&build.app).any(|newest| newest.id == build.id)
            && self.open_deploys(&build.app).next().is_none()
            && self.has_failed(build)
    }

    /// A release from below feature level 7 has it only in its build, and controllers may have deleted it.
    pub fn live_source(&self, app: &AppName) -> Option<BlobRef> {
        let live = self.live_release(app)?;
        live.settings.source.or_else(|| Some(self.build_of(app, live.bundle.digest)?.source))
    }

    /// Those of the newest deploys, of the live release, and of the release that a rollback goes to.
    pub(super) fn sources_to_deploy_again(&self) -> impl Iterator<Item = BlobRef> {
        self.apps.values().flat_map(move |app| {
            let numbers = app.live.map(|live| live.release).into_iter().chain(app.rolls_back_to());
            let released = numbers.filter_map(move |number| self.release(&app.name, number)?.settings.source);
            released.chain(self.newest_deploys(&app.name).map(|build| build.source))
        })
    }

    /// The variables that an app will get from the databases that are being created for it.
    pub fn pending_attachments(&self, name: &AppName) -> BTreeSet<String> {
        let mut variables = BTreeSet::new();
        for step in self.running_operations().flat_map(|operation| operation.plan.steps.iter().skip(operation.step)) {
            if let Step::Link { app, links, .. } = step
                && app == name
            {
                variables.extend(links.values().filter_map(|link| link.variable.clone()));
            }
        }
        variables
    }

    /// A variable without which a queued build does not start.
    pub fn awaited_variable<'a>(&self, build: &'a Build) -> Option<&'a String> {
        let app = self.app(&build.app).filter(|app| app.live.is_none())?;
        build.settings.awaited_env.iter().find(|name| !app.env.contains_key(*name))
    }

    /// The newest build of an app that has no live release yet, once it has ended. Its source is kept, so that it can be retried. Services,
    /// compose files and repositories have their own ways to deploy again.
    fn first_deploy(&self, name: &AppName) -> Option<&Arc<Build>> {
        let app = self.app(name).filter(|app| app.live.is_none() && app.preview_of.is_none())?;
        let project = app.project.as_ref().and_then(|project| self.project(project));
        if project.is_some_and(|project| project.services.values().any(|service| service.app == *name))
            || self.git_of(name).is_some_and(|row| row.remote.is_some())
        {
            return None;
        }
        let mut ended = self.unsettled.ended_builds(name).rev().filter_map(|id| self.build(id));
        ended.find(|build| build.settings.rebuilds.is_none()).filter(|build| build.settings.service.is_none())
    }
}
