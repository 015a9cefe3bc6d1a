//! The agents and balancers that are connected to this controller, and the version each runs.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pontoon_consensus::Peers;
use pontoon_model::{ControllerId, MachineRole};
use pontoon_proto::{ConnectedMachine, ConnectedReply};

use crate::peers::connected_all;

/// Longest version string that is accepted, in bytes.
const MAX_VERSION: usize = 64;

/// The open sessions. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct ConnectedMachines {
    sessions: Arc<Mutex<BTreeMap<(MachineRole, String), Session>>>,
}

#[derive(Debug)]
struct Session {
    epoch: u64,
    version: Option<String>,
    dns_problem: Option<String>,
}

impl ConnectedMachines {
    /// Registers a session until the guard is dropped. A newer session of the same machine replaces it.
    pub(crate) fn register(&self, role: MachineRole, name: &str, version: Option<String>) -> SessionGuard {
        let version = version.filter(|version| (1..=MAX_VERSION).contains(&version.len()));
        let (epoch, key) = (rand::random(), (role, name.to_owned()));
        self.lock().insert(key.clone(), Session { epoch, version, dns_problem: None });
        SessionGuard { connected: self.clone(), key, epoch }
    }

    pub(super) fn note_dns_problem(&self, balancer: &str, problem: Option<String>) {
        if let Some(session) = self.lock().get_mut(&(MachineRole::Balancer, balancer.to_owned())) {
            session.dns_problem = problem;
        }
    }

    /// These, and those of the other controllers that answer.
    pub(crate) async fn in_cluster(&self, own: ControllerId, peers: &Peers) -> Vec<ConnectedMachine> {
        let of_others = connected_all(own, &peers.others()).await;
        of_others.into_iter().chain([self.list()]).flat_map(|reply| reply.machines).collect()
    }

    pub(crate) fn list(&self) -> ConnectedReply {
        let machine = |((role, name), session): (&(MachineRole, String), &Session)| ConnectedMachine {
            role: *role,
            name: name.clone(),
            version: session.version.clone(),
            dns_problem: session.dns_problem.clone(),
        };
        ConnectedReply { machines: self.lock().iter().map(machine).collect() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(MachineRole, String), Session>> {
        // Plain data: a panic elsewhere leaves it usable.
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Unregisters the session when dropped.
#[derive(Debug)]
pub(crate) struct SessionGuard {
    connected: ConnectedMachines,
    key: (MachineRole, String),
    epoch: u64,
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        let mut sessions = self.connected.lock();
        if sessions.get(&self.key).is_some_and(|session| session.epoch == self.epoch) {
            sessions.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_is_listed_with_its_version_while_it_is_connected() {
        let connected = ConnectedMachines::default();
        let old = connected.register(MachineRole::Agent, "h", None);
        let new = connected.register(MachineRole::Agent, "h", Some("0.2.0".into()));
        drop(old);
        let row = ConnectedMachine {
            role: MachineRole::Agent,
            name: "h".into(),
            version: Some("0.2.0".into()),
            dns_problem: None,
        };
        assert_eq!(connected.list().machines, [row], "the end of the older session does not unregister the newer one");
        drop(new);
        let long = connected.register(MachineRole::Agent, "h", Some("9".repeat(MAX_VERSION + 1)));
        assert_eq!(connected.list().machines[0].version, None);
        drop(long);
        assert!(connected.list().machines.is_empty());
    }
}
