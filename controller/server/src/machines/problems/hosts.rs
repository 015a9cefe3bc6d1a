//! Problems of hosts.

use std::collections::BTreeSet;
use std::sync::Arc;

use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind as Kind, Severity};
use pontoon_core::State;
use pontoon_model::{Action, Host, HostName, HostState, Timestamp, advice};

const CHECK_AGENT: &str = "check its network and `systemctl status pontoon-agent` there";

pub(crate) fn all(state: &State, now: Timestamp) -> Vec<Problem> {
    if state.hosts_that_belong().next().is_none() {
        let problem = Problem::new(Critical, Kind::NoHosts, Problem::CLUSTER, "no host has joined, so nothing can run");
        return vec![problem.next_step("add one with `pontoon machine add root@HOST`")];
    }
    let of_host = |host| {
        [
            silent(host),
            docker_down(host),
            firewall_flushed(host),
            disk_low(host),
            ports_open(state, host),
            cloned(host, now),
        ]
    };
    state.hosts_that_belong().map(|host| &**host).flat_map(of_host).flatten().chain(all_drained(state)).collect()
}

/// A new leader waits before it suspects a host, and until then the state has what was true before an outage.
pub(crate) fn disconnected(state: &State, connected: &BTreeSet<String>) -> impl Iterator<Item = Problem> {
    let is_missing = |host: &&Arc<Host>| host.state == HostState::Up && !connected.contains(host.name.as_str());
    state.hosts_that_belong().filter(is_missing).map(|host| {
        let what = "is not connected to any controller: the state of its servos is unknown";
        problem(Warning, Kind::HostSuspect, host, what).next_step(CHECK_AGENT)
    })
}

pub(crate) fn need_reboot(state: &State, reported: &BTreeSet<HostName>) -> impl Iterator<Item = Problem> {
    let hosts = reported.iter().filter_map(|name| state.host(name)).filter(|host| host.state == HostState::Up);
    hosts.map(|host| {
        let what = "has installed updates that take effect only after a reboot";
        problem(Warning, Kind::HostNeedsReboot, host, what)
            .next_step(format!("run `pontoon host reboot {}`", host.name))
    })
}

/// As after a drain that was interrupted.
fn all_drained(state: &State) -> Option<Problem> {
    let drained = state.hosts_that_belong().find(|host| host.facts.drained_since.is_some())?;
    state.hosts_that_belong().all(|host| host.is_left()).then(|| {
        Problem::new(
            Critical,
            Kind::NoHosts,
            Problem::CLUSTER,
            "every host is drained or lost, so nothing can be deployed or restarted",
        )
        .next_step(advice!("run {}", Action::UndrainHost { host: drained.name.clone() }))
    })
}

/// `what` continues a sentence that begins with the host.
fn problem(severity: Severity, kind: Kind, host: &Host, what: &str) -> Problem {
    Problem::new(severity, kind, &host.name, format!("host {} in {} {what}", host.name, host.site))
}

fn silent(host: &Host) -> Option<Problem> {
    let (severity, kind, what) = match host.state {
        HostState::Up => return None,
        HostState::Suspect => (Warning, Kind::HostSuspect, "has missed heartbeats and gets no new servos"),
        HostState::Lost => (
            Critical,
            Kind::HostLost,
            "is lost: it sends no heartbeats, and its servos are placed on other hosts if there is room",
        ),
    };
    Some(problem(severity, kind, host, what).next_step(CHECK_AGENT))
}

fn docker_down(host: &Host) -> Option<Problem> {
    (host.state == HostState::Up && host.facts.docker_silent).then(|| {
        let what =
            "has a Docker engine that is not responding: the state of its servos is unknown, and it gets no new ones";
        problem(Critical, Kind::HostDockerDown, host, what).next_step("see `journalctl -u docker` there")
    })
}

fn firewall_flushed(host: &Host) -> Option<Problem> {
    (host.state == HostState::Up && host.facts.firewall_flushed).then(|| {
        let what = "has lost Docker's firewall rules, probably in a reload of its firewall: its apps cannot open connections and are \
                    not isolated from each other, and it gets no new servos or builds";
        problem(Critical, Kind::HostFirewallFlushed, host, what)
            .next_step("run `sudo systemctl restart docker` there, which restores the rules and restarts its servos")
    })
}

fn disk_low(host: &Host) -> Option<Problem> {
    (host.state == HostState::Up && host.is_low_on_disk()).then(|| {
        problem(Warning, Kind::HostDiskLow, host, "has almost no disk space left: it gets no new servos or builds")
            .next_step("free some space in the agent's or Docker's data folder")
    })
}

fn ports_open(state: &State, host: &Host) -> Option<Problem> {
    let why = &state.firewall().open_ports_of(&host.name)?.why;
    let what = format!("lets anybody connect to its apps directly, bypassing the balancers: {why}");
    Some(problem(Warning, Kind::HostPortsOpen, host, &what))
}

fn cloned(host: &Host, now: Timestamp) -> Option<Problem> {
    let clone = host.facts.refused_clone.as_ref().filter(|clone| clone.is_running(now))?;
    let at = clone.address.map(|address| format!(" at {address}")).unwrap_or_default();
    let what = format!("has a clone{at}: two machines have its name and key, and the second one is refused");
    let step = "switch the clone off, or see `journalctl -u pontoon-agent` there for how to keep it";
    Some(problem(Warning, Kind::HostCloned, host, &what).next_step(step))
}
