//! Gives each member a servo, and replaces these one at a time: first the standbys, then, after a switchover, the former primary.

use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{
    App, Capability, Deployment, DeploymentId, HostState, Member, MemberId, MemberState, Phase, Servo, Stage, Standing,
    VolumeAction,
};

use super::{Draft, Op, ReplicationChange as Change, decide, has_passed};
use crate::apps::plan::rollout;
use crate::data::replication::Members;
use crate::data::wal_archive;
use crate::placement;
use crate::state::State;

/// How long a deployment waits for a member that is away or does not start.
const PATIENCE: Duration = Duration::from_secs(60);
/// How long a switchover waits for the WAL archive, and for a backup that is being taken.
const ARCHIVE_PATIENCE: Duration = Duration::from_secs(60);
const BACKUP_PATIENCE: Duration = Duration::from_secs(5 * 60);

pub(super) fn step(draft: &mut Draft<'_>, members: Members<'_>, app: &App) {
    let deployment = under_way(members.state, app);
    if deployment.is_some_and(|deployment| has_failed(draft, members, app, deployment)) {
        return;
    }
    if place_missing(draft, members, app) || stop_one(draft, members) {
        return;
    }
    if let Some(why) = why_hand_over(draft, members) {
        if !waits_for_backups(draft, members) {
            decide(draft, members, Change::HandOver { why });
        }
    } else if let Some(deployment) = deployment {
        let is_done = |(_, member): (_, _)| is_current(members, member) && members.is_well(member);
        if members.all().all(|member| is_done(member) || is_resting(members, member)) {
            draft.decide(Op::SwitchDeployment { deployment: deployment.id, version: deployment.version });
        }
    }
}

fn under_way<'a>(state: &'a State, app: &App) -> Option<&'a Arc<Deployment>> {
    state.deployment(app.deployment?).filter(|row| row.phase == Phase::Starting)
}

/// The deployment that all servos should belong to.
fn target(state: &State, app: &App) -> Option<DeploymentId> {
    under_way(state, app).map(|row| row.id).or(app.live.map(|live| live.deployment))
}

/// Whether the release that new servos get has the scripts for members, and only the volume that they replicate.
pub(super) fn can_run_members(members: Members<'_>) -> bool {
    let state = members.state;
    let release = state
        .app(&members.row.app)
        .and_then(|app| state.release(&app.name, rollout::release_of(state, app, target(state, app)?)?));
    release
        .filter(|release| release.settings.volumes.len() == 1)
        .and_then(|release| release.settings.service.as_ref())
        .is_some_and(|service| service.supports.contains(&Capability::Replicas))
}

/// Whether its servo can stay. The single server is replaced once it has standbys, so that nothing can change its replication settings.
pub(in crate::data::replication) fn is_current(members: Members<'_>, member: &Member) -> bool {
    let is_alone = members.row.members.len() == 1;
    (is_alone || !members.is_provisional(member)) && is_of_target(members, member)
}

fn is_of_target(members: Members<'_>, member: &Member) -> bool {
    let wanted = members.state.app(&members.row.app).and_then(|app| target(members.state, app));
    members.servo(member).is_some_and(|servo| Some(servo.deployment) == wanted)
}

/// Whether its host is no place for a primary.
pub(in crate::data::replication) fn must_hand_over(members: Members<'_>, member: &Member) -> bool {
    members.is_drained(member) || members.host(member).is_some_and(|host| host.is_low_on_disk())
}

/// Whether a standby has no servo, or should have none, because its host is drained and the others can do without it. It keeps running
/// while a successor copies the data.
fn is_resting(members: Members<'_>, (id, member): (MemberId, &Member)) -> bool {
    let mut others = members.all().filter(|(other, _)| *other != id);
    let is_spare = members.row.term.stage == Stage::Protected && id != members.row.term.primary;
    is_spare
        && members.is_drained(member)
        && others.clone().count() >= if members.row.may_commit_alone() { 1 } else { 2 }
        && others.all(|(_, other)| members.is_well(other))
}

fn place_missing(draft: &mut Draft<'_>, members: Members<'_>, app: &App) -> bool {
    let Some(deployment) = target(members.state, app) else { return false };
    for (id, member) in members.all() {
        let has_servo = member.servo.is_some_and(|servo| members.state.servo(servo).is_some());
        let is_single =
            id == members.row.term.primary && matches!(members.row.term.stage, Stage::Single | Stage::Securing);
        let is_needed =
            !members.is_broken(member) && !is_resting(members, (id, member)) && (is_single || can_run_members(members));
        if has_servo || !is_needed || !members.host_is(member, HostState::Up) {
            continue;
        }
        if decide(draft, members, Change::Place { member: id, deployment }) {
            return true;
        }
        draft.explain_wait(&app.name, format!("{} has no room for member {id}", member.host));
    }
    false
}

fn stop_one(draft: &mut Draft<'_>, members: Members<'_>) -> bool {
    let row = members.row;
    let must_stop = |(id, member): &(MemberId, &Member)| {
        let is_primary = *id == row.term.primary && row.primary().is_some();
        if members.must_keep_running(member) {
            return false;
        }
        let is_down = members.is_down(member);
        let others = || members.all().filter(|(other, _)| other != id);
        let is_outdated = !is_current(members, member) && members.host_is(member, HostState::Up);
        if is_primary {
            // Without standbys there is nobody to switch over to. A single server is also down while it starts, so
            // only another deployment is a reason to stop it then.
            let is_replaced = is_down && row.term.stage == Stage::Single && !is_of_target(members, member);
            return is_outdated && (row.members.len() == 1 || is_replaced);
        }
        let is_spare = members.all().all(|(_, any)| members.is_well(any)) && others().count() >= row.layout.standbys();
        let is_replaceable = is_spare || is_down || member.standing == Standing::Joining;
        member.standalone
            || members.is_broken(member)
            || is_resting(members, (*id, member))
            || (is_outdated && is_replaceable && can_run_members(members))
    };
    let stop = |servo: &Arc<Servo>| Op::StopServo { servo: servo.id, version: servo.version };
    let op = members.all().filter(must_stop).find_map(|(_, member)| members.servo(member)).map(stop);
    op.is_some_and(|op| draft.decide(op))
}

fn why_hand_over(draft: &mut Draft<'_>, members: Members<'_>) -> Option<String> {
    let primary =
        members.row.primary().filter(|_| members.row.term.stage == Stage::Protected && members.is_serving())?;
    let well = members.standbys().filter(|(_, member)| members.is_well(member));
    let has_successors = members.is_protected() && well.clone().count() >= members.successors();
    let host = &primary.host;
    if must_hand_over(members, primary) {
        if has_successors && well.clone().any(|(_, member)| !must_hand_over(members, member)) {
            let cause = if members.is_drained(primary) { "was drained" } else { "is low on disk space" };
            return Some(format!("a switchover, because {host} {cause}"));
        }
        draft.explain_wait(
            &members.row.app,
            format!("the primary leaves {host} once all standbys are streaming and one can take over"),
        );
        return None;
    }
    let is_ready = |member: &&Member| members.is_well(member) && is_current(members, member);
    if let Some(former) = members.returning_member().filter(is_ready).filter(|_| has_successors) {
        return Some(format!("a switchover back to {}, after its restart", former.host));
    }
    let is_last = !is_current(members, primary) && well.clone().all(|(_, member)| is_current(members, member));
    (is_last && has_successors).then(|| format!("a switchover, to restart the member on {host}"))
}

/// A switchover would fail a running backup, and the new primary may lack WAL that is not archived yet. A full disk cannot wait.
fn waits_for_backups(draft: &mut Draft<'_>, members: Members<'_>) -> bool {
    let app = &members.row.app;
    if members.row.primary().and_then(|primary| members.host(primary)).is_some_and(|host| host.is_low_on_disk()) {
        return false;
    }
    let backup = members.state.volume_task(app).filter(|task| task.action == VolumeAction::Snapshot);
    if backup.is_some_and(|task| !has_passed(draft, task.started_at, BACKUP_PATIENCE)) {
        draft.explain_wait(app, "its switchover waits for a backup to finish".to_owned());
        return true;
    }
    wal_archive::lags_behind_members(members.state, app)
        .is_some_and(|since| !has_passed(draft, since, ARCHIVE_PATIENCE))
}

/// The deployment under way, if its servo has gone down as the primary. A release may work on standbys and fail on each member that is
/// promoted, and then the elections would never leave the members time to count as stuck.
pub(super) fn failed_primary<'a>(members: Members<'a>, app: &App) -> Option<(&'a Deployment, String)> {
    let (deployment, primary) = (under_way(members.state, app)?, members.row.primary()?);
    let is_new = members.servo(primary)?.deployment == deployment.id && members.row.term.stage == Stage::Protected;
    let trouble = members.state_of(primary)?.trouble().filter(|_| is_new)?;
    Some((deployment, format!("the member on {} went down as the primary: {trouble}", primary.host)))
}

/// Fails a deployment that cannot go on. The members then return to the live release, in the same way.
fn has_failed(draft: &mut Draft<'_>, members: Members<'_>, app: &App, deployment: &Deployment) -> bool {
    let Some(release) = rollout::release_to_start(draft, app, deployment) else { return true };
    let memory = release.main_process().map(|process| app.scale_of(process).size.memory).unwrap_or_default();
    let mut why = (members.row.members.len() > 1 && !can_run_members(members))
        .then(|| format!("{} cannot run replicas; use `pontoon db update {}`", release.number, app.name));
    for (id, member) in members.all().filter(|(_, member)| !members.is_broken(member)) {
        let host = &member.host;
        let own =
            member.servo.and_then(|id| members.state.servo(id)).map(|servo| servo.size.memory).unwrap_or_default();
        let free = members.host(member).map(|host| placement::free(members.state, host)).unwrap_or_default();
        if memory > own && members.is_present(member) && free + own < memory {
            why = Some(format!("{host} has no room for member {id} with {memory}; free some memory there"));
        }
        let is_idle = |state: &&MemberState| {
            matches!(state, MemberState::Connecting | MemberState::Isolated | MemberState::Detached { .. })
        };
        let idle_since = members.state_of(member).filter(is_idle).map(|_| member.reported_at);
        let Some(since) = member.away_since.or(idle_since) else { continue };
        let trouble = member.report.as_ref().and_then(|report| report.state.trouble());
        let reason = match trouble {
            _ if members.is_drained(member) => format!("{host}, the host of member {id}, is drained"),
            Some(trouble) if members.host_is(member, HostState::Up) => {
                format!("member {id} on {host} is down: {trouble}")
            }
            _ if member.away_since.is_none() => format!("member {id} on {host} does not replicate"),
            _ => format!("member {id} on {host} is not running"),
        };
        // Its host may be installing PostgreSQL.
        let is_starting =
            members.is_present(member) && members.servo(member).is_some_and(|servo| !servo.status.is_up());
        if is_starting {
            continue;
        }
        let reason = format!("{reason}, and the others only restart while all members run");
        if has_passed(draft, since.max(deployment.started_at), PATIENCE) {
            why = Some(format!("{reason}; see `pontoon db show {}`", app.name));
        } else if since < deployment.started_at {
            // The members that the deployment restarts itself are away only briefly.
            draft.explain_wait(&app.name, reason);
        }
    }
    why.map(|why| rollout::fail(draft, deployment, why, Vec::new())).is_some()
}

pub(crate) fn is_scaled_to_zero(state: &State, app: &App) -> bool {
    let process = state.live_release(&app.name).and_then(|release| release.main_process());
    process.is_some_and(|process| app.scale_of(process).count.total() == 0)
}

pub(super) fn stop_all(draft: &mut Draft<'_>, members: Members<'_>, app: &App) {
    for servo in members.all().filter_map(|(_, member)| members.servo(member)) {
        draft.decide(Op::StopServo { servo: servo.id, version: servo.version });
    }
    if let Some(deployment) = under_way(members.state, app) {
        draft.decide(Op::SwitchDeployment { deployment: deployment.id, version: deployment.version });
    }
}
