//! Computes the actions that lead from what runs to what is assigned. A pure function.

use std::collections::BTreeMap;
use std::time::Duration;

use pontoon_model::{Assignment, Desired, ServoId, ServoSpec, Timestamp};

use crate::runtime::origin::Origin;

/// First backoff before a crashed servo is restarted; it doubles with each crash in a row.
pub const RESTART_FIRST: Duration = Duration::from_secs(1);
/// Longest backoff: a broken app costs little CPU, and a repaired one is back within a minute.
pub const RESTART_MOST: Duration = Duration::from_secs(60);
/// A servo that ran at least this long before it crashed starts again with the first backoff.
pub const RESTART_FORGIVEN: Duration = Duration::from_secs(60);
/// Grace period of a servo that is no longer assigned, so that its own one is not known.
pub const GRACE_UNKNOWN: Duration = Duration::from_secs(30);

/// A servo as it is on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Container {
    pub servo: ServoId,
    /// From its labels; `None` if they cannot be read, or if there is no container yet.
    pub origin: Option<Origin>,
    pub state: State,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// Being started or stopped: wait until that is done.
    Busy,
    /// Like `Busy`, but its processes have ended, and only its container is left to remove.
    Exited,
    Running,
    /// The process ended, but its container still exists. Restart it at `retry_at` or later.
    Ended {
        retry_at: Timestamp,
    },
    /// The container could not be created. Try again at `retry_at` or later.
    Failed {
        retry_at: Timestamp,
    },
    /// A one-off that has run and whose container is gone, or a job that has completed. It never runs twice.
    Spent,
    /// It can start as soon as the servo that it replaces has ended.
    Prepared,
}

/// An action on one servo.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Fetch and unpack its files, and start its container without the command, while the servo that it replaces still runs.
    Prepare(ServoId),
    /// Create and start its container.
    Start(ServoId),
    /// Start its process again in the same container.
    Restart(ServoId),
    /// Stop it and remove its container.
    Stop {
        servo: ServoId,
        /// Time between SIGTERM and SIGKILL.
        grace: Duration,
    },
    /// It is to be stopped and does not exist: report that.
    Gone(ServoId),
}

/// The actions that bring `have` nearer to `want`, the newest assignment from any controller. An agent without any
/// assignment does not call this, so it never removes a servo by mistake.
pub fn diff(want: &Assignment, have: &[Container], now: Timestamp) -> Vec<Action> {
    let have_by_id: BTreeMap<ServoId, &Container> = have.iter().map(|container| (container.servo, container)).collect();
    let wanted: BTreeMap<ServoId, &ServoSpec> = want.servos.iter().map(|spec| (spec.id, spec)).collect();
    let must_wait = |spec: &ServoSpec| {
        // Below feature level 8, a new volume gets what was written at its path once that container is removed.
        let lacks_volume = |old: &&ServoSpec| spec.volumes.keys().any(|path| !old.volumes.contains_key(path));
        let is_in_the_way = |other: &&Container| {
            other.state != State::Exited || !can_overlap(spec) || wanted.get(&other.servo).is_some_and(lacks_volume)
        };
        let replaces = spec.replaces.is_some_and(|old| {
            have_by_id.get(&old).is_some_and(is_in_the_way)
                || wanted.get(&old).is_some_and(|old| old.desired != Desired::Stop)
        });
        let has_volumes = !spec.one_off && !spec.volumes.is_empty();
        replaces
            || (has_volumes
                && have.iter().filter(is_in_the_way).any(|other| is_predecessor(other, wanted.get(&other.servo), spec)))
    };
    let mut actions: Vec<Action> = wanted
        .values()
        .filter_map(|spec| action_for(spec, have_by_id.get(&spec.id).copied(), now))
        .filter_map(|action| match action {
            Action::Start(servo) if must_wait(wanted[&servo]) => {
                let is_prepared = have_by_id.get(&servo).is_some_and(|have| have.state == State::Prepared);
                (!is_prepared).then_some(Action::Prepare(servo))
            }
            other => Some(other),
        })
        .collect();
    let unwanted = have_by_id.values().filter(|container| !wanted.contains_key(&container.servo));
    actions.extend(
        unwanted
            .filter(|container| !matches!(container.state, State::Busy | State::Exited))
            .map(|container| Action::Stop { servo: container.servo, grace: GRACE_UNKNOWN }),
    );
    actions
}

/// Whether its container may exist beside that of the servo which it replaces. Those of a group have names in its network, and may
/// have ports of the host. While it has no suffix, the agent may be downgraded to one that knows no waiting containers.
pub fn can_overlap(spec: &ServoSpec) -> bool {
    spec.replaces.is_some()
        && spec.container_suffix.is_some()
        && (spec.group.is_none() && spec.member.is_none() && spec.container.host.privileges().next().is_none())
}

/// Whether `other` is on its way out, and may write to the same volumes until it has ended. The lock files of databases
/// do not work across containers. In a group it may be of another service: one that was renamed, or has given them up.
fn is_predecessor(other: &Container, assigned: Option<&&ServoSpec>, spec: &ServoSpec) -> bool {
    let Some(old) = assigned else {
        let is_related = |origin: &Origin| origin.app == spec.app || origin.data_owner == *spec.data_owner();
        return other.origin.as_ref().is_some_and(is_related);
    };
    if old.app == spec.app {
        return !old.one_off && !old.desired.is_run();
    }
    // Services that share a volume do not wait for each other's requests to drain.
    let shares_folder = || old.volumes.values().any(|one| spec.volumes.values().any(|own| own.folder == one.folder));
    old.desired == Desired::Stop && shares_folder()
}

fn action_for(spec: &ServoSpec, have: Option<&Container>, now: Timestamp) -> Option<Action> {
    let stop = Action::Stop { servo: spec.id, grace: spec.grace };
    let Some(container) = have else {
        // A draining servo gets no new requests, so a missing one need not be created.
        return Some(if spec.desired.is_run() { Action::Start(spec.id) } else { Action::Gone(spec.id) });
    };
    let foreign = container.origin.as_ref().is_some_and(|origin| *origin != Origin::of(spec));
    match (spec.desired, container.state) {
        (_, State::Busy | State::Exited) => None,
        // Left by an earlier cluster of the same name: it has the same id, but is another servo.
        (_, State::Running | State::Ended { .. }) if foreign => Some(stop),
        (Desired::Stop, _) => Some(stop),
        (Desired::Drain { .. }, _) | (_, State::Running | State::Spent) => None,
        (Desired::Run, State::Prepared) => Some(Action::Start(spec.id)),
        (Desired::Run, State::Ended { .. } | State::Failed { .. }) if spec.one_off => None,
        (Desired::Run, State::Ended { retry_at }) => (now >= retry_at).then_some(Action::Restart(spec.id)),
        (Desired::Run, State::Failed { retry_at }) => (now >= retry_at).then_some(Action::Start(spec.id)),
    }
}

/// The backoff after `crashes` in a row (at least one).
pub fn restart_wait(crashes: u32) -> Duration {
    pontoon_model::backoff(crashes, RESTART_FIRST, RESTART_MOST)
}

#[cfg(test)]
mod tests;
