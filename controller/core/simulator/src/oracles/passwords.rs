//! Attached apps can log in, and nobody can with a password that was revoked.

use pontoon_core::State;
use pontoon_model::operations::{Plan, Step};
use pontoon_model::*;

use crate::cluster::services::{PASSWORD, PREVIOUS, password_in};
use crate::cluster::{Cluster, open};

fn accepted_by(release: &Release) -> Vec<String> {
    [PASSWORD, PREVIOUS].into_iter().filter_map(|key| release.env.get(key)).map(open).collect()
}

pub fn note_revocation(cluster: &mut Cluster, plan: &Plan) {
    let Some(Step::RevokePassword { service }) =
        plan.steps.iter().find(|step| matches!(step, Step::RevokePassword { .. }))
    else {
        return;
    };
    let previous = cluster.state.releases(service).rev().find_map(|release| release.env.get(PREVIOUS));
    let Some((previous, identity)) = previous.zip(cluster.records.identities.apps.get(service)) else { return };
    cluster.records.revoked_passwords.insert((*identity, open(previous)));
}

pub fn check(cluster: &mut Cluster, state: &State) {
    for service in state.apps() {
        let (name, Some(live)) = (&service.name, state.live_release(&service.name)) else { continue };
        let (accepted, identity) = (accepted_by(live), cluster.records.identities.apps[name]);
        if accepted.iter().any(|password| cluster.records.revoked_passwords.contains(&(identity, password.clone()))) {
            cluster.breaks("a revoked password never returns", name.to_string());
        }
        if service.deployment.is_none() && live.settings.service.is_some() {
            check_attached(cluster, state, name, &accepted);
        }
    }
}

fn check_attached(cluster: &mut Cluster, state: &State, service: &AppName, accepted: &[String]) {
    for (name, _, link) in state.links_to(service) {
        let Some((app, variable)) = state.app(name).zip(link.variable.as_ref()) else { continue };
        let is_changing = app.deployment.is_some()
            || state.running_operations().any(|row| row.plan.steps.iter().any(|step| step.apps().contains(&name)));
        let running = state.live_release(name).map(|live| live.env.get(variable));
        let works =
            |url: Option<&Secret>| url.and_then(password_in).is_some_and(|password| accepted.contains(&password));
        if !is_changing && !running.into_iter().chain([app.env.get(variable)]).all(works) {
            cluster.breaks("an attached app has the current password", format!("{name} cannot log in to {service}"));
        }
    }
}
