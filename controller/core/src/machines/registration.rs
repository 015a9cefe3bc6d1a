//! Hosts, balancers and controllers: their registration, and the reports of agents.

use std::sync::Arc;

use pontoon_model::labels::{self, MAX_LABELS};
use pontoon_model::{
    Balancer, ChosenTiming, Controller, Desired, Host, HostClone, HostFacts, HostName, HostState, MachineRole, PeerRow,
    Servo, ServoReport, ServoStatus, SiteName,
};

use super::commands::{
    DescribeHost, DrainHost, LabelHost, NoteClone, NoteHttpsPort, RegisterBalancer, RegisterController, RegisterHost,
    RegisterPeer, RemoveController, ReportServos, SetTiming,
};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn register_host(&mut self, command: &RegisterHost) -> Outcome {
        self.check_site_allowed(MachineRole::Agent, command.name.as_str(), &command.site)?;
        let old = self.hosts.get(&command.name).cloned();
        if let Some(old) = old.as_ref().filter(|old| old.incarnation > command.incarnation) {
            return Err(Rejected::conflict(format!(
                "host {0} is already served by a later start of its agent ({1}, this is {2}); is a second agent \
                 running under its name? If not, this machine's clock is behind, or its data folder was restored \
                 from an older copy: correct the clock and start the agent again, or `pontoon machine revoke agent {0}` and \
                 let it join with a new token",
                command.name, old.incarnation, command.incarnation
            )));
        }
        if old.as_ref().is_some_and(|old| old.incarnation != command.incarnation) {
            self.doubt_disks_on(&command.name);
        }
        let host = Host {
            name: command.name.clone(),
            site: command.site.clone(),
            registered_at: self.header.time,
            version: 0,
            generation: old.as_ref().map_or(0, |old| old.generation),
            incarnation: command.incarnation,
            state: HostState::Up,
            capacity: command.capacity,
            runtime: command.runtime,
            facts: old.map(|old| old.facts.clone()).unwrap_or_default(),
        };
        self.put_host(host);
        Ok(Reply::Done)
    }

    pub(crate) fn describe_host(&mut self, command: &DescribeHost) -> Outcome {
        let host = self.hosts.get(&command.host).filter(|host| host.incarnation == command.incarnation).cloned();
        if let Some(host) = host {
            let HostFacts { drained_since, labels, refused_clone, .. } = host.facts.clone();
            let facts = HostFacts { drained_since, labels, refused_clone, ..command.facts.clone() };
            if host.facts != facts {
                self.put_host(Host { facts, ..Host::clone(&host) });
            }
        }
        Ok(Reply::Done)
    }

    pub(crate) fn note_clone(&mut self, NoteClone { host, address }: &NoteClone) -> Outcome {
        let host = self.host_or_reject(host)?;
        let refused_clone = Some(HostClone { address: *address, seen_at: self.header.time });
        self.put_host(Host { facts: HostFacts { refused_clone, ..host.facts.clone() }, ..Host::clone(&host) });
        Ok(Reply::Done)
    }

    /// The planner does the rest: it treats the host like a lost one, except that its servos serve until others are ready.
    pub(crate) fn drain_host(&mut self, command: &DrainHost) -> Outcome {
        let DrainHost { host: name, drain } = command;
        let host = self.host_or_reject(name)?;
        if host.facts.drained_since.is_some() != *drain {
            let facts = HostFacts { drained_since: drain.then_some(self.header.time), ..host.facts.clone() };
            self.put_host(Host { facts, ..Host::clone(&host) });
        }
        Ok(Reply::Done)
    }

    /// Servos that run stay, whatever labels their app wants.
    pub(crate) fn label_host(&mut self, command: &LabelHost) -> Outcome {
        let LabelHost { host: name, set, unset } = command;
        labels::check_change(set, unset)?;
        let host = self.host_or_reject(name)?;
        let mut facts = host.facts.clone();
        facts.labels.retain(|name, _| !unset.iter().any(|gone| gone == name));
        set.iter().for_each(|(name, value)| drop(facts.labels.insert(name.clone(), value.clone())));
        if let Some(name) = facts.labels.keys().nth(MAX_LABELS) {
            return Err(Rejected::invalid(format!(
                "a host has at most {MAX_LABELS} labels, and {name} would be one more"
            )));
        }
        if facts != host.facts {
            self.put_host(Host { facts, ..Host::clone(&host) });
        }
        Ok(Reply::Done)
    }

    fn host_or_reject(&self, name: &HostName) -> Result<Arc<Host>, Rejected> {
        self.hosts
            .get(name)
            .filter(|host| !host.is_shut_out())
            .cloned()
            .ok_or_else(|| Rejected::not_found(format!("there is no host {name}; `pontoon host list` lists the hosts")))
    }

    pub(crate) fn report_servos(&mut self, command: &ReportServos) -> Outcome {
        let current = self.hosts.get(&command.host).map(|host| host.incarnation);
        if current != Some(command.incarnation) {
            return Err(Rejected::conflict(format!(
                "this report of host {} is from start {} of its agent, which is not the current one",
                command.host, command.incarnation
            )));
        }
        for report in &command.reports {
            let servo = self.servos.get(&report.servo).filter(|servo| servo.host == command.host).cloned();
            if let Some(servo) = servo {
                self.report_servo(&servo, report);
            }
        }
        Ok(Reply::Done)
    }

    pub(crate) fn report_servo(&mut self, old: &Servo, report: &ServoReport) {
        if report.status == ServoStatus::Gone && !old.desired.is_run() {
            self.note_end_of_run(old);
            return self.remove_servo(old.id);
        }
        let mut servo = old.clone();
        servo.status = match &report.status {
            // A servo that should run is started again by its agent.
            ServoStatus::Gone if old.one_off.is_none() => ServoStatus::Starting,
            status => status.clone(),
        };
        if report.address.is_some() {
            (servo.address, servo.other_ports) = (report.address, report.other_ports);
        }
        if let ServoStatus::Exited(exit) = &servo.status {
            servo.last_exit = Some(exit.clone());
        }
        servo.restarts = report.restarts;
        servo.limits_enforced = report.limits_enforced;
        servo.waits_for = report.waits_for;
        let ended = matches!(servo.status, ServoStatus::Exited(_) | ServoStatus::Gone);
        if servo.one_off.is_some() && ended && servo.desired.is_run() {
            // Keep it for a while, so that clients can read its output and exit code.
            servo.desired = Desired::Drain { since_version: 0, since: self.header.time };
        }
        if servo.status.is_up() {
            self.note_mounted(&servo);
        }
        if ended || servo.status.is_up() {
            self.note_restarted(&servo);
        }
        if ended {
            self.note_end_of_run(&servo);
        }
        if servo != *old {
            self.put_servo(servo);
        }
    }

    pub(crate) fn register_balancer(&mut self, command: &RegisterBalancer) -> Outcome {
        self.check_site_allowed(MachineRole::Balancer, command.name.as_str(), &command.site)?;
        let old = self.balancers.get(&command.name);
        let balancer = Balancer {
            name: command.name.clone(),
            site: command.site.clone(),
            registered_at: old.map_or(self.header.time, |old| old.registered_at),
            version: old.map_or(self.header.index, |old| old.version),
            listen: command.listen,
            https_port: old.and_then(|old| old.https_port),
        };
        if old.is_none_or(|old| **old != balancer) {
            if let Some(peer) = self.edge.peers.get(&balancer.name).filter(|peer| peer.site != balancer.site) {
                // It has moved to another site, so its peers now reach other servos through it.
                let moved = PeerRow { site: balancer.site.clone(), ..PeerRow::clone(peer) };
                self.change_edge(|edge| edge.peers.insert(moved.name.clone(), moved.into()));
            }
            self.put_balancer(balancer);
        }
        Ok(Reply::Done)
    }

    pub(crate) fn note_https_port(&mut self, NoteHttpsPort { balancer, port }: &NoteHttpsPort) -> Outcome {
        let Some(row) = self.balancers.get(balancer).cloned() else {
            return Err(Rejected::conflict(format!("balancer {balancer} is not registered (any more)")));
        };
        self.put_balancer(Balancer { https_port: *port, ..Balancer::clone(&row) });
        Ok(Reply::Done)
    }

    pub(crate) fn register_peer(&mut self, command: &RegisterPeer) -> Outcome {
        let RegisterPeer { name, reach } = command;
        let Some(balancer) = self.balancers.get(name) else {
            return Err(Rejected::conflict(format!("balancer {name} is not registered (any more)")));
        };
        if reach.is_some() {
            self.check_not_revoked(MachineRole::Balancer, name.as_str())?;
        }
        let site = balancer.site.clone();
        let now = reach.map(|reach| PeerRow { name: name.clone(), site, reach });
        if self.edge.peers.get(name).map(|row| &**row) == now.as_ref() {
            return Ok(Reply::Done);
        }
        match now {
            Some(row) => self.change_edge(|edge| drop(edge.peers.insert(name.clone(), row.into()))),
            None => self.remove_peer(name),
        }
        Ok(Reply::Done)
    }

    /// Refuses commands of a revoked machine. A controller may have accepted them before it knew of the revocation.
    pub(super) fn check_not_revoked(&self, role: MachineRole, name: &str) -> Result<(), Rejected> {
        if self.trust.is_shut_out(role, name) {
            return Err(Rejected::conflict(format!(
                "{role} {name} was revoked; it can join again with another key and a new token"
            )));
        }
        Ok(())
    }

    /// Refuses a revoked machine, and one that names another site than its token allowed.
    fn check_site_allowed(&self, role: MachineRole, name: &str, site: &SiteName) -> Result<(), Rejected> {
        self.check_not_revoked(role, name)?;
        let only = self.trust.machine(role, name).and_then(|machine| machine.site.as_ref());
        match only.filter(|only| *only != site) {
            Some(only) => Err(Rejected::conflict(format!(
                "{role} {name} was admitted to site {only} only, but its configuration says {site}: set `site = \"{only}\"` \
                 there, or let it join again with a new key and a token for {site}"
            ))),
            None => Ok(()),
        }
    }

    pub(crate) fn register_controller(&mut self, command: &RegisterController) -> Outcome {
        self.check_site_allowed(MachineRole::Controller, command.name.as_str(), &command.site)?;
        // A controller that lost its store joins again under a new id: remove its old row.
        let gone: Vec<_> = self
            .controllers()
            .filter(|old| old.name == command.name && old.id != command.id)
            .map(|old| old.id)
            .collect();
        gone.into_iter().for_each(|id| self.remove_controller(id));
        let controller = Controller {
            id: command.id,
            name: command.name.clone(),
            site: command.site.clone(),
            grpc: command.grpc,
            rest: command.rest,
            dns_name: command.dns_name.clone(),
            version: 0,
        };
        self.put_controller(controller);
        Ok(Reply::Done)
    }

    pub(crate) fn forget_controller(&mut self, command: &RemoveController) -> Outcome {
        if self.controllers.contains_key(&command.id) {
            self.remove_controller(command.id);
        }
        Ok(Reply::Done)
    }

    pub(crate) fn set_timing(&mut self, command: &SetTiming) -> Outcome {
        let SetTiming { heartbeat_ms } = *command;
        let (least, most) = (ChosenTiming::LEAST_MS, ChosenTiming::MOST_MS);
        if !(least..=most).contains(&heartbeat_ms) {
            return Err(Rejected::conflict(format!(
                "the controllers cannot send heartbeats every {heartbeat_ms} ms; the interval must be {least} to {most} ms"
            )));
        }
        self.timing = Some(ChosenTiming { heartbeat_ms });
        Ok(Reply::Done)
    }
}
