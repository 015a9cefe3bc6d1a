//! Offers to remove a machine whose roles are all down, if no app's data depends on its return.

use std::collections::BTreeSet;

use pontoon_api::problems::{Problem, ProblemKind};
use pontoon_core::State;
use pontoon_core::data::recovery;
use pontoon_model::{Action, AppName, HostName, Leftover, MachineRole, Place, advice};

fn silent_role(kind: ProblemKind) -> Option<MachineRole> {
    match kind {
        ProblemKind::ControllerDown => Some(MachineRole::Controller),
        ProblemKind::HostLost => Some(MachineRole::Agent),
        ProblemKind::BalancerDisconnected => Some(MachineRole::Balancer),
        _ => None,
    }
}

/// Only for a cluster with a quorum, since no other can remove anything.
pub(crate) fn offer(state: &State, problems: &mut [Problem]) {
    let down =
        BTreeSet::from_iter(problems.iter().filter_map(|one| Some((silent_role(one.kind)?, one.subject.clone()))));
    for problem in problems.iter_mut().filter(|problem| silent_role(problem.kind).is_some()) {
        let Ok(name) = problem.subject.parse::<HostName>() else { continue };
        let own = state.trust().machines().filter(|machine| machine.name == problem.subject);
        let roles = BTreeSet::from_iter(own.map(|machine| machine.role));
        let is_down = !roles.is_empty() && roles.iter().all(|role| down.contains(&(*role, problem.subject.clone())));
        if !is_down {
            continue;
        }
        let step = problem.next_step.take().unwrap_or_default();
        let waiting = apps_that_need(state, &name).join(", ");
        if !waiting.is_empty() {
            problem.advise(format!("{step}. Its machine can be removed after the recovery of {waiting}"));
            continue;
        }
        let remove = Action::RemoveMachine { has_files_of: set_aside_on(state, &name), name, roles };
        problem.advise(advice!("{step}. If its machine is gone for good, run {}", remove));
    }
}

fn set_aside_on(state: &State, host: &HostName) -> BTreeSet<AppName> {
    let is_kept_there = |one: &Leftover| one.delete_at.is_none() && one.location.place == Place::Host(host.clone());
    state.copies().filter(|row| row.copies.leftovers.iter().any(is_kept_there)).map(|row| row.app.clone()).collect()
}

fn apps_that_need<'a>(state: &'a State, host: &HostName) -> Vec<&'a str> {
    let in_use =
        state.volumes().filter(|row| !row.volumes.is_empty() && state.releases_with_volumes(&row.app).next().is_some());
    let waiting = in_use.filter(|row| row.host == *host || recovery::absent_replica(state, row) == Some(host));
    waiting.map(|row| row.app.as_str()).collect()
}
