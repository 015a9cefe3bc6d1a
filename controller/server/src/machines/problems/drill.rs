//! Says which problems a running drill causes, so that nobody takes them for an outage.

use std::collections::BTreeSet;

use pontoon_api::problems::{Problem, ProblemKind};
use pontoon_core::State;
use pontoon_model::SiteName;

const OF_SILENCE: &[ProblemKind] =
    &[ProblemKind::ControllerDown, ProblemKind::HostSuspect, ProblemKind::HostLost, ProblemKind::BalancerDisconnected];

/// Replaces the advice for the machines of the isolated site.
pub(crate) fn explain(state: &State, problems: &mut [Problem]) {
    let running = state.running_operations().find_map(|operation| Some((operation.id, &operation.plan.drill()?.site)));
    let Some((id, site)) = running else { return };
    let isolated = machines_of(state, site);
    for problem in problems {
        if OF_SILENCE.contains(&problem.kind) && isolated.contains(problem.subject.as_str()) {
            problem.advise(format!("a drill isolates {site} on purpose; `pontoon operation cancel {id}` ends it"));
        }
    }
}

/// The names of a site's controllers, hosts and balancers.
pub(crate) fn machines_of<'a>(state: &'a State, site: &SiteName) -> BTreeSet<&'a str> {
    let hosts = state.hosts_that_belong().filter(|row| row.site == *site).map(|row| row.name.as_str());
    let balancers = state.balancers().filter(|row| row.site == *site).map(|row| row.name.as_str());
    let controllers = state.controllers().filter(|row| row.site == *site).map(|row| row.name.as_str());
    controllers.chain(balancers).chain(hosts).collect()
}
