//! Step 1: mark hosts as up, suspect or lost by their heartbeats.

use std::time::Duration;

use pontoon_model::{Host, HostName, HostState, Timestamp};

use crate::planner::Draft;
use crate::planner::op::Op;

/// After this long without a heartbeat a host gets no new servos: three missed heartbeats.
pub const SUSPECT_AFTER: Duration = Duration::from_secs(3);
/// After this long without a heartbeat its servos are replaced on other hosts. Longer than an agent takes to reach another
/// controller (2 s) and the controllers to elect a leader.
pub const LOST_AFTER: Duration = Duration::from_secs(8);

/// What a pass learned about the hosts, so that the next one need not check all of them. The time of the last heartbeat only
/// grows, so a host that was up stays up until `due`, unless its row changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostsSeen {
    hosts_version: u64,
    leader_since: Timestamp,
    /// The earliest time at which one of the hosts that were up could become suspect.
    due: Timestamp,
    /// Hosts that were not up; every pass checks them.
    not_up: Vec<HostName>,
}

pub(crate) fn step(draft: &mut Draft<'_>, seen: &mut Option<HostsSeen>) {
    let (now, version) = (draft.input.now, draft.state.hosts_version());
    let still = seen.as_ref().filter(|seen| {
        seen.hosts_version == version && seen.leader_since == draft.input.leader_since && now < seen.due
    });
    if let Some(HostsSeen { due, not_up, .. }) = still.cloned() {
        for host in not_up.iter().filter_map(|name| draft.state.host(name).cloned()).collect::<Vec<_>>() {
            check_host(draft, &host);
        }
        if due < NEVER {
            draft.wake(due);
        }
        return;
    }
    let (mut due, mut not_up) = (NEVER, Vec::new());
    for host in draft.state.clone().hosts() {
        match check_host(draft, host) {
            (HostState::Up, Some(next)) => due = due.min(next),
            _ => not_up.push(host.name.clone()),
        }
    }
    *seen = Some(HostsSeen { hosts_version: version, leader_since: draft.input.leader_since, due, not_up });
}

const NEVER: Timestamp = Timestamp(u64::MAX);

/// Updates the state of a host; also returns when to check it again.
fn check_host(draft: &mut Draft<'_>, host: &Host) -> (HostState, Option<Timestamp>) {
    if host.is_shut_out() {
        // A revoked host stays lost until a machine with another key registers under its name.
        return (host.state, None);
    }
    let now = draft.input.now;
    let heard = draft.observed.hosts.get(&host.name).filter(|sign| sign.incarnation == host.incarnation);
    // A new leader has no heartbeats yet: every host gets the full grace period, but a lost one stays lost until it reports.
    let since =
        heard.map_or(host.registered_at, |sign| sign.heard_at).max(host.registered_at).max(draft.input.leader_since);
    let state = match now.since(since) {
        silent if silent >= LOST_AFTER => HostState::Lost,
        silent if silent >= SUSPECT_AFTER => HostState::Suspect,
        _ if heard.is_none() => host.state,
        _ => HostState::Up,
    };
    if state != host.state && !(state == HostState::Suspect && host.state == HostState::Lost) {
        draft.decide(Op::SetHostState { host: host.name.clone(), version: host.version, state });
    }
    let next = next_change(state, since);
    if let Some(next) = next {
        draft.wake(next);
    }
    // If the row does not say up yet, count the host as not up: the op that changes it may be dropped.
    (if host.state == HostState::Up { state } else { host.state }, next)
}

fn next_change(state: HostState, since: Timestamp) -> Option<Timestamp> {
    match state {
        HostState::Up => Some(since.plus(SUSPECT_AFTER)),
        HostState::Suspect => Some(since.plus(LOST_AFTER)),
        HostState::Lost => None,
    }
}
