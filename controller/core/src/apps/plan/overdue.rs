//! Step 3: give up servos that a live host does not start in time, because its disk is full or its container engine hangs. Each
//! counts as one that the host could not start, so that another host gets it. Until then, say what delays them.

use std::time::Duration;

use pontoon_model::{Deployment, HostState, Phase, Servo, ServoId, ServoStatus, Timestamp, WaitsFor};

use crate::planner::Draft;
use crate::planner::op::Op;
use crate::state::State;
use crate::state::progress::is_coming_up;

/// An agent reports a new servo as soon as it has stored its assignment, even if it starts others first.
pub const BEGUN_WITHIN: Duration = Duration::from_secs(30);
/// The agent may have to build the images of the language (30 minutes at most) and fetch the bundle over a slow link.
pub const STARTED_WITHIN: Duration = Duration::from_secs(45 * 60);

pub(crate) fn step(draft: &mut Draft<'_>) {
    for id in draft.coming_up() {
        let Some(servo) = draft.state.servo(id).cloned() else { continue };
        if let Some(delay) = delay(&draft.state, &servo) {
            draft.explain_wait(&servo.app, delay);
        }
        let Some((until, reason)) = deadline(&draft.state, &servo) else { continue };
        if draft.input.now < until {
            draft.wake(until);
        } else {
            draft.decide(Op::GiveUpServo { servo: id, version: servo.version, reason });
        }
    }
}

/// The same sentence for all servos of a release on a host.
fn delay(state: &State, servo: &Servo) -> Option<String> {
    let waits_for = servo.waits_for.filter(|_| state.host_is(&servo.host, HostState::Up))?;
    let (host, release) = (&servo.host, state.release(&servo.app, servo.release)?);
    Some(match waits_for {
        WaitsFor::BaseImage => {
            let runtime = release.settings.runtime_of(release.language);
            format!("host {host} is building the base image for {runtime}, which takes some minutes")
        }
        WaitsFor::Bundle => format!("host {host} is downloading and unpacking {}", release.number),
    })
}

/// Until when a servo may stay in its status, and the failure reason after that.
fn deadline(state: &State, servo: &Servo) -> Option<(Timestamp, String)> {
    // Silent hosts are handled by `liveness`; a host that comes back gets the full time again.
    let host = state.host(&servo.host).filter(|host| host.state == HostState::Up)?;
    let (limit, what) = match servo.status {
        ServoStatus::Placed => (BEGUN_WITHIN, "was not started"),
        // There is no limit for a servo that has run before: its agent restarts it for as long as it takes.
        ServoStatus::Starting if is_new(state.deployment(servo.deployment).map(|row| &**row)) => {
            let timeout = state.release(&servo.app, servo.release).map(|release| release.health.timeout);
            (STARTED_WITHIN + timeout.unwrap_or_default(), "did not become ready")
        }
        _ => return None,
    };
    let reason = format!("{what} within {} s; the log of the agent on {} says why", limit.as_secs(), host.name);
    Some((servo.created_at.max(host.registered_at).plus(limit), reason))
}

fn is_new(deployment: Option<&Deployment>) -> bool {
    deployment
        .is_some_and(|row| matches!(row.phase, Phase::Starting | Phase::Postdeploy { .. }) || row.phase.is_mixed())
}

impl Draft<'_> {
    /// The servos that should run but are not up yet, by id.
    fn coming_up(&self) -> Vec<ServoId> {
        if self.everything {
            self.state.servos.values().filter(|servo| is_coming_up(servo)).map(|servo| servo.id).collect()
        } else {
            self.state.unsettled.coming_up.iter().copied().collect()
        }
    }
}
