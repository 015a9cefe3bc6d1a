//! Tells a restart, a reboot or a move of a host from a clone: a second machine with a copy of its key (docs/decisions/0036).
//!
//! An agent on the same instance registers at once. Any other waits until the registered one has gone silent, and is refused if that
//! keeps sending heartbeats.

use std::net::IpAddr;
use std::time::Duration;

use pontoon_core::command::NoteClone;
use pontoon_model::{Digest, Host, HostName, HostState, Incarnation, MachineRole};
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::{AgentsService, SESSION_TIMEOUT};

/// A host whose agent was gone when the newcomer came is suspect within this time. One that becomes suspect later was running beside
/// the newcomer, and may only be slow.
const SUSPECT_WITHIN: Duration = Duration::from_secs(5);
/// A host that is still up after this time has sent heartbeats, even if the leader is slow to notice silence.
const CLONE_AFTER: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(250);

/// An agent that wants to register.
pub(super) struct Newcomer<'a> {
    pub(super) host: &'a HostName,
    pub(super) incarnation: Incarnation,
    pub(super) instance: Option<Digest>,
    pub(super) address: Option<IpAddr>,
    /// It was refused before.
    pub(super) is_known_clone: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Admit,
    Wait,
    Refuse,
}

impl Newcomer<'_> {
    fn is_registered_as(&self, host: &Host) -> bool {
        match self.instance.zip(host.facts.instance) {
            Some((own, registered)) => own == registered,
            None => self.incarnation == host.incarnation,
        }
    }

    /// `waited` counts from its hello, and the leader has been the same since.
    fn verdict(&self, host: &Host, waited: Duration) -> Verdict {
        match host.state {
            _ if self.is_registered_as(host) => Verdict::Admit,
            HostState::Lost => Verdict::Admit,
            HostState::Suspect if waited < SUSPECT_WITHIN => Verdict::Admit,
            HostState::Up if waited >= CLONE_AFTER => Verdict::Refuse,
            HostState::Up | HostState::Suspect => Verdict::Wait,
        }
    }
}

impl AgentsService {
    /// Returns once the newcomer may register.
    pub(super) async fn admit(&self, newcomer: &Newcomer<'_>) -> Result<(), Status> {
        if newcomer.is_known_clone {
            return Err(self.refuse(newcomer).await);
        }
        let reconnects = |host: &Host| host.incarnation == newcomer.incarnation && newcomer.is_registered_as(host);
        if self.feed.look(|state| state.host(newcomer.host).is_some_and(|host| reconnects(host))) {
            return Ok(());
        }
        let mut state = self.newest_state().await?;
        // No host can become suspect before the migration, so one that has rebooted would look like a clone.
        if let Some(why) = self.levels.pending_migration() {
            return Err(Status::unavailable(why));
        }
        let (started, term, mut feed) = (Instant::now(), self.leadership.borrow().term, self.feed.clone());
        let verdict = |state: &pontoon_core::State| {
            state.host(newcomer.host).map_or(Verdict::Admit, |host| newcomer.verdict(host, started.elapsed()))
        };
        loop {
            if verdict(&state) == Verdict::Refuse {
                state = self.newest_state().await?;
            }
            let now = *self.leadership.borrow();
            match verdict(&state) {
                Verdict::Admit => return Ok(()),
                // A new leader counts silence from the beginning.
                _ if now.term != term || now.leader.is_none() => {
                    return Err(Status::unavailable("the leader has changed"));
                }
                Verdict::Refuse if self.has_session(newcomer.host).await => return Err(self.refuse(newcomer).await),
                // An overloaded leader forgives silence, so being up does not prove that another agent runs.
                Verdict::Refuse => {
                    return Err(Status::unavailable("the leader is slow to notice the reboot; retrying"));
                }
                Verdict::Wait => state = timeout(POLL, feed.changed()).await.unwrap_or(state),
            }
        }
    }

    /// Whether an agent of this host is connected to any controller. A newcomer does not count before it is admitted.
    async fn has_session(&self, host: &HostName) -> bool {
        let machines = self.connected.in_cluster(self.id, &self.peers).await;
        machines.iter().any(|machine| machine.role == MachineRole::Agent && machine.name == host.as_str())
    }

    /// Records the clone for `status`. Agents recognize the refusal by its code.
    async fn refuse(&self, Newcomer { host, address, is_known_clone, .. }: &Newcomer<'_>) -> Status {
        let noting = self.proposer.propose(NoteClone { host: (*host).clone(), address: *address }.into());
        if !matches!(timeout(SESSION_TIMEOUT, noting).await, Ok(Ok(_))) {
            tracing::warn!(%host, "cannot record the clone of this host; retrying when it connects again");
            // A cluster that cannot record this could not have recorded that the host is silent.
            if !is_known_clone {
                return Status::unavailable("the cluster cannot store changes now; see `pontoon status`");
            }
        }
        Status::already_exists(format!("this machine is a clone: another one with the same key runs as host {host}"))
    }
}

#[cfg(test)]
mod tests {
    use pontoon_model::{Capacity, HostFacts, RuntimeKind, Timestamp};

    use super::*;

    /// The verdict on a later start of the agent.
    fn verdict(instance: Option<&str>, state: HostState, waited_s: u64) -> Verdict {
        let host = Host {
            name: "a".parse().unwrap(),
            site: "east".parse().unwrap(),
            registered_at: Timestamp(0),
            version: 0,
            generation: 0,
            incarnation: Incarnation(1),
            state,
            capacity: Capacity::default(),
            runtime: RuntimeKind::Docker,
            facts: HostFacts { instance: Some(Digest::of(b"own")), ..HostFacts::default() },
        };
        let (instance, incarnation) = (instance.map(|name| Digest::of(name.as_bytes())), Incarnation(2));
        Newcomer { host: &host.name, incarnation, instance, address: None, is_known_clone: false }
            .verdict(&host, Duration::from_secs(waited_s))
    }

    #[test]
    fn a_restart_registers_at_once_and_a_reboot_when_the_host_is_silent() {
        assert_eq!(verdict(Some("own"), HostState::Up, 0), Verdict::Admit);
        for instance in [Some("other"), None] {
            assert_eq!(verdict(instance, HostState::Up, 1), Verdict::Wait);
            assert_eq!(verdict(instance, HostState::Suspect, 3), Verdict::Admit);
            assert_eq!(verdict(instance, HostState::Lost, 0), Verdict::Admit);
        }
    }

    #[test]
    fn a_clone_is_refused_even_if_the_host_misses_a_few_heartbeats() {
        assert_eq!(verdict(Some("other"), HostState::Suspect, 9), Verdict::Wait);
        assert_eq!(verdict(Some("other"), HostState::Suspect, 15), Verdict::Wait);
        assert_eq!(verdict(Some("other"), HostState::Up, 15), Verdict::Refuse);
    }
}
