//! Side releases (canaries and previews): start, change, promote, end.

use pontoon_model::side_release::of_label;
use pontoon_model::{
    App, AppName, BuildId, Deployment, DeploymentId, Domain, Link, Phase, ProcessName, Release, ReleaseNumber,
    ReleaseSettings, SideRelease, SideReleaseOrigin, SideReleasesRow,
};

use super::commands::{EndSideRelease, RejectSideRelease, SetSideRelease};
use super::lifecycle::nothing_live;
use crate::level::SAFE_DEFAULTS;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;
use crate::state::host_names::{host_of_beside, new_key, release_at};

/// Limit of servos per side release: a higher number is a typing error.
const MAX_COUNT: u32 = 1_000;

impl State {
    /// Starts a side release, or changes its share of requests and number of servos.
    pub(crate) fn set_beside(&mut self, command: &SetSideRelease) -> Outcome {
        let SetSideRelease { app: name, release, share, count } = command;
        let app = self.app_or_reject(name)?;
        self.check_share(&app, *share, *count, |beside| beside.release() == Some(*release))?;
        if app.live.is_some_and(|live| live.release == *release) {
            return Err(Rejected::conflict(format!("{release} of {name} is already live")));
        }
        if *share > 0 && self.is_unmigrated(&app, *release) {
            return Err(Rejected::conflict(format!(
                "the release command of {release} has not run, so it cannot get visitors; promote it, or deploy it \
                 again with --canary"
            )));
        }
        let mut all = self.edge.beside_of(name).to_vec();
        if let Some(at) = all.iter().position(|beside| beside.release() == Some(*release)) {
            if app.deployment.is_some() && all[at].deployment() == app.deployment {
                return Err(Rejected::conflict(format!("{release} of {name} is already being rolled out")));
            }
            let Some(tested) = all[at].deployment().filter(|id| *share > 0 && self.has_test_servos(*id)) else {
                (all[at].share, all[at].count) = (*share, *count);
                if let Some(id) = all[at].deployment().filter(|_| *share > 0) {
                    self.mark_as_preview(id, false);
                }
                self.put_side_releases(name, all);
                return Ok(Reply::Done);
            };
            self.stop_side_release(name, tested, "it became a canary");
            let deployment = self.deploy_side_release(name, *release, Phase::Starting, *share);
            all[at].what = SideReleaseOrigin::Release { number: *release, deployment, serving: false };
            (all[at].share, all[at].count) = (*share, *count);
            self.put_side_releases(name, all);
            return Ok(Reply::Deployment(deployment));
        }
        let row = self.release(name, *release).cloned().ok_or_else(|| {
            Rejected::not_found(format!("{name} has no release {release}; `pontoon release list` lists its releases"))
        })?;
        check_web(name, row.processes.keys())?;
        refuse_beside(name, &row.settings)?;
        self.check_room(name, all.len())?;
        self.check_own_host(name, *release)?;
        // Its release command ran when the release was made, or waits for its promotion.
        let deployment = self.deploy_side_release(name, *release, Phase::Starting, *share);
        let what = SideReleaseOrigin::Release { number: *release, deployment, serving: false };
        all.push(SideRelease {
            what,
            share: *share,
            count: *count,
            since: self.header.time,
            key: new_key(self, name, *release),
        });
        self.put_side_releases(name, all);
        Ok(Reply::Deployment(deployment))
    }

    /// Promotes a side release to the live one, or stops it.
    pub(crate) fn end_beside(&mut self, command: &EndSideRelease) -> Outcome {
        let EndSideRelease { app: name, release, promote } = command;
        let app = self.app_or_reject(name)?;
        let beside = self.edge.beside_of(name).iter().find(|beside| beside.release() == Some(*release));
        let Some(deployment) = beside.and_then(SideRelease::deployment) else {
            return Err(Rejected::not_found(format!(
                "{release} of {name} is not a preview or canary; `pontoon preview list` lists them"
            )));
        };
        if !promote {
            self.stop_side_release(name, deployment, "it was stopped");
            return Ok(Reply::Done);
        }
        if app.deployment == Some(deployment) {
            return Ok(Reply::Deployment(deployment));
        }
        let lacks_volumes = self.has_adopted_volumes(name);
        if let Some(row) = self.release(name, *release).filter(|row| has_own_variables(row) || lacks_volumes).cloned() {
            super::built_in::check_promotion(self, &row)?;
            // Its servos have other variables or no volumes, so new ones of the same files take the requests.
            self.stop_side_release(name, deployment, "it was promoted");
            return self.release_again(name, *release, row.reason.clone(), true);
        }
        if self.release(name, *release).is_some_and(|row| row.env != app.env) {
            return Err(Rejected::conflict(format!(
                "the environment of {name} has changed since {release} was made, and it would go live with the old one; \
                 deploy it again"
            )));
        }
        if self.has_test_servos(deployment) {
            self.stop_side_release(name, deployment, "it was promoted");
            return Ok(Reply::Deployment(match self.is_unmigrated(&app, *release) {
                true => self.deploy_release(name, *release),
                false => self.begin_deployment(name, *release, Phase::Starting),
            }));
        }
        self.supersede(&app, deployment);
        if let Some(row) = self.deployments.get(&deployment).cloned() {
            // From now on it is an ordinary deployment, some of whose servos exist already.
            let started_at = self.header.time;
            let phase = match row.phase {
                Phase::Releasing { .. } => row.phase.clone(),
                _ => Phase::Starting,
            };
            self.put_deployment(Deployment { phase, started_at, is_preview: false, ..Deployment::clone(&row) });
        }
        if let Some(app) = self.apps.get(name).cloned() {
            self.put_app(App { deployment: Some(deployment), ..App::clone(&app) });
        }
        Ok(Reply::Deployment(deployment))
    }

    /// Ends a side release, and its deployment as failed, although that was over already.
    pub(crate) fn reject_side_release(&mut self, command: &RejectSideRelease) -> Outcome {
        let RejectSideRelease { app, release, reason } = command;
        let beside = self.edge.beside_of(app).iter().find(|beside| beside.release() == Some(*release));
        let Some(id) = beside.and_then(SideRelease::deployment) else {
            return Err(Rejected::not_found(format!("{release} of {app} is not a preview or canary")));
        };
        self.stop_side_release(app, id, reason);
        if let Some(row) = self.deployments.get(&id).cloned() {
            self.tell_of_deployment(&row, Some(reason));
            let phase = Phase::Failed { at: self.header.time, reason: reason.clone(), last_lines: Vec::new() };
            self.put_deployment(Deployment { phase, ..Deployment::clone(&row) });
        }
        Ok(Reply::Done)
    }

    /// Makes a release of a finished build and starts it as a side release.
    pub(crate) fn start_built_side_release(&mut self, build: BuildId, mut app: App, mut release: Release) -> Reply {
        app.releases_made += 1;
        release.number = ReleaseNumber(app.releases_made);
        let (name, number) = (app.name.clone(), release.number);
        let is_of_build = |one: &&SideRelease| one.what == SideReleaseOrigin::Build(build);
        let share = self.edge.beside_of(&name).iter().find(is_of_build).map_or(0, |one| one.share);
        self.put_app(app);
        self.put_release(release.clone());
        let mut phase = self.first_phase(&name, number);
        if phase != Phase::Starting && self.is_preview_share(share) && !self.may_migrate(&release) {
            release.settings.preview.get_or_insert_default().is_unmigrated = true;
            self.put_release(release);
            phase = Phase::Starting;
        }
        let deployment = self.deploy_side_release(&name, number, phase, share);
        let mut all = self.edge.beside_of(&name).to_vec();
        for beside in all.iter_mut().filter(|beside| beside.what == SideReleaseOrigin::Build(build)) {
            beside.what = SideReleaseOrigin::Release { number, deployment, serving: false };
            beside.key = new_key(self, &name, number);
        }
        self.put_side_releases(&name, all);
        // An app with this name may exist from before there were previews.
        if let Err(clash) = self.check_own_host(&name, number) {
            self.stop_side_release(&name, deployment, &clash.message);
        }
        Reply::Release { number, deployment }
    }

    /// Below this level, previews are treated like canaries.
    fn is_preview_share(&self, share: u8) -> bool {
        share == 0 && self.feature_level() >= SAFE_DEFAULTS
    }

    /// Such servos are replaced before the release gets visitors. There are none while its release command runs.
    fn has_test_servos(&self, id: DeploymentId) -> bool {
        self.deployment(id).is_some_and(|row| row.is_preview && !matches!(row.phase, Phase::Releasing { .. }))
    }

    fn mark_as_preview(&mut self, id: DeploymentId, is_preview: bool) {
        if let Some(row) = self.deployment(id).filter(|row| row.is_preview != is_preview) {
            self.put_deployment(Deployment { is_preview, ..Deployment::clone(row) });
        }
    }

    /// For those that began below [`SAFE_DEFAULTS`], with files that were test data. Others may have been canaries.
    pub(crate) fn mark_running_previews(&mut self) {
        let of_app = |app: &App| {
            let all = self.edge.beside_of(&app.name).iter().filter(|one| one.share == 0);
            let has_test_data = |row: &&std::sync::Arc<Deployment>| {
                let has_plan = self.release(&app.name, row.release).is_some_and(|one| one.settings.preview.is_some());
                has_plan && !app.been_live.contains(&row.release) && app.deployment != Some(row.id)
            };
            Vec::from_iter(
                all.filter_map(|one| self.deployment(one.deployment()?)).filter(has_test_data).map(|row| row.id),
            )
        };
        for id in Vec::from_iter(self.apps.values().flat_map(|app| of_app(app))) {
            self.mark_as_preview(id, true);
        }
    }

    /// A preview must not change the live release's databases unasked.
    fn may_migrate(&self, release: &Release) -> bool {
        let Some(plan) = &release.settings.preview else { return false };
        let links = self.links.get(&release.app).into_iter().flat_map(|row| row.links.values());
        let has_schema = |link: &&Link| self.service(&link.app).is_some_and(|service| service.kind != "valkey");
        let attached = links.filter(has_schema).filter_map(|link| link.variable.as_ref());
        // Prisma migrates through DIRECT_URL.
        let named = release.env.keys().filter(|name| name.contains("DATABASE") || *name == "DIRECT_URL");
        let has_own_databases = attached.chain(named).all(|name| plan.own_variables.contains(name));
        plan.migrates || (plan.own_variables.contains("DATABASE_URL") && has_own_databases)
    }

    /// Whether it was made as a preview, and its release command has not run since.
    pub fn is_unmigrated(&self, app: &App, release: ReleaseNumber) -> bool {
        let plan = self.release(&app.name, release).and_then(|row| row.settings.preview.as_ref());
        plan.is_some_and(|plan| plan.is_unmigrated) && !app.been_live.contains(&release)
    }

    /// Drops the side release that a failed build was meant for.
    pub(crate) fn build_failed(&mut self, app: &AppName, build: BuildId) {
        self.tell_of_failed_build(build);
        self.end_side_releases(app, "its build failed", |beside| beside.what == SideReleaseOrigin::Build(build));
    }

    fn deploy_side_release(&mut self, app: &AppName, release: ReleaseNumber, phase: Phase, share: u8) -> DeploymentId {
        let id = DeploymentId(self.next_id());
        let (app, started_at) = (app.clone(), self.header.time);
        self.put_deployment(Deployment {
            restore_point: None,
            writable: None,
            superseded_by: None,
            replaces_unhealthy: false,
            adopted: Default::default(),
            is_preview: self.is_preview_share(share),
            is_unchecked: false,
            base_images: pontoon_model::BaseImages::Current,
            user: self.actor.clone(),
            id,
            app,
            release,
            started_at,
            version: 0,
            phase,
        });
        id
    }

    /// Ends a side release and its deployment.
    fn stop_side_release(&mut self, name: &AppName, deployment: DeploymentId, reason: &str) {
        self.end_side_releases(name, reason, |beside| beside.deployment() == Some(deployment));
        // `end_side_releases` leaves the app's own deployment alone, which this is if it was being promoted.
        if let Some(row) = self.deployments.get(&deployment).filter(|row| !row.phase.is_over()).cloned() {
            let reason = if self.undo.contains_key(&row.id) { self.undo_settings(&row, reason) } else { reason.into() };
            let phase = Phase::Failed { at: self.header.time, reason, last_lines: Vec::new() };
            self.end_deployment(Deployment::clone(&row), phase);
        }
    }

    /// Removes the side releases that `is_gone` selects. Their servos leave the routes at once, and their deployments end for
    /// `reason`, except the app's own deployment.
    pub(crate) fn end_side_releases(&mut self, app: &AppName, reason: &str, is_gone: impl Fn(&SideRelease) -> bool) {
        let (gone, left): (Vec<SideRelease>, Vec<SideRelease>) =
            self.edge.beside_of(app).iter().cloned().partition(is_gone);
        if gone.is_empty() {
            return;
        }
        self.put_side_releases(app, left);
        let own = self.apps.get(app).and_then(|row| row.deployment);
        for id in gone.iter().filter_map(SideRelease::deployment).filter(|id| Some(*id) != own) {
            if let Some(row) = self.deployments.get(&id).filter(|row| !row.phase.is_over()).cloned() {
                let at = self.header.time;
                let phase = match row.phase.switched() {
                    Some(_) => Phase::Done { at },
                    _ => Phase::Failed { at, reason: reason.to_owned(), last_lines: Vec::new() },
                };
                self.put_deployment(Deployment { phase, ..Deployment::clone(&row) });
            }
        }
    }

    /// Opens a side release to requests, because all its servos are ready.
    pub(crate) fn open_side_release(&mut self, app: &AppName, deployment: DeploymentId) {
        let mut all = self.edge.beside_of(app).to_vec();
        for beside in &mut all {
            match &mut beside.what {
                SideReleaseOrigin::Release { deployment: of, serving, .. } if *of == deployment => *serving = true,
                _ => {}
            }
        }
        self.put_side_releases(app, all);
    }

    pub(crate) fn check_share(
        &self,
        app: &App,
        share: u8,
        count: Option<u32>,
        is_itself: impl Fn(&SideRelease) -> bool,
    ) -> Result<(), Rejected> {
        if share > SideRelease::MOST_SHARE {
            return Err(Rejected::invalid(format!(
                "a traffic share of {share} % is not valid; give 1 to {} %, or promote the release to send it all \
                 requests",
                SideRelease::MOST_SHARE
            )));
        }
        if count.is_some_and(|count| count == 0 || count > MAX_COUNT) {
            return Err(Rejected::invalid(format!("a preview or canary may have 1 to {MAX_COUNT} servos")));
        }
        if share > 0 && app.live.is_none() {
            return Err(nothing_live(&app.name));
        }
        if share > 0 && self.has_adopted_volumes(&app.name) {
            return Err(Rejected::conflict(format!(
                "{0} keeps files in volumes, which a canary would not have; deploy it without one. `pontoon volume show \
                 --app {0}` lists them",
                app.name
            )));
        }
        if !self.edge.beside_of(&app.name).iter().any(&is_itself) {
            self.check_limits(app, count.unwrap_or(1))?;
        }
        let other = self.edge.beside_of(&app.name).iter().find(|beside| beside.share > 0 && !is_itself(beside));
        match other.filter(|_| share > 0) {
            Some(other) => Err(Rejected::conflict(format!(
                "{} of {} is already a canary; stop or promote it first",
                other.release().map_or_else(|| "a build".to_owned(), |number| number.to_string()),
                app.name
            ))),
            None => Ok(()),
        }
    }

    fn has_adopted_volumes(&self, app: &AppName) -> bool {
        self.live_release(app).is_some_and(|live| !live.settings.adopted.is_empty())
    }

    pub(crate) fn check_room(&self, app: &AppName, now: usize) -> Result<(), Rejected> {
        if now < SideRelease::MOST {
            return Ok(());
        }
        Err(Rejected::conflict(format!("{app} has {now} previews and canaries; stop one with `pontoon preview stop`")))
    }

    /// Refuses a side release whose host name belongs to an app or a domain already.
    pub(crate) fn check_own_host(&self, app: &AppName, release: ReleaseNumber) -> Result<(), Rejected> {
        let label = pontoon_model::side_release::label(app, release);
        if let Ok(other) = label.parse::<AppName>()
            && self.apps.contains_key(&other)
        {
            return Err(Rejected::conflict(format!(
                "{release} of {app} would get the host name of app {other}; destroy that app, or deploy again for another number"
            )));
        }
        let host = host_of_beside(self, app, release);
        let from = host.parse::<Domain>().ok().and_then(|first| self.edge.domains.range(first..).next());
        match from.filter(|(domain, _)| domain.host() == host) {
            Some((_, row)) => Err(Rejected::conflict(format!(
                "{release} of {app} would get the host name {host}, which is a domain of {}; remove that domain first",
                row.app
            ))),
            None => Ok(()),
        }
    }

    /// Refuses a new app whose name is that of another app's preview, or whose previews would have the names of other apps.
    pub(super) fn check_labels(&self, name: &AppName) -> Result<(), Rejected> {
        if self.predates_side_releases() {
            return Ok(());
        }
        if let Some((app, release)) = release_at(self, name.as_str()).filter(|(app, _)| self.apps.contains_key(app)) {
            return Err(Rejected::conflict(format!(
                "{name} is the preview host name of {release} of app {app}; choose another name"
            )));
        }
        let is_preview = |other: &AppName| of_label(other.as_str()).is_some_and(|(app, _)| app == *name);
        let previews = format!("{name}--v");
        // If the name is too long for a release number, no such app can exist.
        let Ok(first) = previews.parse::<AppName>() else { return Ok(()) };
        let mut near = self.apps.range(first..).take_while(|(other, _)| other.as_str().starts_with(&previews));
        match near.find(|(other, _)| is_preview(other)) {
            Some(_) => Err(Rejected::conflict(format!(
                "a release of {name} would get the host name of another app; choose another name"
            ))),
            None => Ok(()),
        }
    }

    /// Replaces the list of an app's side releases.
    pub(crate) fn put_side_releases(&mut self, app: &AppName, all: Vec<SideRelease>) {
        let version = self.header.index;
        let row = (!all.is_empty()).then(|| SideReleasesRow { app: app.clone(), version, all });
        self.write_side_releases(app, row);
    }
}

pub(crate) fn check_web<'a>(
    app: &AppName,
    mut processes: impl Iterator<Item = &'a ProcessName>,
) -> Result<(), Rejected> {
    let web = ProcessName::web();
    if processes.any(|process| *process == web) {
        return Ok(());
    }
    Err(Rejected::invalid(format!(
        "only web processes can run in a preview or canary, and this version of {app} has none"
    )))
}

/// Whether a release was built as a preview with variables of its own.
pub(crate) fn has_own_variables(release: &Release) -> bool {
    release.settings.preview.as_ref().is_some_and(|plan| !plan.own_variables.is_empty())
}

/// Two releases must not write to the same files, and a side release inherits no grant.
pub(crate) fn refuse_beside(app: &AppName, settings: &ReleaseSettings) -> Result<(), Rejected> {
    if let Some(privilege) = settings.container.host.privileges().next() {
        return Err(Rejected::conflict(format!(
            "this release of {app} needs {privilege} of its host, and previews and canaries get no grants; deploy it as the live release"
        )));
    }
    match settings.volumes.is_empty() {
        true => Ok(()),
        false => Err(Rejected::conflict(format!(
            "{app} has volumes, which only one release can use at a time; deploy the other one as a separate app"
        ))),
    }
}
