//! Problems of the network between machines.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::Controller;
use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_model::{Host, HostState, MachineRole, SiteName};

use super::controllers::is_voter;
use crate::machines::network::Graph;

pub(crate) fn all(state: &State, controllers: &[Controller], graph: &Graph) -> Vec<Problem> {
    let hosts: Vec<&Host> = state.hosts().filter(|host| host.state == HostState::Up).map(|host| &**host).collect();
    let mut problems: Vec<_> = graph.stuck_controllers().map(not_voting).collect();
    problems.extend(sites_that_relay_the_quorum(controllers, graph));
    problems.extend(unreachable_servos(&hosts, graph));
    problems
}

fn not_voting(name: &str) -> Problem {
    let message =
        format!("controller {name} has been joining for over a minute, and does not count for the quorum yet");
    Problem::new(Warning, Kind::ControllerNotVoting, name, message)
        .next_step("`journalctl -u pontoon-controller` there says what it waits for")
}

/// The voters that would be left without the controllers that `fails` selects, if they are a majority but would not reach each other.
pub(crate) fn cut_off_voters<'a>(
    controllers: &'a [Controller],
    graph: &Graph,
    fails: impl Fn(&Controller) -> bool,
) -> Option<Vec<&'a str>> {
    let left = || controllers.iter().filter(|row| row.reachable && !fails(row));
    let mut voters: Vec<_> = left().filter(|row| is_voter(row)).map(|row| row.name.as_str()).collect();
    voters.sort_unstable();
    let relays: Vec<_> = left().map(|row| row.name.as_str()).collect();
    let half = controllers.iter().filter(|row| is_voter(row)).count() / 2;
    (voters.len() > half && graph.most_connected(&voters, &relays) <= half).then_some(voters)
}

/// What closes the gap that [`cut_off_voters`] has found.
pub(crate) fn open_a_port(voters: &[&str]) -> String {
    format!(
        "it takes reachable controllers in two sites: forward the gRPC port (7710) to {} and set `advertise` in its configuration, \
         or move one to a machine with a public address",
        voters.join(" or ")
    )
}

fn sites_that_relay_the_quorum(controllers: &[Controller], graph: &Graph) -> Vec<Problem> {
    let of_site = |site: &SiteName| {
        let voters = cut_off_voters(controllers, graph, |row| row.site == *site)?;
        let message = format!(
            "the cluster would not survive the loss of site {site}: the controllers {} reach each other only through it",
            voters.join(", ")
        );
        Some(Problem::new(Warning, Kind::SiteRelaysQuorum, site, message).next_step(open_a_port(&voters)))
    };
    BTreeSet::from_iter(controllers.iter().map(|row| &row.site)).into_iter().filter_map(of_site).collect()
}

fn unreachable_servos(hosts: &[&Host], graph: &Graph) -> Vec<Problem> {
    let mut is_reached: BTreeMap<&str, bool> = BTreeMap::new();
    for (_, path) in graph.paths_from(MachineRole::Balancer).filter(|(_, path)| path.role == MachineRole::Agent) {
        *is_reached.entry(&path.name).or_default() |= path.way.is_some();
    }
    let problem = |host: &&Host| {
        let message =
            format!("no balancer reaches the servos on host {} in {}, so they get no requests", host.name, host.site);
        Problem::new(Critical, Kind::ServosUnreachable, &host.name, message).next_step(
            "see `pontoon machine network`; a balancer needs the host's ports, or a controller that both can dial",
        )
    };
    hosts.iter().filter(|host| is_reached.get(host.name.as_str()) == Some(&false)).map(problem).collect()
}

#[cfg(test)]
mod tests;
