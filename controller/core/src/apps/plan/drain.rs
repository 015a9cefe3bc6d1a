//! Step 5: drain servos that are no longer needed. They leave the routes first, and stop once the balancers are done with them.

use std::time::Duration;

use pontoon_model::{BalancerName, Desired, HostState, Phase, ProcessName, RouteVersion, Servo, Timestamp};

use super::in_place;
use crate::planner::Draft;
use crate::planner::op::Op;

/// Requests in flight may always delay the stop of a draining servo for this long. They may delay it up to `[deploy] drain` as
/// long as memory is not short, no later release drains too, and the balancers report which servos are busy.
pub const IN_FLIGHT_GRACE: Duration = Duration::from_secs(30);
/// How long an unreachable balancer may delay a stop.
pub const UNREACHABLE_GRACE: Duration = Duration::from_secs(60);
/// How long an unreachable balancer may delay the end of a deployment: enough for its restart, or for an election. It keeps its old servos
/// for [`UNREACHABLE_GRACE`] in any case.
const SWITCH_GRACE: Duration = Duration::from_secs(20);
/// How long an ended one-off servo is kept, so that clients can read its output and exit code.
pub const ONE_OFF_KEPT: Duration = Duration::from_secs(60);

pub(crate) fn step(draft: &mut Draft<'_>) {
    for id in draft.servos() {
        let Some(servo) = draft.state.servo(id).cloned() else { continue };
        match servo.desired {
            Desired::Run if servo.one_off.is_none() && !is_wanted(draft, &servo) => {
                draft.decide(Op::DrainServo { servo: servo.id, version: servo.version });
            }
            // It checks a release that will not go live. A release command may be half done and ends by itself.
            Desired::Run if servo.process == ProcessName::postdeploy() && is_check_obsolete(draft, &servo) => {
                draft.decide(Op::StopServo { servo: servo.id, version: servo.version });
            }
            Desired::Run => {}
            Desired::Drain { since_version, since } => match stop_at(draft, &servo, RouteVersion(since_version), since)
            {
                Some(at) if at <= draft.input.now => {
                    draft.decide(Op::StopServo { servo: servo.id, version: servo.version });
                }
                Some(at) => draft.wake(at),
                None => {}
            },
            Desired::Stop if draft.state.host_is(&servo.host, HostState::Lost) => {
                draft.decide(Op::ForgetServo { servo: servo.id, version: servo.version });
            }
            Desired::Stop => {}
        }
    }
}

/// Whether its deployment is live, in progress, or a side release. Members of a replicated service are replaced one at a time.
fn is_wanted(draft: &Draft<'_>, servo: &Servo) -> bool {
    draft.state.app(&servo.app).is_some_and(|app| {
        app.deployment == Some(servo.deployment)
            || app.live.is_some_and(|live| live.deployment == servo.deployment)
            || draft.state.beside(&app.name, servo.deployment).is_some()
            || draft.state.replicated(&app.name).is_some()
    })
}

fn is_check_obsolete(draft: &Draft<'_>, servo: &Servo) -> bool {
    let deployment = draft.state.deployment(servo.deployment);
    servo.one_off.is_some() && deployment.is_none_or(|row| matches!(row.phase, Phase::Failed { .. }))
}

/// When a draining servo may stop, as far as the leader knows now.
fn stop_at(draft: &Draft<'_>, servo: &Servo, version: RouteVersion, since: Timestamp) -> Option<Timestamp> {
    if servo.one_off.is_some() {
        return Some(since.plus(ONE_OFF_KEPT));
    }
    let released_at = |balancer: &BalancerName| match draft.observed.balancers.get(balancer) {
        Some(sign) if sign.drained >= version => since,
        Some(sign) if sign.applied >= version => match &sign.busy {
            Some(busy) if busy.contains(&servo.id) => since.plus(longest_drain(draft, servo, since)),
            Some(_) => since,
            None => since.plus(IN_FLIGHT_GRACE),
        },
        heard => silent_since(draft, heard.map(|sign| sign.heard_at)).min(since).plus(UNREACHABLE_GRACE),
    };
    draft.state.balancers().map(|balancer| released_at(&balancer.name)).max().or(Some(since))
}

/// How long requests in flight may delay the stop of a servo that has been draining since `since`.
fn longest_drain(draft: &Draft<'_>, servo: &Servo, since: Timestamp) -> Duration {
    let deployment = draft.state.app(&servo.app).and_then(|app| draft.state.deployment(app.deployment?));
    let release = draft.state.release(&servo.app, servo.release);
    // In these cases its successor cannot start before it has ended.
    if deployment.is_some_and(|row| matches!(row.phase, Phase::InPlace { old, .. } if old == servo.id))
        || release.is_some_and(|release| !release.settings.volumes.is_empty())
        || draft.state.app(&servo.app).is_some_and(|app| app.files.is_restarting)
    {
        return in_place::IN_FLIGHT_GRACE;
    }
    let longest = release.map(|release| release.settings.drain()).unwrap_or_default();
    let is_later = |other: &Servo| {
        other.one_off.is_none()
            && other.deployment != servo.deployment
            && matches!(other.desired, Desired::Drain { since: at, .. } if (at, other.deployment) > (since, servo.deployment))
    };
    if draft.memory_is_short || draft.state.servos_of(&servo.app).any(|other| is_later(other)) {
        return longest.min(IN_FLIGHT_GRACE);
    }
    longest
}

/// A new leader has heard from nobody.
fn silent_since(draft: &Draft<'_>, heard_at: Option<Timestamp>) -> Timestamp {
    heard_at.unwrap_or(draft.input.leader_since)
}

/// When every balancer has applied `version`, as far as the leader knows now. This ends a deployment.
pub(super) fn acknowledged_at(draft: &Draft<'_>, version: RouteVersion, since: Timestamp) -> Timestamp {
    let of = |name| match draft.observed.balancers.get(name) {
        Some(sign) if sign.applied >= version => since,
        heard => {
            silent_since(draft, heard.map(|sign| sign.heard_at)).plus(SWITCH_GRACE).min(since.plus(UNREACHABLE_GRACE))
        }
    };
    draft.state.balancers().map(|balancer| of(&balancer.name)).max().unwrap_or(since)
}

/// Finishes a deployment once every balancer has acknowledged the switch.
pub(crate) fn finish(draft: &mut Draft<'_>, deployment: &pontoon_model::Deployment) {
    let Some((at_version, at)) = deployment.phase.switched() else { return };
    let done_at = acknowledged_at(draft, RouteVersion(at_version), at);
    if done_at <= draft.input.now {
        draft.decide(Op::FinishDeployment { deployment: deployment.id, version: deployment.version });
    } else {
        draft.wake(done_at);
    }
}
