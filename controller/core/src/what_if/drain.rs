//! Whether the drain of a host could end, with the hosts that the cluster has now.

use pontoon_model::{BuildState, HostName, Timestamp};

use super::outage::{self, Effect, Outage};
use crate::data::volumes;
use crate::state::State;

/// What has nowhere to go, one sentence each.
pub fn obstacles(state: &State, host: &HostName, now: Timestamp) -> Vec<String> {
    if state.is_lost_or_removed(host) {
        return Vec::new();
    }
    let mut found = Vec::new();
    // A member of a replicated service stops if it cannot move.
    let stored = state.volumes().filter(|row| row.host == *host && state.replicated(&row.app).is_none());
    for row in stored.filter(|row| !row.volumes.is_empty()) {
        let Err(rejected) = volumes::new_host(state, &row.app, None) else { continue };
        let app = &row.app;
        found.push(match state.apps_of_owner(app).iter().any(|app| state.app(app).is_some()) {
            true => rejected.message,
            false => format!(
                "the volumes of the destroyed app {app} have nowhere to go; `pontoon volume remove NAME --app {app}` gives them up"
            ),
        });
    }
    // A pool may launch a machine for the servos.
    if state.pools().next().is_some() {
        return found;
    }
    let (after, effects) = outage::simulate(state, &Outage { hosts: [host.clone()].into(), has_quorum: true }, now);
    for (app, effect) in effects {
        let (Effect::Stops { process, why } | Effect::Shrinks { process, why, .. }) = effect else { continue };
        // Such as for another architecture.
        if !after.builds().any(|build| build.app == app && !matches!(build.state, BuildState::Ended { .. })) {
            let why = why.map(|why| format!(" ({why}; that is without {host})")).unwrap_or_default();
            found.push(format!("no other host can take the {process} servos of {app}{why}"));
        }
    }
    found
}
