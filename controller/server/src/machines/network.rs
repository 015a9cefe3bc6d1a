//! Who reaches whom, put together from what the relays of all controllers know: `GET /v1/network`.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::State as Context;
use pontoon_api::machines::network::{NeededController, Network, NetworkMachine, NetworkPath};
use pontoon_api::states::NetworkWay;
use pontoon_core::State;
use pontoon_model::{MachineRole, SiteName};
use pontoon_proto::network::{NetworkReply, Path, Presence, Way};

use crate::peers::network_all;
use crate::rest::Api;
use crate::rest::extract::{Json, Snapshot};

type Machine = (MachineRole, String);

#[derive(Debug, Default)]
pub(crate) struct Graph {
    presences: BTreeMap<Machine, Presence>,
    /// By controller that has answered: the machines that dial it, with their round trips.
    dialled_by: BTreeMap<String, BTreeMap<Machine, Option<Duration>>>,
}

pub(crate) async fn show(Context(api): Context<Api>, Snapshot(state): Snapshot) -> Json<Network> {
    Json(Graph::gather(&api).await.shown(&state))
}

impl Graph {
    /// Asks all controllers, which takes a second if one does not answer.
    pub(crate) async fn gather(api: &Api) -> Self {
        let others = network_all(api.consensus.id(), &api.members.peers.others()).await;
        Self::new(others.into_iter().chain([api.network.reply()]))
    }

    pub(crate) fn new(replies: impl IntoIterator<Item = NetworkReply>) -> Self {
        let mut graph = Self::default();
        for NetworkReply { controller, machines, .. } in replies {
            let dialled_by = graph.dialled_by.entry(controller).or_default();
            for machine in machines {
                let key = (machine.role, machine.name);
                dialled_by.insert(key.clone(), machine.round_trip);
                // A balancer has two processes during a reload, and a host may have a clone.
                if machine.presence.callee.is_some() || !graph.presences.contains_key(&key) {
                    graph.presences.insert(key, machine.presence);
                }
            }
        }
        graph
    }

    /// The paths that machines of `role` report, with the name of each machine.
    pub(crate) fn paths_from(&self, role: MachineRole) -> impl Iterator<Item = (&str, &Path)> {
        let of_role = self.presences.iter().filter(move |((other, _), _)| *other == role);
        of_role.flat_map(|((_, name), presence)| presence.paths.iter().map(move |path| (name.as_str(), path)))
    }

    /// For each balancer that a peer reaches: whether one of them does so by dialling it.
    pub(crate) fn dialable_balancers(&self) -> BTreeMap<String, bool> {
        let mut dialable = BTreeMap::new();
        for (_, path) in self.paths_from(MachineRole::Balancer) {
            if let (MachineRole::Balancer, Some(way)) = (path.role, &path.way) {
                *dialable.entry(path.name.clone()).or_default() |= *way == Way::Direct;
            }
        }
        dialable
    }

    pub(crate) fn stuck_controllers(&self) -> impl Iterator<Item = &str> {
        let stuck = self.presences.iter().filter(|(_, presence)| presence.is_stuck_joining);
        stuck.filter(|((role, _), _)| *role == MachineRole::Controller).map(|((_, name), _)| name.as_str())
    }

    /// How many of the controllers `voters` one of them would reach at most, itself included, if only `relays` were left to relay.
    /// A pair that has no working path now counts as connected: nothing is known about it.
    pub(crate) fn most_connected(&self, voters: &[&str], relays: &[&str]) -> usize {
        let is_relayed = |from: &str, to: &str| {
            let mut paths = self.paths_from(MachineRole::Controller);
            paths.any(|(name, path)| name == from && path.name == to && matches!(path.way, Some(Way::Relayed(_))))
        };
        let dials = |from: &str, to: &str| {
            self.dialled_by.get(to).is_some_and(|by| by.contains_key(&(MachineRole::Controller, from.to_owned())))
        };
        let is_connected = |one: &str, other: &str| {
            !(is_relayed(one, other) || is_relayed(other, one))
                || relays.iter().any(|relay| dials(one, relay) && dials(other, relay))
        };
        voters.iter().map(|one| voters.iter().filter(|other| is_connected(one, other)).count()).max().unwrap_or(0)
    }

    /// The roles of other machines that would be cut off without `controller`: agents and balancers that dial no other, and
    /// controllers that would reach no other.
    pub(crate) fn cut_off_without(&self, controller: &str) -> Vec<&Machine> {
        let left: Vec<&str> = self.dialled_by.keys().map(String::as_str).filter(|name| *name != controller).collect();
        let is_cut_off = |machine: &&Machine| match machine {
            (_, name) if name == controller => false,
            (MachineRole::Controller, name) => {
                left.len() > 1
                    && left.iter().all(|other| other == name || self.most_connected(&[name, other], &left) < 2)
            }
            _ => left.iter().all(|other| !self.dialled_by[*other].contains_key(machine)),
        };
        self.dialled_by.get(controller).into_iter().flat_map(BTreeMap::keys).filter(is_cut_off).collect()
    }

    /// The shortest one between each two sites, in milliseconds. The name that sorts first comes first.
    pub(crate) fn round_trips(&self, state: &State) -> Vec<(SiteName, SiteName, u32)> {
        let mut shortest = BTreeMap::new();
        for NetworkPath { from, to, round_trip_ms, .. } in self.shown(state).paths {
            let Some(millis) = round_trip_ms.filter(|_| from.site != to.site) else { continue };
            let pair = if from.site < to.site { (from.site, to.site) } else { (to.site, from.site) };
            let known = shortest.entry(pair).or_insert(u32::MAX);
            *known = (millis.round() as u32).min(*known);
        }
        shortest.into_iter().map(|((one, other), millis)| (one, other, millis)).collect()
    }

    fn shown(&self, state: &State) -> Network {
        let sites: BTreeMap<Machine, &SiteName> = (state.controllers())
            .map(|row| ((MachineRole::Controller, row.name.to_string()), &row.site))
            .chain(state.hosts_that_belong().map(|host| ((MachineRole::Agent, host.name.to_string()), &host.site)))
            .chain(state.balancers().map(|row| ((MachineRole::Balancer, row.name.to_string()), &row.site)))
            .collect();
        let shown = |key: &Machine| {
            Some(NetworkMachine { role: key.0, name: key.1.clone(), site: SiteName::clone(sites.get(key)?) })
        };
        let mut paths = Vec::new();
        for (key, presence) in &self.presences {
            // Controllers report their paths to each other, also those that are not direct.
            let dialled = self.dialled_by.iter().filter(|_| key.0 != MachineRole::Controller);
            let to_controllers = dialled.filter_map(|(name, by)| {
                let (way, round_trip) = (Some(Way::Direct), *by.get(key)?);
                Some(Path { role: MachineRole::Controller, name: name.clone(), way, round_trip })
            });
            for Path { role, name, way, round_trip } in to_controllers.chain(presence.paths.iter().cloned()) {
                let Some((from, to)) = shown(key).zip(shown(&(role, name))) else { continue };
                let (way, via) = match way {
                    Some(Way::Direct) => (NetworkWay::Direct, None),
                    Some(Way::Plain) => (NetworkWay::Plain, None),
                    Some(Way::Reverse) => (NetworkWay::Reverse, None),
                    Some(Way::Relayed(via)) => (NetworkWay::Relayed, Some(via)),
                    None => (NetworkWay::Unreachable, None),
                };
                let round_trip_ms = round_trip.map(|time| time.as_micros() as f64 / 1_000.0);
                paths.push(NetworkPath { from, to, way, via, round_trip_ms });
            }
        }
        let needed = |name: &String| {
            let needed_by: Vec<_> = self.cut_off_without(name).into_iter().filter_map(shown).collect();
            (!needed_by.is_empty()).then(|| NeededController { name: name.clone(), needed_by })
        };
        Network {
            paths,
            needed_controllers: self.dialled_by.keys().filter_map(needed).collect(),
            silent: sites.keys().filter(|key| !self.presences.contains_key(key)).filter_map(shown).collect(),
        }
    }
}
