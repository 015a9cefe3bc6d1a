//! Decisions about groups: which host they run on, and which servos must be there (docs/decisions/0042).
//!
//! Each service of a group has a servo on the group's host, so that the others find it in Docker's DNS. Only further servos of a service
//! without volumes or grants may run elsewhere.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use pontoon_model::{
    AppName, DeploymentId, Grant, GroupSpec, Host, HostName, HostState, MemoryBytes, ProcessName, Project, ProjectName,
    Release, RuntimeKind, Servo, ServoStatus, Size, StepState,
};

use crate::placement::{self, Refusal, RunsOn, Want};
use crate::state::State;
use crate::state::groups::{is_at_home, is_left_behind};
use crate::state::progress::has_started;

/// Whether a project with these apps is a group. Apps that have volumes of their own keep them, and their hosts.
pub fn would_be_group<'a>(state: &State, name: &ProjectName, apps: impl IntoIterator<Item = &'a AppName>) -> bool {
    match state.project(name) {
        Some(project) if project.group.is_some() => true,
        Some(project) if project.members().next().is_some() => false,
        _ => apps.into_iter().all(|app| state.volumes_of(app).is_none()),
    }
}

/// Why a servo of `release` cannot be on `host`, as far as its project says.
pub(crate) fn refusal(state: &State, host: &Host, want: &Want<'_>, release: &Release) -> Option<Refusal> {
    if !is_granted(state, release, &host.name) {
        return Some(Refusal::Ungranted);
    }
    let (_, group) = state.group_of(want.app)?;
    if !runs_groups(host) {
        return Some(Refusal::Unprivileged);
    }
    (group.host.as_ref() != Some(&host.name) && is_bound(state, want)).then_some(Refusal::Away)
}

pub(crate) fn is_granted(state: &State, release: &Release, host: &HostName) -> bool {
    let grant = || state.project_of(&release.app)?.grant_of(&release.app).filter(|grant| grant.host == *host);
    let access = &release.settings.container.host;
    access.is_empty() || Grant::lacking(grant(), access).is_empty()
}

pub(crate) fn runs_groups(host: &Host) -> bool {
    !host.predates_groups() && host.runtime != RuntimeKind::Process
}

/// Whether the next servo must be on the host of its group.
pub(crate) fn is_bound(state: &State, want: &Want<'_>) -> bool {
    let is_alike = |servo: &&Arc<Servo>| {
        servo.deployment == want.deployment && servo.process == *want.process && servo.one_off.is_none()
    };
    let Some((project, _)) = state.group_of(want.app) else { return false };
    let lacks_links = project.services.len() > 1 && state.links_of(want.app).next().is_none();
    let mut alike = state.servos_of(want.app).filter(is_alike);
    lacks_links || !alike.any(|servo| stays_at_home(state, servo) && !is_unhealthy(servo))
}

fn is_unhealthy(servo: &Servo) -> bool {
    matches!(servo.status, ServoStatus::Unhealthy { .. })
}

/// Whether the other services of its group can go on finding the servo in Docker's DNS.
pub(crate) fn stays_at_home(state: &State, servo: &Servo) -> bool {
    servo.desired.is_run()
        && servo.one_off.is_none()
        && is_at_home(state, servo)
        && !state.host_is(&servo.host, HostState::Lost)
        && !servo.could_not_start()
}

/// Whether the servo was left behind and must go on, because others there that may need it have no successor yet.
pub(crate) fn is_still_needed(state: &State, servo: &Servo) -> bool {
    let Some((_, group)) = state.group_of(&servo.app).filter(|_| is_left_behind(state, servo)) else { return false };
    let has_successor =
        |old: &Arc<Servo>| state.servos_of(&old.app).any(|new| is_at_home(state, new) && has_started(state, new));
    let old = group.left_behind.iter().filter_map(|id| state.servo(*id));
    let mut serving = old.filter(|old| old.one_off.is_none() && old.desired.is_run() && old.status.is_up());
    !state.host_is(&servo.host, HostState::Lost) && !serving.all(has_successor)
}

/// The host that a group should go to now. One with volumes only moves with them.
pub(crate) fn next_host(state: &State, project: &Project) -> Option<HostName> {
    let group = project.group.as_ref()?;
    let is_usable = |host: &HostName| !state.is_left(host) && !has_failed(state, project, host);
    let wanted = match (state.volumes_of(&group.name), project.pinned_to()) {
        (Some(row), _) => row.host.clone(),
        (None, Some(host)) => host.clone(),
        (None, None) if group.host.as_ref().is_some_and(is_usable) => return None,
        (None, None) => best_host(state, project)?,
    };
    Some(wanted).filter(|wanted| group.host.as_ref() != Some(wanted))
}

/// Whether the host cannot start a release that has run before, so that the cause is not in the release.
fn has_failed(state: &State, project: &Project, host: &HostName) -> bool {
    let mut servos = project.members().flat_map(|app| state.servos_of(app)).filter(|servo| servo.host == *host);
    servos.any(|servo| {
        servo.could_not_start() && servo.desired.is_run() && servo.one_off.is_none() && state.is_live(servo)
    })
}

/// If none has room for all services, the deployments of those that are left say so.
fn best_host(state: &State, project: &Project) -> Option<HostName> {
    let steps = project.running_deploy().into_iter().flat_map(|deploy| deploy.steps.values());
    if steps.into_iter().any(|step| step.state == StepState::Building) {
        return None;
    }
    let releases: Vec<_> = project.members().filter_map(|app| next_release(state, app)).collect();
    let (app, process) = (&releases.first()?.app, ProcessName::web());
    let size = Size { memory: MemoryBytes(0), ..Size::default() };
    let want = Want { app, process: &process, deployment: DeploymentId(0), size, site: None, runs_on: RunsOn::Any };
    let has_volumes = releases.iter().any(|release| !release.settings.volumes.is_empty());
    let fits = |host: &&Arc<Host>| {
        placement::refusal(state, host, &want).is_none()
            && runs_groups(host)
            && !has_failed(state, project, &host.name)
            && (host.facts.privileged || project.deploy.as_ref().is_none_or(|deploy| deploy.links.is_empty()))
            && !(has_volumes && placement::is_rented(state, host))
    };
    let memory: MemoryBytes = project.members().map(|app| memory_of(state, app)).sum();
    let rank = |host: &&Arc<Host>| {
        let (free, architecture) = (placement::free(state, host), host.facts.architecture.as_ref());
        let is_foreign = releases.iter().any(|release| release.bundle_for(architecture).is_none());
        let servos = project.members().flat_map(|app| state.servos_of(app));
        let own = servos.filter(|servo| servo.host == host.name).count();
        (free < memory, placement::is_rented(state, host), is_foreign, Reverse(own), Reverse(free))
    };
    state.hosts_that_belong().filter(fits).min_by_key(rank).map(|host| host.name.clone())
}

/// The release that is about to start, or else the live one.
fn next_release<'a>(state: &'a State, app: &AppName) -> Option<&'a Arc<Release>> {
    match state.step_of(app).map(|(_, step)| &step.state) {
        Some(StepState::Built(number)) => state.release(app, *number),
        _ => {
            let deployment = state.app(app)?.deployment.and_then(|id| state.deployment(id));
            deployment.and_then(|row| state.release(app, row.release)).or_else(|| state.live_release(app))
        }
    }
}

/// Of one servo of each process type.
fn memory_of(state: &State, app: &AppName) -> MemoryBytes {
    let change = state.step_of(app).and_then(|(_, step)| step.change.as_ref());
    let scales = state.app(app).into_iter().flat_map(|app| app.scale.values());
    let now = || scales.filter(|scale| scale.count.total() > 0).map(|scale| scale.size.memory).sum();
    change.map_or_else(now, |change| change.scale.size.memory)
}

/// Previews and one-offs get no connections from the other services.
pub(crate) fn spec(state: &State, servo: &Servo) -> Option<GroupSpec> {
    let (project, group) = state.group_of(&servo.app)?;
    let is_reached = servo.one_off.is_none() && state.beside(&servo.app, servo.deployment).is_none();
    let own = project.service_of(&servo.app).filter(|_| is_reached);
    let aliases = own.map(|(_, service)| service.aliases.clone()).unwrap_or_default();
    let members = project.services.values().filter(|service| !service.is_managed);
    let local_names: BTreeSet<String> = match group.host.as_ref() == Some(&servo.host) {
        true => members.flat_map(|service| service.aliases.iter().cloned()).collect(),
        false => aliases.clone(),
    };
    Some(GroupSpec { name: group.name.clone(), aliases, local_names })
}

/// A project's group gets the first of these that is free.
pub fn names_for(state: &State, project: &ProjectName) -> impl Iterator<Item = AppName> + use<> {
    // Each removed project of this name may have left snapshots under one.
    let last = if state.predates_walls() { 1 } else { 1_000 };
    let (first, data) = (project.to_string(), format!("{project}-data"));
    let names = [first, data.clone()].into_iter().chain((2..=last).map(move |number| format!("{data}-{number}")));
    names.filter_map(|name| name.parse().ok())
}
