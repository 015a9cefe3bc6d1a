//! How far a servo has come.

use std::sync::Arc;

use pontoon_model::{Completion, Release, Servo, ServoStatus};

use super::State;

/// Whether a servo should run and its agent has reported neither success nor failure yet.
pub(crate) fn is_coming_up(servo: &Servo) -> bool {
    servo.desired.is_run() && matches!(servo.status, ServoStatus::Placed | ServoStatus::Starting)
}

/// Whether a deployment need not wait for this servo any more.
pub(crate) fn has_started(state: &State, servo: &Servo) -> bool {
    servo.status.is_up() || has_completed(state, servo)
}

/// Whether a servo is a one-shot service of a compose file that has exited with code 0, which is a success in Docker Compose.
pub fn has_completed(state: &State, servo: &Servo) -> bool {
    let may_complete = |release: &Arc<Release>| {
        release.settings.container.completion != Completion::Never
            || release.is_compose_service() && !release.has_health_check(&servo.process)
    };
    // Not its status, as its agent may start it again.
    servo.last_exit.as_ref().is_some_and(|exit| exit.code == 0)
        && !state.predates_min_uptime()
        && state.release(&servo.app, servo.release).is_some_and(may_complete)
}

/// Like [`has_completed`], and its agent does not start it again.
pub fn is_finished_job(state: &State, servo: &Servo) -> bool {
    matches!(&servo.status, ServoStatus::Exited(exit) if exit.code == 0)
        && state
            .release(&servo.app, servo.release)
            .is_some_and(|row| row.settings.container.completion != Completion::Never)
}
