//! A cluster around the real state. It works in rounds, so that people can act between any two of its moves.

mod agents;
mod archive;
pub mod disks;
mod leader;
mod members;
pub mod programs;
pub mod services;
mod streams;
pub mod target;
mod volume_tasks;
mod workload;
pub mod written;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::{Entry, KeyedCommand, Outcome, Rejected, State};
use pontoon_model::operations::{Author, Plan};
use pontoon_model::*;

use super::coverage::Coverage;
use super::oracles::{self, Findings, Records};
use crate::name;

/// Each is a site of its own.
pub const HOSTS: [&str; 3] = ["a", "b", "c"];
const ROUND: Duration = Duration::from_millis(100);
/// Far more than the longest operation takes.
const MOST_ROUNDS: usize = 400;
/// Longer than the watch of a deployment, and than a host takes to be lost.
const PAUSE: Duration = Duration::from_secs(31);
const MOST_PAUSES: usize = 4;

#[derive(Clone, Default)]
pub struct Cluster {
    pub state: State,
    pub now: Timestamp,
    pub leader: leader::Leader,
    /// Of the hosts that have power.
    pub agents: BTreeMap<HostName, agents::Agent>,
    pub disks: disks::Disks,
    /// By URL, also the former ones.
    pub targets: BTreeMap<String, target::Target>,
    pub outside: written::Outside,
    pub programs: programs::Programs,
    /// The next servo of each of these apps exits at its start.
    pub failing_starts: BTreeSet<AppName>,
    pub fails_next_task: bool,
    /// The test restore of the next snapshot's dumps fails.
    pub spoils_next_dump: bool,
    pub records: Records,
    pub findings: Findings,
    pub coverage: Coverage,
    /// What has happened, for the report of a failure.
    pub story: Vec<String>,
    /// Of a request, until somebody has followed its advice.
    pub last_refusal: Option<Rejected>,
    last_request: Option<KeyedCommand>,
}

/// The author of what people start.
pub fn person() -> Author {
    Author::Token { id: TokenId(1), name: "first".into() }
}

/// The reverse of [`Cluster::seal`].
pub fn open(secret: &Secret) -> String {
    match secret.seal().unwrap() {
        Some(sealed) => String::from_utf8(sealed.bytes[Secret::SEAL..].to_vec()).unwrap(),
        None => secret.0.clone(),
    }
}

impl Cluster {
    pub fn new(level: u32) -> Self {
        let mut cluster = Self { now: Timestamp(1_000_000), ..Self::default() };
        for to in 2..=level {
            cluster.apply(RaiseFeatureLevel { to }).unwrap();
        }
        cluster.apply(AdoptApiToken { hash: Digest([0; 32]) }).unwrap();
        cluster.start_machines();
        cluster.tell(format!("a cluster at level {level}"));
        cluster
    }

    /// For preparing commands from a state that is only tried out.
    pub fn around(state: State) -> Self {
        Self { state, ..Self::default() }
    }

    pub fn start_machines(&mut self) {
        self.apply(RegisterBalancer { name: name("lb"), site: name("a"), listen: name("127.0.0.1:80") }).unwrap();
        for host in HOSTS.map(name::<HostName>) {
            if !self.agents.contains_key(&host) {
                self.start_agent(&host);
            }
        }
    }

    pub fn tell(&mut self, what: impl Into<String>) {
        self.story.push(what.into());
    }

    /// Has the form of a sealed value once the cluster has a key, but is not encrypted.
    pub fn seal(&self, text: &str) -> Secret {
        match self.state.trust().sealing_key() {
            Some(key) => Secret::sealed(key.id, &[&[0; Secret::SEAL], text.as_bytes()].concat()),
            None => text.into(),
        }
    }

    /// A value that no earlier entry has used.
    pub fn new_secret(&self) -> Secret {
        self.seal(&format!("secret{}", self.state.index()))
    }

    /// What a person asks for. A refusal is a step like any other, so this always returns `Some`.
    pub fn request(&mut self, what: impl Into<String>, command: impl Into<Command>) -> Option<()> {
        let command = self.keyed(command.into());
        self.tell(what);
        match self.apply(command.command.clone()) {
            Ok(_) => self.last_request = Some(command),
            Err(refusal) => {
                self.tell(format!("  refused: {refusal}"));
                self.last_refusal = Some(refusal);
            }
        }
        Some(())
    }

    /// A request that is short enough to describe itself.
    pub fn send(&mut self, command: impl Into<Command> + std::fmt::Debug) -> Option<()> {
        self.request(format!("{command:?}"), command)
    }

    pub fn start(&mut self, what: impl Into<String>, plan: Plan, commands: Option<Vec<StepCommand>>) -> Option<()> {
        self.request(what, StartOperation { plan, commands })
    }

    pub fn apply(&mut self, command: impl Into<Command>) -> Outcome {
        self.apply_after(Vec::new(), command.into())
    }

    /// `prefixes` are in the same entry, and say who sends the command or on which condition.
    pub fn apply_after(&mut self, prefixes: Vec<Command>, command: Command) -> Outcome {
        let before = self.state.clone();
        let entry = prefixes.iter().chain([&command]).map(|command| self.keyed(command.clone())).collect();
        let reply = self.append(entry)?;
        let commands = [prefixes, with_step_commands(command)].concat();
        commands.iter().for_each(|command| self.coverage.accepted(command));
        oracles::after_entry(self, &before, &commands);
        Ok(reply)
    }

    /// For reports and plans, which are most of the log. The oracles see their effects after the step.
    fn apply_routine(&mut self, command: impl Into<Command>) {
        let command = self.keyed(command.into());
        self.coverage.accepted(&command.command);
        self.append(vec![command]).unwrap();
    }

    fn keyed(&self, command: Command) -> KeyedCommand {
        KeyedCommand { key: IdempotencyKey::born(self.state.index(), 0), command }
    }

    fn append(&mut self, commands: Vec<KeyedCommand>) -> Outcome {
        self.coverage.entries += 1;
        self.state.apply(self.state.index() + 1, &Entry { time: self.now, commands }).pop().unwrap()
    }

    /// Returns whether anything has happened.
    fn round(&mut self) -> bool {
        let before = self.state.index();
        self.now = self.now.plus(ROUND);
        self.run_checks();
        self.plan();
        // Now and then the leader is quicker than the agents.
        if before.is_multiple_of(2) {
            self.run_operations();
        }
        self.run_agents();
        // That is when a write is most easily lost.
        if self.state.running_operations().any(|operation| oracles::may_replace_data(&operation.plan)) {
            self.serve_users();
        }
        self.run_operations();
        self.state.index() != before
    }

    pub fn work_for(&mut self, rounds: u32) {
        self.tell(format!("  (the next step follows after {rounds} rounds)"));
        for _ in 0..rounds {
            if !self.round() && !self.run_schedules() {
                return;
            }
        }
    }

    pub fn settle(&mut self) {
        let mut pauses = 0;
        for _ in 0..MOST_ROUNDS {
            if self.round() || self.run_schedules() {
                continue;
            }
            if pauses == MOST_PAUSES || !self.is_waiting() {
                oracles::check_at_rest(self);
                return self.serve_users();
            }
            pauses += 1;
            self.now = self.now.plus(PAUSE);
        }
        self.findings.add_at_any_level("the cluster comes to rest", format!("{:?}", self.leader.last_plan));
    }

    fn is_waiting(&self) -> bool {
        let state = &self.state;
        state.running_operations().next().is_some()
            || state.deployments().any(|row| !matches!(row.phase, Phase::Done { .. } | Phase::Failed { .. }))
            || state.copies().any(|row| row.copies.history_without_base().is_some())
            || state.hosts().any(|host| host.state != HostState::Lost && !self.agents.contains_key(&host.name))
    }
}

fn with_step_commands(command: Command) -> Vec<Command> {
    let inner = match &command {
        Command::StartOperation(StartOperation { commands: Some(inner), .. })
        | Command::AdvanceOperation(AdvanceOperation {
            advance: Advance::Begin(inner) | Advance::Revert(inner), ..
        }) => inner.clone(),
        _ => Vec::new(),
    };
    inner.into_iter().map(StepCommand::into_command).chain([command]).collect()
}
