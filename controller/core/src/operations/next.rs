//! What an operation needs next.

use std::sync::Arc;
use std::time::Duration;

use pontoon_model::operations::{Backup, Begun, Cause, ImportSource, Operation, Step, Stop};
use pontoon_model::{
    AppName, Build, BuildId, BuildOutcome, BuildState, Deployment, HostState, Phase, ProjectName, RecoveryTarget,
    ServiceSettings, Servo, ServoId, ServoStatus, StepState, TaskError, Timestamp, TransferCommand, VolumeAction,
};

use super::commands::{Advance, StepCommand};
use super::{data_rollback, image_update, import, rescue, returning};
use crate::apps::commands::{ChangeEnv, RunOneOff};
use crate::apps::commands::{Rollback, RollbackFiles};
use crate::data::commands::{SetReplicated, StartVolumeTask};
use crate::data::replication::Members;
use crate::data::volume_replica::{self, Readiness};
use crate::planner::PlanInput;
use crate::state::State;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
/// How long a rotation waits for a servo with the old password that nothing is going to stop.
const OLD_SERVO_PATIENCE: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// Says what the step is at, for people.
    Wait(String),
    /// Says what is wrong. The operation fails if that lasts; see [`Troubles`](super::Troubles).
    Trouble(String),
    Advance(Advance),
    /// The leader must make the commands that begin the step, since that needs its keys or its files.
    Prepare,
    /// The leader must send a dump of a service to the one-off that imports it.
    Pipe {
        from: AppName,
        to: ServoId,
    },
    /// The leader must isolate the site, probe, and end the step. That cannot be resumed.
    Drill,
}

pub(super) const COMPLETE: Next = Next::Advance(Advance::Complete);

pub(super) fn begin_with(commands: impl IntoIterator<Item = StepCommand>) -> Next {
    Next::Advance(Advance::Begin(commands.into_iter().collect()))
}

pub(super) fn wait(what: impl Into<String>) -> Next {
    Next::Wait(what.into())
}

pub(super) fn fail(cause: Cause, reason: impl Into<String>) -> Next {
    Next::Advance(Advance::Stop(Stop::because(cause, reason)))
}

fn fail_with_output(cause: Cause, reason: String, last_lines: &[String]) -> Next {
    Next::Advance(Advance::Stop(Stop::Failed { reason, last_lines: last_lines.to_vec(), cause }))
}

pub fn next(state: &State, operation: &Operation, input: &PlanInput) -> Next {
    let Some(step) = operation.current() else { return wait("it has ended") };
    if let Some(why) = &operation.interrupted {
        return fail(Cause::Gone, why);
    }
    // The time without a leader does not count.
    let waited = input.now.since(operation.since.max(input.leader_since));
    let next = match operation.current_begun() {
        None => begin(state, operation, step),
        Some(begun) => follow(state, operation, step, begun, input.now, waited),
    };
    if next != COMPLETE
        && let Err(overtaken) = data_rollback::check_not_overtaken(state, operation)
    {
        return fail(Cause::Overtaken, overtaken.message);
    }
    match (&next, time_limit(step)) {
        (Next::Advance(_), _) | (_, None) => next,
        (_, Some(limit)) if waited < limit => next,
        (Next::Wait(what) | Next::Trouble(what), Some(limit)) => {
            fail(Cause::Timeout, format!("{step} took over {} minutes: {what}", limit.as_secs() / 60))
        }
        (_, Some(limit)) => {
            fail(Cause::Timeout, format!("{step} took over {} minutes; see the leader's log", limit.as_secs() / 60))
        }
    }
}

/// Whether only the record is missing that its last step is complete.
pub(super) fn has_succeeded(state: &State, operation: &Operation) -> bool {
    let now = state.time();
    let next = next(state, operation, &PlanInput { now, leader_since: now });
    operation.step + 1 == operation.plan.steps.len()
        && matches!(next, Next::Advance(Advance::Complete | Advance::Finish(_)))
}

/// `None` for what has limits of its own.
fn time_limit(step: &Step) -> Option<Duration> {
    match step {
        // A WebSocket may keep a replaced servo for up to a day.
        Step::AwaitOldServos { .. } => Some(25 * HOUR),
        Step::UpdateRoles { .. } | Step::LeadOutside { .. } => Some(5 * MINUTE),
        Step::Drill(_) => Some(15 * MINUTE),
        // A host may have to build the image first, and PostgreSQL may have to recover.
        Step::Start { .. } => Some(30 * MINUTE),
        Step::Create { .. } | Step::Update { .. } | Step::Link { .. } | Step::CopyProject { .. } => Some(2 * HOUR),
        Step::AddPassword { .. } | Step::GivePassword { .. } | Step::RevokePassword { .. } => Some(2 * HOUR),
        Step::RollBack { .. } | Step::PullImage { .. } | Step::RestartDependent { .. } => Some(2 * HOUR),
        Step::Replicate { .. } | Step::AddMembers { .. } | Step::Run { .. } => Some(6 * HOUR),
        Step::BackUp { .. } | Step::Restore { .. } | Step::Import { .. } | Step::DeployImage { .. } => Some(48 * HOUR),
        Step::Volumes { .. }
        | Step::DeployProject { .. }
        | Step::RescueData
        | Step::RescueApps
        | Step::Undelete { .. } => None,
    }
}

fn begin(state: &State, operation: &Operation, step: &Step) -> Next {
    match step {
        Step::Create { .. }
        | Step::Update { .. }
        | Step::Link { .. }
        | Step::AddPassword { .. }
        | Step::UpdateRoles { .. }
        | Step::Run { .. }
        | Step::LeadOutside { .. } => Next::Prepare,
        Step::GivePassword { service } => match state.being_detached_from(service) {
            Some(app) => wait(format!("{app} is being detached")),
            None => Next::Prepare,
        },
        Step::Replicate { .. }
        | Step::Start { .. }
        | Step::AwaitOldServos { .. }
        | Step::Drill(_)
        | Step::RescueData
        | Step::RescueApps => begin_with([]),
        Step::BackUp { service } if archived_state(state, service).is_some() => begin_with([]),
        Step::BackUp { service } => begin_task(state, state.data_owner(service), VolumeAction::Snapshot),
        Step::AddMembers { service, layout } => begin_with([SetReplicated::new(service.clone(), Some(*layout)).into()]),
        Step::PullImage { app } => image_update::begin_pull(state, app),
        Step::DeployImage { app } => image_update::begin_deploy(state, operation, app),
        Step::RestartDependent { app } => image_update::begin_restart(state, operation, app),
        Step::Restore { service, from, backup, host } => {
            let Some(Backup { snapshot, until }) = backup.or_else(|| newest_state(state, from)) else {
                return fail(Cause::Data, format!("{from} has no backup"));
            };
            begin_task(
                state,
                service,
                VolumeAction::Restore { snapshot, to: host.clone(), until, from: Some(from.clone()) },
            )
        }
        Step::Volumes { app, action: VolumeAction::Import { volume, generation } } => {
            let generation = import::generation(operation).unwrap_or(*generation);
            begin_task(state, app, VolumeAction::Import { volume: volume.clone(), generation })
        }
        Step::Volumes { app, action } => begin_task(state, app, action.clone()),
        Step::RollBack { app, to, keep_env: true } => {
            begin_with([RollbackFiles { app: app.clone(), to: Some(*to) }.into()])
        }
        Step::RollBack { app, to, .. } => begin_with([Rollback { app: app.clone(), to: Some(*to) }.into()]),
        Step::RevokePassword { service } => {
            let unset = vec![ServiceSettings::PREVIOUS_PASSWORD.to_owned()];
            begin_with([ChangeEnv { app: service.clone(), set: [].into(), unset }.into()])
        }
        Step::Import { service, source, replace } => {
            begin_with([RunOneOff { app: service.clone(), command: import::loader(source, *replace) }.into()])
        }
        // The first step has taken them out of the trash.
        Step::Undelete { .. } if operation.step > 0 => begin_with([]),
        Step::CopyProject { .. } | Step::DeployProject { .. } | Step::Undelete { .. } => {
            fail(Cause::Refused, "it was started without its commands")
        }
    }
}

fn begin_task(state: &State, app: &AppName, action: VolumeAction) -> Next {
    match state.volume_task(app) {
        Some(other) if !other.scheduled => wait(format!("{app} is busy {}", other.action)),
        _ => begin_with([StartVolumeTask::new(app.clone(), action).into()]),
    }
}

/// All that the running server has committed, if its WAL is archived.
fn archived_state(state: &State, service: &AppName) -> Option<Backup> {
    let copies = state.copies_to_restore(service);
    let is_intact = |number| copies.snapshot(number).is_some_and(|snapshot| snapshot.is_intact());
    let open = copies.restorable().filter(|range| range.is_open);
    let best = open.max_by_key(|range| (is_intact(range.snapshot), range.snapshot))?;
    Some(Backup { snapshot: best.snapshot, until: Some(RecoveryTarget::Now) })
}

fn newest_state(state: &State, service: &AppName) -> Option<Backup> {
    let last_snapshot = || Some(Backup { snapshot: state.copies_of(service)?.snapshots.last()?.number, until: None });
    archived_state(state, service).or_else(last_snapshot)
}

fn follow(state: &State, operation: &Operation, step: &Step, begun: &Begun, now: Timestamp, waited: Duration) -> Next {
    match step {
        // Not the step's own build: the source of an own service is uploaded later, and may be replaced.
        Step::Create { service, .. } => match state.newest_build(service) {
            Some(build) => follow_build(state, build),
            None => wait("waiting for its source"),
        },
        Step::Update { .. } => match begun.build.and_then(|id| state.build(id)) {
            Some(build) => follow_build(state, build),
            None => fail(Cause::Gone, "its build was removed"),
        },
        Step::Replicate { service } | Step::AddMembers { service, .. } => follow_replicas(state, service),
        Step::BackUp { service } => {
            follow_task(state, state.data_owner(service), begun).unwrap_or_else(|| match newest_state(state, service) {
                Some(Backup { until: Some(_), .. }) => COMPLETE,
                _ => fail(Cause::Data, format!("{service} has stopped archiving its WAL")),
            })
        }
        Step::Restore { service: app, .. } => {
            follow_task(state, app, begun).unwrap_or_else(|| fail(Cause::Gone, "its task is gone"))
        }
        // A scheduled snapshot gives way to any other task, and leaves no record.
        Step::Volumes { app, .. } => {
            follow_task(state, app, begun).unwrap_or(Next::Advance(Advance::Stop(Stop::Cancelled)))
        }
        Step::PullImage { app } => image_update::follow_pull(state, operation, app, begun),
        Step::DeployImage { app } => image_update::follow_deploy(state, operation, app, begun, now),
        Step::RestartDependent { .. } => follow_deployments(state, begun, follow_deployment),
        Step::Start { service } => follow_start(state, service),
        Step::Link { .. } | Step::AddPassword { .. } | Step::RevokePassword { .. } | Step::RollBack { .. } => {
            follow_deployments(state, begun, follow_deployment)
        }
        // An automatic rollback would bring the old password back.
        Step::GivePassword { .. } => follow_deployments(state, begun, follow_watched_deployment),
        Step::AwaitOldServos { service } => follow_old_servos(state, service, waited),
        Step::Import { service, source, .. } => follow_import(state, service, source, begun),
        Step::DeployProject { project } => follow_project(state, project, begun),
        Step::UpdateRoles { .. } | Step::CopyProject { .. } | Step::LeadOutside { .. } | Step::Run { .. } => COMPLETE,
        Step::Drill(_) => Next::Drill,
        Step::Undelete { apps, .. } => {
            let apps = Vec::from_iter(apps.iter().filter_map(|app| Some(&**state.app(app)?)));
            returning::follow_undeleted(state, &apps, begun.index, waited)
        }
        Step::RescueData => rescue::progress::of_data(state, begun.index),
        Step::RescueApps => rescue::progress::of_apps(state, operation.begun[0].index, waited),
    }
}

pub(super) fn deployment_of_build<'a>(state: &'a State, app: &AppName, build: BuildId) -> Option<&'a Arc<Deployment>> {
    state.first_deployment_of(app, state.release_of_build(app, build)?.number)
}

pub(super) fn follow_build(state: &State, build: &Build) -> Next {
    match &build.state {
        BuildState::Queued => wait("the build is waiting for a host"),
        BuildState::Running { .. } => wait("building"),
        BuildState::Ended { outcome: BuildOutcome::Failed { reason, last_lines }, .. } => {
            fail_with_output(Cause::Build, format!("the build of {} failed: {reason}", build.app), last_lines)
        }
        BuildState::Ended { .. } => match deployment_of_build(state, &build.app, build.id) {
            Some(deployment) => follow_deployment(deployment),
            None => fail(Cause::Gone, "its deployment was removed"),
        },
    }
}

fn follow_deployment(Deployment { app, release, phase, .. }: &Deployment) -> Next {
    match phase {
        Phase::Failed { reason, last_lines, .. } => {
            fail_with_output(Cause::Start, format!("the deployment of {app} {release} failed: {reason}"), last_lines)
        }
        phase if phase.is_over() => COMPLETE,
        phase => wait(format!("{app} {release} is {phase}")),
    }
}

pub(super) fn follow_watched_deployment(deployment: &Deployment) -> Next {
    match deployment.phase {
        Phase::Watched { .. } => {
            wait(format!("{} {} is live; watching whether it stays up", deployment.app, deployment.release))
        }
        _ => follow_deployment(deployment),
    }
}

/// A deployment that is gone was that of a destroyed app.
fn follow_deployments(state: &State, begun: &Begun, follow: fn(&Deployment) -> Next) -> Next {
    let all = begun.deployments.iter().filter_map(|id| state.deployment(*id)).map(|row| follow(row));
    let failure_first = |next: &Next| matches!(next, Next::Wait(_));
    all.filter(|next| *next != COMPLETE).min_by_key(failure_first).unwrap_or(COMPLETE)
}

/// `None` if there is no such task.
fn follow_task(state: &State, app: &AppName, begun: &Begun) -> Option<Next> {
    let copies = state.copies_of(app)?;
    if let Some(task) = copies.task.as_ref().filter(|task| task.id == begun.index) {
        return Some(wait(if task.halted { format!("{}; {app} is stopped", task.action) } else { task.progress() }));
    }
    let ended = copies.ended.iter().find(|task| task.id == begun.index)?;
    Some(match &ended.error {
        None => COMPLETE,
        Some(TaskError::Cancelled) => Next::Advance(Advance::Stop(Stop::Cancelled)),
        // The operation's title says the same.
        Some(error) if matches!(ended.action, VolumeAction::Upgrade { .. }) => fail(Cause::Data, error.clone()),
        Some(error) => fail(Cause::Data, format!("{} failed: {error}", ended.action)),
    })
}

fn follow_start(state: &State, service: &AppName) -> Next {
    match state.server_of(service).map(|servo| &servo.status) {
        Some(status) if status.is_up() => COMPLETE,
        Some(ServoStatus::Exited(exit)) => {
            fail_with_output(Cause::Start, format!("{service} does not start: it {exit}"), &exit.last_lines)
        }
        _ => wait("waiting for its servo"),
    }
}

fn follow_replicas(state: &State, service: &AppName) -> Next {
    let trouble = if let Some(row) = state.replication_of(service) {
        let members = Members { state, row };
        if members.is_settled() {
            return COMPLETE;
        }
        let working =
            members.all().filter(|(_, member)| members.is_present(member) && !members.is_broken(member)).count();
        if working >= row.layout.members() {
            return wait("its members are copying the data");
        }
        format!("only {working} of its members run; see `pontoon db show {service}`")
    } else if volume_replica::wanted(state, service).is_some() {
        match volume_replica::readiness(state, service) {
            Readiness::Ready => return COMPLETE,
            Readiness::UnderWay(what) => return wait(what),
            Readiness::Hindered(why) => why,
        }
    } else {
        return fail(Cause::Overtaken, format!("somebody has made {service} a single server again"));
    };
    Next::Trouble(trouble)
}

fn follow_old_servos(state: &State, service: &AppName, waited: Duration) -> Next {
    let Some(old) = servos_with_old_password(state, service).max_by_key(|servo| servo.desired.is_run()) else {
        return COMPLETE;
    };
    let what = format!("{} of {} still runs {} with the old password", old.id, old.app, old.release);
    if !old.desired.is_run() {
        return wait(format!("{what}, until its last requests and WebSockets have ended"));
    }
    let what = format!("{what}; stop it if it is a preview, canary or one-off");
    if waited < OLD_SERVO_PATIENCE { wait(what) } else { fail(Cause::Timeout, what) }
}

/// Draining servos, previews and one-offs can still open connections with it.
fn servos_with_old_password<'a>(state: &'a State, service: &'a AppName) -> impl Iterator<Item = &'a Arc<Servo>> {
    let has_ended = move |servo: &Servo| {
        servo.status == ServoStatus::Gone
            || state.host_is(&servo.host, HostState::Lost)
            || (servo.one_off.is_some() && servo.last_exit.is_some())
    };
    let attached = state.links_to(service).filter(|(_, _, link)| link.variable.is_some());
    attached.flat_map(move |(app, _, _)| {
        let live = state.app(app).and_then(|app| app.live).map(|live| live.release);
        state.servos_of(app).filter(move |servo| live.is_some_and(|live| servo.release < live) && !has_ended(servo))
    })
}

fn follow_import(state: &State, service: &AppName, source: &ImportSource, begun: &Begun) -> Next {
    let Some(servo) = import::servo_of(state, service, begun) else {
        return fail(Cause::Gone, "the servo that loads the dump is gone");
    };
    match (&servo.last_exit, source) {
        (Some(exit), _) if exit.code == 0 => COMPLETE,
        (Some(exit), _) if exit.code == i32::from(TransferCommand::OUT_OF_MEMORY) => {
            fail(Cause::Data, import::out_of_memory(state, servo))
        }
        (Some(exit), _) if exit.code < 0 => fail(Cause::Data, format!("its servo has not run: {exit}")),
        (Some(exit), _) => fail_with_output(
            Cause::Data,
            format!("the dump was not loaded (exit code {})", exit.code),
            &exit.last_lines,
        ),
        _ if state.host_is(&servo.host, HostState::Lost) => fail(Cause::Gone, format!("{} is lost", servo.host)),
        _ if state.servo(servo.id).is_none() => fail(Cause::Gone, format!("{} was stopped", servo.id)),
        _ if !servo.status.is_up() => wait(format!("starting {} on {}", servo.id, servo.host)),
        (None, ImportSource::Service(from)) => Next::Pipe { from: from.clone(), to: servo.id },
        (None, ImportSource::Dump | ImportSource::Url) => wait("loading"),
    }
}

fn follow_project(state: &State, project: &ProjectName, begun: &Begun) -> Next {
    let deploy = state.project(project).and_then(|row| row.deploy.as_ref());
    let Some(deploy) = deploy.filter(|deploy| deploy.id == begun.index) else {
        return fail(
            Cause::Overtaken,
            format!("{project} was destroyed or deployed again before its outcome was recorded"),
        );
    };
    let active = deploy.steps.iter().filter_map(|(service, step)| match step.state {
        StepState::Building => Some(format!("{service} is building")),
        StepState::Starting => Some(format!("{service} is starting")),
        _ => None,
    });
    if !deploy.is_over() {
        return wait(Vec::from_iter(active).join(", "));
    }
    let failures = Vec::from_iter(deploy.steps.iter().filter_map(|(service, step)| match &step.state {
        StepState::Failed(why) => Some(format!("{service}: {why}")),
        _ => None,
    }));
    if !failures.is_empty() {
        fail(Cause::Start, failures.join("; "))
    } else if deploy.steps.values().all(|step| step.state.has_succeeded()) {
        COMPLETE
    } else {
        Next::Advance(Advance::Stop(Stop::Cancelled))
    }
}
