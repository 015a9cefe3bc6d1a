//! Replaces the servos of an app one after the other, each by a new one on the same host that needs the memory of the old one.
//!
//! The host prepares the new servo while the old one still runs. Then the old one leaves the routes and ends, and the new one starts.
//! If no other servo is left, balancers hold the requests meanwhile. If a new servo fails, the deployment does, and the live release
//! gets its servo back.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_model::{App, Deployment, HostName, HostState, Phase, Release, Servo, ServoId, ServoStatus};

use super::rollout::{self, servos_of_deployment, servos_of_process};
use crate::planner::Draft;
use crate::planner::op::Op;
use crate::state::State;
use crate::state::progress::has_started;

/// How long requests in flight may delay the end of the old servo, while others are held. Then it gets SIGTERM, after which most
/// servers still finish their requests.
pub(super) const IN_FLIGHT_GRACE: Duration = Duration::from_secs(5);

/// Whether the app asks for this strategy, and has servos to replace.
pub(crate) fn is_wanted(draft: &Draft<'_>, app: &App, deployment: &Deployment) -> bool {
    let release = draft.state.release(&app.name, deployment.release);
    release.is_some_and(|release| release.settings.in_place == Some(true)) && has_live_servos(&draft.state, app)
}

fn has_live_servos(state: &State, app: &App) -> bool {
    app.live.is_some_and(|live| servos_of_deployment(state, app, live.deployment).next().is_some())
}

/// Continues with the current replacement, or begins the next one. The servos that have no predecessor come last.
pub(crate) fn step(draft: &mut Draft<'_>, app: &App, deployment: &Deployment) {
    let Some(release) = rollout::release_to_start(draft, app, deployment) else { return };
    if let Phase::InPlace { old, new } = deployment.phase
        && is_under_way(draft, old, new)
    {
        return;
    }
    if !replace_next(draft, app, &release, deployment) {
        rollout::start(draft, app, deployment);
    }
}

/// Drains the live servos of process types that the new release lacks, if both use volumes. No successor takes their place, and yet
/// the new servos must not write beside them. Returns whether there were any.
pub(super) fn drain_dropped_processes(draft: &mut Draft<'_>, app: &App, deployment: &Deployment) -> bool {
    let with_volumes =
        |number| draft.state.release(&app.name, number).filter(|release| !release.settings.volumes.is_empty());
    let live = app.live.filter(|live| with_volumes(live.release).is_some());
    let (Some(live), Some(release)) = (live, with_volumes(deployment.release)) else { return false };
    let old = servos_of_deployment(&draft.state, app, live.deployment);
    let dropped: Vec<Servo> = old.filter(|servo| !release.processes.contains_key(&servo.process)).collect();
    if !dropped.is_empty() && !deployment.phase.is_mixed() {
        draft.decide(Op::MixDeployment { deployment: deployment.id, version: deployment.version });
    }
    for servo in &dropped {
        draft.decide(Op::DrainServo { servo: servo.id, version: servo.version });
    }
    !dropped.is_empty()
}

/// Drains the old servo once the new one can start, and returns whether the replacement is not complete yet.
fn is_under_way(draft: &mut Draft<'_>, old: ServoId, new: ServoId) -> bool {
    let Some(new) = draft.state.servo(new).cloned() else { return false };
    if draft.state.host_is(&new.host, HostState::Lost) || new.could_not_start() {
        return false;
    }
    let has_started = has_started(&draft.state, &new);
    let can_start = new.status == ServoStatus::Prepared || has_started;
    if let Some(old) = draft.state.servo(old).filter(|old| can_start && old.desired.is_run()).cloned() {
        draft.decide(Op::DrainServo { servo: old.id, version: old.version });
    }
    !has_started
}

/// Begins to replace a live servo. Returns false if there is none left, or none whose host would have the memory.
pub(super) fn replace_next(draft: &mut Draft<'_>, app: &App, release: &Release, deployment: &Deployment) -> bool {
    if release.settings.in_place == Some(false) || !has_live_servos(&draft.state, app) {
        return false;
    }
    let old = next_to_replace(&draft.state, app, release, deployment);
    old.is_some_and(|old| {
        draft.decide(Op::ReplaceServo { deployment: deployment.id, version: deployment.version, old: old.id })
    })
}

/// The next live servo of a process type that lacks new ones: first those that are not up, then the newest.
fn next_to_replace(state: &State, app: &App, release: &Release, deployment: &Deployment) -> Option<Servo> {
    let live = app.live.filter(|live| live.deployment != deployment.id)?;
    let lacks = |servo: &Servo| {
        let new = servos_of_process(state, app, &servo.process, deployment.id)
            .filter(|new| !new.could_not_start() && !state.host_is(&new.host, HostState::Lost));
        new.count() < state.scale_of(app, deployment.id, &servo.process).count.total() as usize
    };
    let failed_on: BTreeSet<HostName> = servos_of_deployment(state, app, deployment.id)
        .filter(Servo::could_not_start)
        .map(|servo| servo.host)
        .collect();
    servos_of_deployment(state, app, live.deployment)
        .filter(|servo| {
            release.processes.contains_key(&servo.process) && lacks(servo) && !failed_on.contains(&servo.host)
        })
        .filter(|servo| state.host_for_successor(app, release, deployment.id, servo).is_some())
        .min_by_key(|servo| (servo.status.is_up(), std::cmp::Reverse(servo.id)))
}
