//! Where the servos of a group are (docs/decisions/0042).

use std::sync::Arc;

use pontoon_model::{AppName, HostName, Servo};

use super::State;

/// Whether the servo is a member of a group, and on its host.
pub(crate) fn is_at_home(state: &State, servo: &Servo) -> bool {
    let group = state.group_of(&servo.app).map(|(_, group)| group);
    group.is_some_and(|group| group.host.as_ref() == Some(&servo.host) && !group.left_behind.contains(&servo.id))
}

pub(crate) fn has_volumes_on(state: &State, app: &AppName, host: &HostName) -> bool {
    state.group_of(app).and_then(|(_, group)| state.volumes_of(&group.name)).is_some_and(|row| row.host == *host)
}

pub(crate) fn is_left_behind(state: &State, servo: &Servo) -> bool {
    state.group_of(&servo.app).is_some_and(|(_, group)| group.left_behind.contains(&servo.id))
}

/// Whether the app has a running servo that [`is_left_behind`], or runs only on other hosts than that of its group.
pub(crate) fn is_apart(state: &State, app: &AppName) -> bool {
    let Some((_, group)) = state.group_of(app) else { return false };
    let runs = |servo: &&Arc<Servo>| servo.app == *app && servo.desired.is_run();
    let serving = || state.servos_of(app).filter(runs).filter(|servo| servo.one_off.is_none());
    group.left_behind.iter().filter_map(|id| state.servo(*id)).any(|servo| runs(&servo))
        || serving().next().is_some() && !serving().any(|servo| is_at_home(state, servo))
}
