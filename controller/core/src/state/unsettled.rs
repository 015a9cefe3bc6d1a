//! The index of what the planner has to check. It is updated with each row, so the cost of a pass depends on what needs work, not
//! on the size of the cluster.
//!
//! An app is unsettled while the planner might change something about it. The set may contain apps that need nothing, which only
//! costs time. It must never lack one that does: `plan::plan_everything` and a property test check that.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use pontoon_model::{
    App, AppName, Build, BuildId, BuildState, Deployment, DeploymentId, HostName, MemoryBytes, ProcessName, Servo,
    ServoId, ServoStatus, SiteName,
};

use super::State;
use super::progress::is_coming_up;
use super::retention::{KEPT_PER_APP, surplus_releases};
use super::tables::sorted_by_name;

/// Never serialized; [`State::rebuild_indexes`] recomputes it.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Unsettled {
    /// Apps that may need a change.
    pub apps: OrdSet<AppName>,
    /// Builds that have not ended.
    pub builds: OrdSet<BuildId>,
    /// Servos that are draining or stopping.
    pub leaving: OrdSet<ServoId>,
    /// Servos that should run but are not up yet.
    pub coming_up: OrdSet<ServoId>,
    /// Memory reserved by servos, by host.
    pub reserved: OrdMap<HostName, MemoryBytes>,
    /// The part of `reserved` that belongs to one-offs which have ended, and are only kept for their output.
    pub spent: OrdMap<HostName, MemoryBytes>,
    /// Servos that should run, counted by site and process type, without one-offs.
    groups: OrdMap<(AppName, DeploymentId), Arc<Vec<Group>>>,
    ended_builds: OrdSet<(AppName, BuildId)>,
    over_deployments: OrdSet<(AppName, DeploymentId)>,
    /// The last change that may affect a plan.
    pub changed: Stamp,
    /// The last change of a host.
    pub hosts_changed: Stamp,
}

/// The Raft index of a change. Ignored when states are compared, because a state that was read from a snapshot has the same rows
/// but another history.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Stamp(pub u64);

impl PartialEq for Stamp {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// The number of servos of a process type in one site that should run.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Group {
    process: ProcessName,
    site: SiteName,
    healthy: u32,
    /// Servos to replace: on hosts that are lost or being drained, not started by their host, or with a failing health check.
    lost: u32,
}

/// Whether a servo may need a replacement.
fn is_lost(servo: &Servo, is_host_left: bool) -> bool {
    is_host_left || servo.could_not_start() || matches!(servo.status, ServoStatus::Unhealthy { .. })
}

fn range_of<Id: Ord>(app: &AppName, first: Id, last: Id) -> RangeInclusive<(AppName, Id)> {
    (app.clone(), first)..=(app.clone(), last)
}

impl Unsettled {
    /// An app's ended builds, oldest first.
    pub fn ended_builds(&self, app: &AppName) -> impl DoubleEndedIterator<Item = BuildId> {
        self.ended_builds.range(range_of(app, BuildId(0), BuildId(u64::MAX))).map(|(_, id)| *id)
    }

    /// An app's deployments that are over, oldest first.
    pub fn over_deployments(&self, app: &AppName) -> impl DoubleEndedIterator<Item = DeploymentId> {
        self.over_deployments.range(range_of(app, DeploymentId(0), DeploymentId(u64::MAX))).map(|(_, id)| *id)
    }

    fn groups(&self, app: &AppName) -> impl Iterator<Item = (DeploymentId, &Arc<Vec<Group>>)> {
        let range = self.groups.range(range_of(app, DeploymentId(0), DeploymentId(u64::MAX)));
        range.map(|((_, deployment), groups)| (*deployment, groups))
    }

    /// Changes the counts of the servo's group, and removes the group if it is empty then.
    fn count(&mut self, servo: &Servo, change: impl FnOnce(&mut Group)) {
        let key = (servo.app.clone(), servo.deployment);
        let groups = Arc::make_mut(self.groups.entry(key.clone()).or_default());
        let place = groups.binary_search_by(|group| (&group.process, &group.site).cmp(&(&servo.process, &servo.site)));
        let at = place.unwrap_or_else(|at| {
            let (process, site) = (servo.process.clone(), servo.site.clone());
            groups.insert(at, Group { process, site, healthy: 0, lost: 0 });
            at
        });
        change(&mut groups[at]);
        if groups[at].healthy == 0 && groups[at].lost == 0 {
            groups.remove(at);
            if groups.is_empty() {
                self.groups.remove(&key);
            }
        }
    }

    fn add(&mut self, servo: &Servo, lost: bool) {
        if is_coming_up(servo) {
            self.coming_up.insert(servo.id);
        }
        if !servo.desired.is_run() {
            self.leaving.insert(servo.id);
        } else if servo.one_off.is_none() {
            self.count(servo, |group| *if is_lost(servo, lost) { &mut group.lost } else { &mut group.healthy } += 1);
        }
        for sums in self.sums_with(servo) {
            let sum = sums.entry(servo.host.clone()).or_default();
            *sum = *sum + servo.size.memory;
        }
    }

    fn remove(&mut self, servo: &Servo, lost: bool) {
        self.coming_up.remove(&servo.id);
        if !servo.desired.is_run() {
            self.leaving.remove(&servo.id);
        } else if servo.one_off.is_none() {
            self.count(servo, |group| *if is_lost(servo, lost) { &mut group.lost } else { &mut group.healthy } -= 1);
        }
        for sums in self.sums_with(servo) {
            let Some(sum) = sums.get_mut(&servo.host) else { continue };
            *sum = *sum - servo.size.memory;
            if *sum == MemoryBytes::default() {
                sums.remove(&servo.host);
            }
        }
    }

    /// The sums that include the servo's memory.
    fn sums_with(&mut self, servo: &Servo) -> impl Iterator<Item = &mut OrdMap<HostName, MemoryBytes>> {
        let is_spent =
            servo.one_off.is_some() && !servo.desired.is_run() && matches!(servo.status, ServoStatus::Exited(_));
        [&mut self.reserved].into_iter().chain(is_spent.then_some(&mut self.spent))
    }

    fn add_build(&mut self, build: &Build) {
        if matches!(build.state, BuildState::Ended { .. }) {
            self.ended_builds.insert((build.app.clone(), build.id));
        } else {
            self.builds.insert(build.id);
        }
    }

    fn add_deployment(&mut self, row: &Deployment) {
        if row.phase.is_over() {
            self.over_deployments.insert((row.app.clone(), row.id));
        }
    }
}

/// Called by the functions in `tables.rs` whenever they write a row.
impl State {
    /// Records that this entry changes something that plans depend on.
    pub(crate) fn touch_plan(&mut self) {
        self.unsettled.changed = Stamp(self.header.index);
    }

    /// A servo's row was `old` and is now `new`; either may be missing.
    pub(super) fn index_servo(&mut self, old: Option<&Servo>, new: Option<&Servo>) {
        let is_lost = |state: &Self, servo: &Servo| state.is_left(&servo.host);
        if let Some(old) = old {
            let lost = is_lost(self, old);
            self.unsettled.remove(old, lost);
        }
        if let Some(new) = new {
            let lost = is_lost(self, new);
            self.unsettled.add(new, lost);
        }
        if let Some(servo) = new.or(old) {
            self.reconsider(&servo.app);
        }
        self.touch_plan();
    }

    /// A host is to be left, or not any more ([`State::is_left`]). Called before the new row is written.
    pub(super) fn index_host(&mut self, name: &HostName, was_lost: bool, is_lost: bool) {
        self.touch_plan();
        self.unsettled.hosts_changed = self.unsettled.changed;
        if was_lost == is_lost {
            return;
        }
        let servos: Vec<_> = self.servos_on(name).cloned().collect();
        for servo in &servos {
            self.unsettled.remove(servo, was_lost);
            self.unsettled.add(servo, is_lost);
        }
        servos.iter().for_each(|servo| self.reconsider(&servo.app));
    }

    /// An app's row was `old` and is now `new`, or gone.
    pub(super) fn index_app(&mut self, old: Option<&App>, new: Option<&App>, name: &AppName) {
        // Most changes of an app do not matter to the planner, such as labels and environment. The cron scheduler
        // follows the same version.
        let same = match (old, new) {
            (Some(old), Some(new)) => {
                (old.live, old.deployment, &old.scale, &old.been_live, &old.jobs)
                    == (new.live, new.deployment, &new.scale, &new.been_live, &new.jobs)
            }
            (old, new) => old.is_none() && new.is_none(),
        };
        if !same {
            self.reconsider(name);
            self.touch_plan();
        }
    }

    /// A release was added or removed.
    pub(super) fn index_release(&mut self, app: &AppName) {
        self.reconsider(app);
        self.touch_plan();
    }

    /// A build's row is now `new`, or gone.
    pub(super) fn index_build(&mut self, app: &AppName, id: BuildId, new: Option<&Build>) {
        self.unsettled.builds.remove(&id);
        self.unsettled.ended_builds.remove(&(app.clone(), id));
        if let Some(new) = new {
            self.unsettled.add_build(new);
        }
        self.reconsider(app);
        self.touch_plan();
    }

    /// The side releases of an app changed.
    pub(super) fn index_side_releases(&mut self, app: &AppName) {
        self.reconsider(app);
        self.touch_plan();
    }

    /// A deployment's row is now `new`, or gone.
    pub(super) fn index_deployment(&mut self, app: &AppName, id: DeploymentId, new: Option<&Deployment>) {
        self.unsettled.over_deployments.remove(&(app.clone(), id));
        if let Some(new) = new {
            self.unsettled.add_deployment(new);
        }
        self.reconsider(app);
        self.touch_plan();
    }

    /// Recomputes this index from the tables.
    pub(super) fn rebuild_unsettled(&mut self) {
        let stamp = Stamp(self.header.index);
        let mut fresh = Unsettled { changed: stamp, hosts_changed: stamp, ..Unsettled::default() };
        let lost: BTreeSet<_> = self.hosts.values().filter(|host| host.is_left()).map(|host| &host.name).collect();
        // In order of host and then app, so that most lookups hit what is already in the processor's cache.
        let servos = sorted_by_name(self.servos.values().map(|servo| (&servo.host, servo)));
        servos.for_each(|(host, servo)| fresh.add(servo, lost.contains(host)));
        self.builds.values().for_each(|build| fresh.add_build(build));
        self.deployments.values().for_each(|row| fresh.add_deployment(row));
        self.unsettled = fresh;
        let names: Vec<_> = self.apps.keys().cloned().collect();
        names.iter().for_each(|name| self.reconsider(name));
    }

    pub(super) fn reconsider(&mut self, name: &AppName) {
        if self.is_unsettled(name) {
            self.unsettled.apps.insert(name.clone());
        } else {
            self.unsettled.apps.remove(name);
        }
    }

    fn is_unsettled(&self, name: &AppName) -> bool {
        let Some(app) = self.apps.get(name) else { return false };
        app.deployment.is_some()
            || app.live.and_then(|live| self.deployments.get(&live.deployment)).is_some_and(|row| row.phase.before().is_some())
            // Side releases are rare, so their apps are checked in every pass instead of counting their servos here.
            || self.edge.beside.contains_key(name)
            || !surplus_releases(self, app).is_empty()
            || self.unsettled.ended_builds(name).count() > KEPT_PER_APP
            || self.unsettled.over_deployments(name).count() > KEPT_PER_APP
            || !self.has_wanted_servos(app)
            || super::groups::is_apart(self, name)
    }

    /// Whether exactly the wanted servos of the live deployment should run, all on hosts that are not lost.
    fn has_wanted_servos(&self, app: &App) -> bool {
        let live = app.live.map(|live| live.deployment);
        if self.unsettled.groups(&app.name).any(|(deployment, _)| Some(deployment) != live) {
            return false;
        }
        let Some(release) = app.live.and_then(|live| self.release(&app.name, live.release)) else { return true };
        let groups = self.unsettled.groups(&app.name).next().map_or(&[][..], |(_, groups)| groups);
        release.processes.keys().all(|process| {
            let scale = app.scale_of(process);
            let of_process = || groups.iter().filter(|group| group.process == *process);
            let healthy_in = |site: &SiteName| of_process().find(|group| group.site == *site).map_or(0, |g| g.healthy);
            of_process().all(|group| group.lost == 0)
                && of_process().map(|group| group.healthy).sum::<u32>() == scale.count.total()
                && scale.count.in_site.iter().all(|(site, wanted)| healthy_in(site) >= *wanted)
        })
    }
}
