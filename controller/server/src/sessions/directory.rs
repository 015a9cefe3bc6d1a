//! Finds the open session of a host's agent on this controller.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pontoon_kit::CancellationToken;
use pontoon_model::HostName;
use pontoon_proto::AgentDirective;
use tokio::sync::mpsc;
use tonic::Status;

/// Sends directives to an agent.
pub(super) type Outbox = mpsc::Sender<Result<AgentDirective, Status>>;

/// The open sessions, at most one per host. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct AgentDirectory {
    sessions: Arc<Mutex<HashMap<HostName, Entry>>>,
}

#[derive(Debug)]
struct Entry {
    epoch: u64,
    outbox: Outbox,
    /// Whether it serves tunnels and internal names.
    is_privileged: bool,
    replaced: CancellationToken,
}

impl AgentDirectory {
    /// Registers a session. An older one of the same host is told to end.
    pub(super) fn register(&self, host: HostName, outbox: Outbox, is_privileged: bool) -> SessionGuard {
        let (epoch, replaced) = (rand::random(), CancellationToken::new());
        let entry = Entry { epoch, outbox, is_privileged, replaced: replaced.clone() };
        if let Some(older) = self.lock().insert(host.clone(), entry) {
            tracing::info!(%host, "a newer session of the agent replaces the older one");
            older.replaced.cancel();
        }
        SessionGuard { directory: self.clone(), host, epoch, replaced }
    }

    /// The outbox of a host's agent, if it is connected here.
    pub(super) fn outbox(&self, host: &HostName) -> Option<Outbox> {
        self.lock().get(host).map(|entry| entry.outbox.clone())
    }

    /// `None` if its agent is not connected here.
    pub(super) fn is_privileged(&self, host: &HostName) -> Option<bool> {
        self.lock().get(host).map(|entry| entry.is_privileged)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<HostName, Entry>> {
        // Plain data: a panic elsewhere leaves it usable.
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Unregisters the session when dropped.
#[derive(Debug)]
pub(super) struct SessionGuard {
    directory: AgentDirectory,
    host: HostName,
    epoch: u64,
    /// Cancelled when a newer session of the host replaces this one.
    pub(super) replaced: CancellationToken,
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        let mut sessions = self.directory.lock();
        if sessions.get(&self.host).is_some_and(|entry| entry.epoch == self.epoch) {
            sessions.remove(&self.host);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_session_replaces_the_older_one_and_outlives_its_end() {
        let directory = AgentDirectory::default();
        let host: HostName = "h".parse().unwrap();
        let (old, _old_inbox) = mpsc::channel(1);
        let (new, _new_inbox) = mpsc::channel(1);
        let first = directory.register(host.clone(), old, false);
        let second = directory.register(host.clone(), new.clone(), false);
        assert!(first.replaced.is_cancelled() && !second.replaced.is_cancelled());
        drop(first);
        assert!(directory.outbox(&host).is_some_and(|outbox| outbox.same_channel(&new)));
        assert!(directory.is_privileged(&host).is_some());
        drop(second);
        assert!(directory.outbox(&host).is_none());
    }
}
