//! Read access to the state.

use std::ops::Bound;
use std::sync::Arc;

use pontoon_model::{
    ApiToken, App, AppName, AutoscaleRow, BackupsRow, Balancer, BalancerName, BlobRef, Build, BuildId, BuildState,
    ChosenTiming, Controller, ControllerId, Count, Deployment, DeploymentId, Desired, Digest, Host, HostName,
    HostState, JobRun, JobsRow, LogDrainsRow, MemoryBytes, OtherArchitecture, PoolRow, ProcessName, Release,
    ReleaseNumber, ReleaseReason, RouteVersion, Scale, Servo, ServoId, SideRelease, Timestamp, TokenId, WebhooksRow,
};

use super::retention::KEPT_PER_APP;
use super::{Acme, Edge, Settings, State, Trust};

impl State {
    /// Raft index of the last applied entry.
    pub fn index(&self) -> u64 {
        self.header.index
    }

    /// Time of the last applied entry.
    pub fn time(&self) -> Timestamp {
        self.header.time
    }

    /// Raft index of the last change of any route.
    pub fn route_version(&self) -> RouteVersion {
        self.header.route_version
    }

    /// Raft index of the last change that may affect a plan. A change of labels, for example, does not.
    pub fn plan_version(&self) -> u64 {
        self.unsettled.changed.0
    }

    /// Raft index of the last change of a host's row.
    pub(crate) fn hosts_version(&self) -> u64 {
        self.unsettled.hosts_changed.0
    }

    pub fn settings(&self) -> &Settings {
        &self.header.settings
    }

    /// See [`crate::level`].
    pub fn feature_level(&self) -> u32 {
        self.header.feature_level
    }

    /// Index of the newest entry with a forgotten answer: controllers' keys that were made before it are refused.
    pub fn answers_forgotten_upto(&self) -> u64 {
        self.answers.forgotten_upto()
    }

    /// The Raft timing that the leader chose, if it has.
    pub fn chosen_timing(&self) -> Option<ChosenTiming> {
        self.timing
    }

    /// The members of the cluster and their certificate authority. If the pointer is the same as before, nothing has changed.
    pub fn trust(&self) -> &Arc<Trust> {
        &self.trust
    }

    /// ACME settings, account and orders. If the pointer is the same as before, nothing has changed.
    pub fn acme(&self) -> &Arc<Acme> {
        &self.acme
    }

    /// Everything balancers know besides the routes. If the pointer is the same as before, nothing has changed.
    pub fn edge(&self) -> &Arc<Edge> {
        &self.edge
    }

    /// All apps, by name.
    pub fn apps(&self) -> impl Iterator<Item = &Arc<App>> {
        self.apps.values()
    }

    pub fn app(&self, name: &AppName) -> Option<&Arc<App>> {
        self.apps.get(name)
    }

    /// An app's releases, oldest first.
    pub fn releases(&self, app: &AppName) -> impl DoubleEndedIterator<Item = &Arc<Release>> {
        let (first, last) = ((app.clone(), ReleaseNumber(0)), (app.clone(), ReleaseNumber(u32::MAX)));
        self.releases.range((Bound::Included(first), Bound::Included(last))).map(|(_, release)| release)
    }

    pub fn release(&self, app: &AppName, number: ReleaseNumber) -> Option<&Arc<Release>> {
        self.releases.get(&(app.clone(), number))
    }

    /// The release that was made from a build.
    pub fn release_of_build(&self, app: &AppName, build: BuildId) -> Option<&Arc<Release>> {
        self.releases(app).rev().find(|release| release.reason == ReleaseReason::Deploy { build })
    }

    /// All builds, oldest first.
    pub fn builds(&self) -> impl Iterator<Item = &Arc<Build>> {
        self.builds.values()
    }

    pub fn build(&self, id: BuildId) -> Option<&Arc<Build>> {
        self.builds.get(&id)
    }

    /// All deployments, oldest first.
    pub fn deployments(&self) -> impl DoubleEndedIterator<Item = &Arc<Deployment>> {
        self.deployments.values()
    }

    pub fn deployment(&self, id: DeploymentId) -> Option<&Arc<Deployment>> {
        self.deployments.get(&id)
    }

    /// The newest deployment of a release.
    pub fn deployment_of(&self, app: &AppName, release: ReleaseNumber) -> Option<&Arc<Deployment>> {
        self.deployments().rev().find(|deployment| deployment.app == *app && deployment.release == release)
    }

    /// The deployment that a release was made for; its later ones are restarts. `None` if that one may have been deleted.
    pub fn first_deployment_of(&self, app: &AppName, release: ReleaseNumber) -> Option<&Arc<Deployment>> {
        let oldest = self.deployments().find(|deployment| deployment.app == *app && deployment.release == release)?;
        let over = || self.unsettled.over_deployments(app);
        let may_follow_a_deleted_one = over().count() >= KEPT_PER_APP && over().next() == Some(oldest.id);
        (!may_follow_a_deleted_one).then_some(oldest)
    }

    /// An app's newest deployment that is over.
    pub fn newest_over(&self, app: &AppName) -> Option<&Arc<Deployment>> {
        self.unsettled.over_deployments(app).next_back().and_then(|id| self.deployment(id))
    }

    /// All servos, by id.
    pub fn servos(&self) -> impl Iterator<Item = &Arc<Servo>> {
        self.servos.values()
    }

    pub fn servo(&self, id: ServoId) -> Option<&Arc<Servo>> {
        self.servos.get(&id)
    }

    /// An app's servos, by id.
    pub fn servos_of(&self, app: &AppName) -> impl Iterator<Item = &Arc<Servo>> {
        let (first, last) = ((app.clone(), ServoId(0)), (app.clone(), ServoId(u64::MAX)));
        self.servos_by_app
            .range((Bound::Included(first), Bound::Included(last)))
            .filter_map(|(_, id)| self.servos.get(id))
    }

    /// A host's servos, by id.
    pub fn servos_on(&self, host: &HostName) -> impl Iterator<Item = &Arc<Servo>> {
        let (first, last) = ((host.clone(), ServoId(0)), (host.clone(), ServoId(u64::MAX)));
        self.servos_by_host
            .range((Bound::Included(first), Bound::Included(last)))
            .filter_map(|(_, id)| self.servos.get(id))
    }

    /// All hosts, by name.
    pub fn hosts(&self) -> impl Iterator<Item = &Arc<Host>> {
        self.hosts.values()
    }

    /// All hosts except those of revoked machines.
    pub fn hosts_that_belong(&self) -> impl Iterator<Item = &Arc<Host>> {
        self.hosts().filter(|host| !host.is_shut_out())
    }

    /// How many hosts there are.
    pub fn host_count(&self) -> usize {
        self.hosts.len()
    }

    /// How many balancers there are.
    pub fn balancer_count(&self) -> usize {
        self.balancers.len()
    }

    pub fn host(&self, name: &HostName) -> Option<&Arc<Host>> {
        self.hosts.get(name)
    }

    pub fn host_is(&self, name: &HostName, state: HostState) -> bool {
        self.hosts.get(name).is_some_and(|host| host.state == state)
    }

    pub fn is_lost_or_removed(&self, name: &HostName) -> bool {
        self.hosts.get(name).is_none_or(|host| host.state == HostState::Lost)
    }

    /// Whether the servos of a host are to run elsewhere.
    pub fn is_left(&self, name: &HostName) -> bool {
        self.hosts.get(name).is_some_and(|host| host.is_left())
    }

    /// How much memory of a host is reserved by servos.
    pub fn reserved_memory(&self, host: &HostName) -> MemoryBytes {
        let servos = self.unsettled.reserved.get(host).copied().unwrap_or_default();
        let spent = self.unsettled.spent.get(host).filter(|_| !self.predates_spent_one_offs());
        let builds = self.builds_on(host).map(|build| self.reserved_for(build)).sum();
        servos - spent.copied().unwrap_or_default() + builds
    }

    pub(crate) fn reserved_for(&self, build: &Build) -> MemoryBytes {
        if self.predates_idle_memory() { build.usual_memory() } else { MemoryBytes(0) }
    }

    /// The builds that run on a host.
    pub fn builds_on<'a>(&'a self, host: &'a HostName) -> impl Iterator<Item = &'a Arc<Build>> {
        let open = self.unsettled.builds.iter().filter_map(|id| self.builds.get(id));
        open.filter(|build| matches!(build.state, BuildState::Running { .. }) && build.host.as_ref() == Some(host))
    }

    /// The newest runs of a job, oldest first.
    pub fn runs_of(&self, app: &AppName, job: &str) -> &[JobRun] {
        self.jobs.get(app).and_then(|row| row.runs.get(job)).map_or(&[], Vec::as_slice)
    }

    /// The apps whose number of servos follows their load.
    pub fn autoscale(&self) -> impl Iterator<Item = &Arc<AutoscaleRow>> {
        self.autoscale.values()
    }

    pub fn autoscale_of(&self, app: &AppName) -> Option<&Arc<AutoscaleRow>> {
        self.autoscale.get(app)
    }

    /// Whether an app has no `web` servos because it had no requests.
    pub fn is_asleep(&self, app: &App) -> bool {
        let (web, row) = (ProcessName::web(), self.autoscale.get(&app.name));
        let rules = row.and_then(|row| row.rules.get(&web));
        rules.is_some_and(|rules| rules.sleep_after_s.is_some()) && app.scale_of(&web).count.total() == 0
    }

    /// The pools of rented machines.
    pub fn pools(&self) -> impl Iterator<Item = &Arc<PoolRow>> {
        self.pools.values()
    }

    pub fn pool(&self, name: &str) -> Option<&Arc<PoolRow>> {
        self.pools.get(name)
    }

    pub fn live_release(&self, app: &AppName) -> Option<&Arc<Release>> {
        self.release(app, self.app(app)?.live?.release)
    }

    /// The log drains; `None` if there are none.
    pub fn log_drains(&self) -> Option<&Arc<LogDrainsRow>> {
        self.log_drains.as_ref()
    }

    /// The cluster's own backups; `None` if it makes none.
    pub fn backups(&self) -> Option<&Arc<BackupsRow>> {
        self.backups.as_ref()
    }

    pub fn backup_writer(&self) -> &pontoon_model::BackupWriter {
        &self.header.backup_writer
    }

    /// The webhooks with the notices for them; `None` if there are none.
    pub fn webhooks(&self) -> Option<&Arc<WebhooksRow>> {
        self.webhooks.as_ref()
    }

    /// A one-off that has ended and is gone.
    pub fn ended_one_off(&self, app: &AppName, id: ServoId) -> Option<&Servo> {
        self.runs_of(app, JobsRow::ONE_OFFS).iter().filter_map(|run| run.row.as_deref()).find(|servo| servo.id == id)
    }

    /// All balancers, by name.
    pub fn balancers(&self) -> impl Iterator<Item = &Arc<Balancer>> {
        self.balancers.values()
    }

    pub fn balancer(&self, name: &BalancerName) -> Option<&Arc<Balancer>> {
        self.balancers.get(name)
    }

    /// All controllers that have announced themselves, by id.
    pub fn controllers(&self) -> impl Iterator<Item = &Arc<Controller>> {
        self.controllers.values()
    }

    pub fn controller(&self, id: ControllerId) -> Option<&Arc<Controller>> {
        self.controllers.get(&id)
    }

    /// All API tokens, by id.
    pub fn api_tokens(&self) -> impl Iterator<Item = &Arc<ApiToken>> {
        self.api_tokens.values()
    }

    pub fn has_api_tokens(&self) -> bool {
        !self.api_tokens.is_empty()
    }

    pub fn api_token(&self, id: TokenId) -> Option<&Arc<ApiToken>> {
        self.api_tokens.get(&id)
    }

    /// The API token of this hash.
    pub fn api_token_of(&self, hash: &Digest) -> Option<&Arc<ApiToken>> {
        self.tokens_by_hash.get(hash)
    }

    /// Whether a servo counts as ready for people: it should run and is up. The last report of a lost host says nothing.
    pub fn is_ready(&self, servo: &Servo) -> bool {
        servo.desired.is_run() && servo.status.is_up() && !self.host_is(&servo.host, HostState::Lost)
    }

    /// Whether a servo belongs to the live deployment, or to one that is replacing its servos one by one.
    pub fn is_live(&self, servo: &Servo) -> bool {
        self.apps.get(&servo.app).is_some_and(|app| self.is_live_of(app, servo))
    }

    /// Like [`State::is_live`], if the caller has the row of the app already.
    pub fn is_live_of(&self, app: &App, servo: &Servo) -> bool {
        let mixed = |id: DeploymentId| self.deployments.get(&id).is_some_and(|deployment| deployment.phase.is_mixed());
        servo.one_off.is_none()
            && (app.live.is_some_and(|live| live.deployment == servo.deployment)
                || (app.deployment == Some(servo.deployment) && mixed(servo.deployment)))
    }

    /// Whether balancers route requests or connections to a process type.
    pub fn is_reached(&self, app: &AppName, process: &ProcessName) -> bool {
        *process == ProcessName::web() || (process.is_tcp() && self.edge.port_of(app, process).is_some())
    }

    /// The side release that a deployment belongs to.
    pub fn beside(&self, app: &AppName, deployment: DeploymentId) -> Option<&SideRelease> {
        self.edge.beside_of(app).iter().find(|beside| beside.deployment() == Some(deployment))
    }

    /// Wanted number and size of the servos of a process type in one deployment of an app. Side releases run only `web`, unless they
    /// say otherwise: a second set of background workers would process the same jobs.
    pub fn scale_of(&self, app: &App, deployment: DeploymentId, process: &ProcessName) -> Scale {
        let scale = app.scale_of(process);
        match self.beside(&app.name, deployment).filter(|_| app.deployment != Some(deployment)) {
            None => scale,
            Some(beside) => {
                let count = match *process == ProcessName::web() {
                    true => beside.wanted(scale.count.total()),
                    false => self.own_count(&app.name, beside, process),
                };
                Scale { count: Count::anywhere(count), size: scale.size }
            }
        }
    }

    /// How many servos of a background process a preview wants.
    fn own_count(&self, app: &AppName, beside: &SideRelease, process: &ProcessName) -> u32 {
        let release = beside.release().and_then(|number| self.release(app, number));
        let plan = release.and_then(|release| release.settings.preview.as_ref());
        plan.and_then(|plan| plan.processes.get(process)).copied().unwrap_or_default()
    }

    /// Whether a servo belongs to a side release that takes requests.
    pub fn is_beside(&self, servo: &Servo) -> bool {
        servo.one_off.is_none()
            && servo.process == ProcessName::web()
            && self.beside(&servo.app, servo.deployment).is_some_and(SideRelease::is_serving)
    }

    /// Whether a servo is in the routes.
    pub fn is_routed(&self, servo: &Servo) -> bool {
        self.is_reached(&servo.app, &servo.process)
            && servo.takes_requests()
            && (self.is_live(servo) || self.is_beside(servo))
    }

    /// One word for the state of a servo: the status that its agent reported, unless it is stopping, draining or lost.
    pub fn servo_word(&self, servo: &Servo) -> &'static str {
        match servo.desired {
            Desired::Stop => "stopping",
            Desired::Drain { .. } if servo.one_off.is_none() => "draining",
            _ if self.host_is(&servo.host, HostState::Lost) => "lost",
            _ => servo.status.word(),
        }
    }

    /// Every blob that the state refers to: bundles of releases; sources, bundles and logs of builds.
    pub fn blobs(&self) -> impl Iterator<Item = BlobRef> {
        self.with_trash().flat_map(Self::own_blobs)
    }

    fn own_blobs(&self) -> impl Iterator<Item = BlobRef> {
        let mut architectures = self.hosts_that_belong().filter_map(|host| host.facts.architecture.as_ref());
        let first = architectures.next();
        // Then releases may have to be built for another one.
        let are_mixed = architectures.any(|other| Some(other) != first);
        let builds = self.builds.values().flat_map(move |build| {
            // Without its release, a bundle is of no use.
            let has_release = |bundle: &BlobRef| self.releases(&build.app).any(|release| release.bundle == *bundle);
            let bundle = build.bundle().filter(has_release);
            let ended = matches!(build.state, BuildState::Ended { .. });
            // An uploaded image has only one architecture.
            let needs_source = !ended || (are_mixed && bundle.is_some() && build.settings.architecture.is_none());
            [needs_source.then_some(build.source), bundle, build.settings.build_log].into_iter().flatten()
        });
        self.releases.values().flat_map(|release| release.blobs()).chain(builds)
    }

    /// The sources of services, from which copies and standbys are built. Earlier versions have deleted them, so unlike
    /// [`State::blobs`] they may be missing.
    pub fn service_sources(&self) -> impl Iterator<Item = BlobRef> {
        let is_live =
            |build: &&Arc<Build>| self.live_release(&build.app).is_some_and(|live| Some(live.bundle) == build.bundle());
        self.builds.values().filter(|build| build.settings.service.is_some()).filter(is_live).map(|build| build.source)
    }

    /// All that controllers and backups keep: [`State::blobs`], [`State::service_sources`], and the sources that
    /// can be deployed again without an upload.
    pub fn kept_blobs<Digests: FromIterator<Digest>>(&self) -> Digests {
        self.blobs()
            .chain(self.with_trash().flat_map(Self::service_sources))
            .chain(self.with_trash().flat_map(Self::sources_to_deploy_again))
            .map(|blob| blob.digest)
            .collect()
    }

    /// The last build of an app that ran and has ended.
    pub(crate) fn last_build(&self, app: &AppName) -> Option<&Arc<Build>> {
        let mut ended = self.unsettled.ended_builds(app).rev().filter_map(|id| self.build(id));
        ended.find(|build| build.host.is_some() && build.settings.rebuilds.is_none())
    }

    /// The newest build that made this bundle.
    pub fn build_of(&self, app: &AppName, bundle: Digest) -> Option<&Arc<Build>> {
        let mut ended = self.unsettled.ended_builds(app).rev().filter_map(|id| self.build(id));
        ended.find(|build| build.bundle().is_some_and(|made| made.digest == bundle))
    }

    /// The build that makes a release for another architecture, or made it: there is one at most.
    pub(crate) fn rebuild(&self, app: &AppName, wanted: &OtherArchitecture) -> Option<&Arc<Build>> {
        let open = self.unsettled.builds.iter().rev().copied();
        let mut builds = open.chain(self.unsettled.ended_builds(app).rev()).filter_map(|id| self.build(id));
        builds.find(|build| build.app == *app && build.settings.rebuilds.as_ref() == Some(wanted))
    }
}
