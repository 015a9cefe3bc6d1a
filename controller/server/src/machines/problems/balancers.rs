//! Problems of balancers.

use std::collections::BTreeSet;

use pontoon_api::problems::Severity::Warning;
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;

pub(crate) fn disconnected(state: &State, connected: &BTreeSet<String>) -> impl Iterator<Item = Problem> {
    state.balancers().filter(|row| !connected.contains(row.name.as_str())).map(|row| {
        let (name, site) = (&row.name, &row.site);
        let message = format!(
            "balancer {name} in {site} is not connected to any controller: if it is running, it uses its last known routes"
        );
        Problem::new(Warning, Kind::BalancerDisconnected, name, message).next_step("start it, or check its log")
    })
}
