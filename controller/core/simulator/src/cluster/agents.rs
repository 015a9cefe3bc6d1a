//! Agents run what their assignment says, and report it.

use std::collections::BTreeSet;
use std::rc::Rc;

use pontoon_core::command::*;
use pontoon_core::level;
use pontoon_model::*;

use super::Cluster;
use super::disks::Store;
use super::programs::Flaw;
use crate::assignment;
use crate::name;
use crate::oracles;

#[derive(Clone)]
pub struct Agent {
    pub incarnation: Incarnation,
    assignment: Rc<Assignment>,
    running: BTreeSet<ServoId>,
    /// Whether it has done all that its assignment says.
    is_idle: bool,
}

fn exited(code: i32) -> ServoStatus {
    ServoStatus::exited(Exit { code, reason: format!("exited with code {code}"), last_lines: Vec::new() })
}

impl Cluster {
    pub(super) fn start_agent(&mut self, host: &HostName) {
        let (incarnation, site) = (Incarnation(self.state.index()), name(host.as_str()));
        let capacity = Capacity { memory: MemoryBytes::mib(32_768), cpu: CpuMillis(8_000) };
        self.apply_routine(RegisterHost {
            name: host.clone(),
            site,
            incarnation,
            capacity,
            runtime: RuntimeKind::Docker,
        });
        let facts = HostFacts {
            architecture: Some(name("amd64")),
            privileged: true,
            instance: Some(Digest::of(host.as_str().as_bytes())),
            level: level::NEWEST,
            ..HostFacts::default()
        };
        self.apply_routine(DescribeHost { host: host.clone(), incarnation, facts });
        let assignment = assignment(&self.state, host).into();
        self.agents.insert(host.clone(), Agent { incarnation, assignment, running: [].into(), is_idle: false });
    }

    /// The containers that run, without one-offs.
    pub fn containers(&self) -> impl Iterator<Item = (&HostName, &ServoSpec)> {
        self.agents.iter().flat_map(|(host, agent)| {
            let running = agent.assignment.servos.iter().filter(|spec| agent.running.contains(&spec.id));
            running.map(move |spec| (host, spec))
        })
    }

    /// Those of a host that has power.
    pub(super) fn stream_orders(&self, host: &HostName, owner: &AppName) -> Option<StreamOrders> {
        self.agents.get(host)?.assignment.mirrors.get(owner)?.stream.clone()
    }

    pub(super) fn runs(&self, host: &HostName, servo: ServoId) -> bool {
        self.agents.get(host).is_some_and(|agent| agent.running.contains(&servo))
    }

    /// Their agents start them again in the next round.
    pub fn crash(&mut self, app: &AppName) {
        let own = self.containers().filter(|(_, spec)| spec.app == *app);
        for (host, servo) in Vec::from_iter(own.map(|(host, spec)| (host.clone(), spec.id))) {
            self.report(&host, servo, exited(1));
        }
    }

    pub(super) fn run_agents(&mut self) {
        let before = self.state.index();
        for host in Vec::from_iter(self.agents.keys().cloned()) {
            self.run_agent(&host);
        }
        if self.state.index() != before {
            oracles::check_writers(self);
        }
        self.report_members();
    }

    fn run_agent(&mut self, host: &HostName) {
        let agent = self.agents.get_mut(host).unwrap();
        if self.state.host(host).unwrap().generation != agent.assignment.generation {
            agent.assignment = assignment(&self.state, host).into();
        } else if agent.is_idle {
            return;
        }
        agent.is_idle = true;
        let assignment = agent.assignment.clone();
        for spec in &assignment.servos {
            if let Some(status) = self.run_servo(host, spec) {
                self.report(host, spec.id, status);
            }
        }
        for spec in &assignment.builds {
            let (host, build, (outcome, facts)) = (host.clone(), spec.id, self.programs.build(spec.source));
            match spec.language {
                Language::Static => self.apply_routine(ReportBuild { host, build, outcome }),
                _ => self.apply_routine(EndBuild { host, build, outcome, facts }),
            }
        }
    }

    /// Returns its status if that is new.
    fn run_servo(&mut self, host: &HostName, spec: &ServoSpec) -> Option<ServoStatus> {
        if spec.desired != Desired::Stop && self.runs(host, spec.id) {
            return None;
        }
        let (servo, flaw) = (self.state.servo(spec.id)?.clone(), self.programs.get(spec.bundle).flaw);
        let status = match spec.desired {
            Desired::Stop => {
                self.set_aside(host, spec);
                ServoStatus::Gone
            }
            Desired::Drain { .. } => return None,
            Desired::Run if spec.one_off && servo.status != ServoStatus::Placed => return None,
            Desired::Run if spec.one_off => {
                self.run_one_off(&servo, spec);
                exited(i32::from(spec.process == ProcessName::release() && flaw == Some(Flaw::ReleaseCommand)))
            }
            Desired::Run if spec.replaces.is_some() => ServoStatus::Prepared,
            Desired::Run if self.has_predecessor(host, spec) => return None,
            Desired::Run if flaw == Some(Flaw::Start) || self.failing_starts.remove(&spec.app) => exited(1),
            Desired::Run => {
                for mount in spec.volumes.values() {
                    self.store(spec.data_owner(), Store::Folder(host.clone(), mount.folder.clone()));
                }
                return Some(ServoStatus::Ready);
            }
        };
        (status != servo.status).then_some(status)
    }

    /// As in `agent/src/apps/diff.rs`, a servo with volumes waits for those of its app that are on their way out.
    fn has_predecessor(&self, host: &HostName, spec: &ServoSpec) -> bool {
        let mut others = self.containers().filter(|(on, other)| *on == host && other.app == spec.app);
        !spec.volumes.is_empty() && others.any(|(_, other)| !other.desired.is_run())
    }

    fn report(&mut self, host: &HostName, servo: ServoId, status: ServoStatus) {
        let agent = self.agents.get_mut(host).unwrap();
        if status.is_up() {
            agent.running.insert(servo);
        } else {
            agent.running.remove(&servo);
            agent.is_idle = false;
        }
        let (incarnation, address) =
            (agent.incarnation, status.is_up().then(|| ([127, 0, 0, 1], servo.0 as u16).into()));
        let report =
            ServoReport { servo, status, address, restarts: 0, limits_enforced: true, waits_for: None, other_ports: 0 };
        self.apply_routine(ReportServos { host: host.clone(), incarnation, reports: vec![report] });
    }
}
