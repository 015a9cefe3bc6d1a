//! Converts hosts, balancers and routes to REST responses.

use pontoon_api as api;
use pontoon_api::states;
use pontoon_core::State;
use pontoon_model::{Balancer, Host, HostState, MemoryBytes, Reach, Route, RuntimeKind};
use pontoon_proto::BalancerAck;

fn state_of(host: &Host, is_empty: bool) -> states::HostState {
    match host.state {
        _ if host.is_shut_out() => states::HostState::Revoked,
        HostState::Up if host.is_left() && is_empty => states::HostState::Drained,
        HostState::Up if host.is_left() => states::HostState::Draining,
        HostState::Up if host.facts.docker_silent => states::HostState::DockerSilent,
        HostState::Up if host.facts.firewall_flushed => states::HostState::FirewallFlushed,
        HostState::Up if host.is_low_on_disk() => states::HostState::LowDisk,
        HostState::Up => states::HostState::Up,
        HostState::Suspect => states::HostState::Suspect,
        HostState::Lost => states::HostState::Lost,
    }
}

pub(crate) fn host(state: &State, host: &Host) -> api::Host {
    let has_build = state.builds_on(&host.name).next().is_some();
    let has_volumes = state.volumes().any(|row| row.host == host.name && !row.volumes.is_empty());
    let is_empty = state.reserved_memory(&host.name) == MemoryBytes::default() && !has_build && !has_volumes;
    api::Host {
        name: host.name.clone(),
        site: host.site.clone(),
        state: state_of(host, is_empty),
        runtime: match host.runtime {
            RuntimeKind::Docker | RuntimeKind::UnlimitedDocker => states::HostRuntime::Docker,
            RuntimeKind::Process => states::HostRuntime::Process,
        },
        memory: host.capacity.memory,
        memory_used: state.reserved_memory(&host.name),
        cpu: host.capacity.cpu,
        servos: u32::try_from(state.servos_on(&host.name).count()).unwrap_or(u32::MAX),
        limits_enforced: host.runtime.limits_memory() && state.servos_on(&host.name).all(|servo| servo.limits_enforced),
        open_ports: state.firewall().open_ports_of(&host.name).map(|row| row.why.clone()),
        architecture: host.facts.architecture.clone(),
        labels: host.facts.labels.clone(),
        set_aside: pontoon_core::data::adoption::apps_with_copies_on(state, &host.name).into_iter().cloned().collect(),
    }
}

pub(crate) fn balancer(
    balancer: &Balancer,
    ack: Option<BalancerAck>,
    reach: Option<Reach>,
    connected: bool,
) -> api::Balancer {
    api::Balancer {
        name: balancer.name.clone(),
        site: balancer.site.clone(),
        listen: balancer.listen.to_string(),
        applied: ack.map(|ack| ack.applied.0),
        peer: reach.map(|reach| reach.to_string()),
        connected: Some(connected),
    }
}

pub(crate) fn route(route: &Route) -> api::Route {
    let target = |servo: &pontoon_model::RouteServo| api::RouteTarget {
        id: servo.id,
        site: servo.site.clone(),
        address: servo.address.to_string(),
        suspect: servo.suspect,
        in_flight: None,
        ejected_by: None,
    };
    api::Route {
        host: route.host.clone(),
        app: route.app.clone(),
        release: route.release,
        servos: route.servos.iter().map(target).collect(),
        rate: None,
        in_flight: None,
    }
}
