//! Messages of the session between an agent and a controller.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use pontoon_model::{
    AppName, Assignment, BuildFacts, BuildId, BuildOutcome, Capacity, HostFacts, HostName, Incarnation, InternalTable,
    MemberReport, MemoryBytes, Runtime, RuntimeKind, ServoId, ServoReport, SiteName, wire,
};
use serde::{Deserialize, Serialize};

use crate::{HostUsage, KnownController, LogRequest, TerminalRequest, TrustUpdate, TunnelRequest};

/// From an agent. A session begins with `Hello`, followed by a report of all servos.
#[wire(kind = 300, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentMessage {
    Hello(AgentHello),
    /// Sent every second.
    Heartbeat(Heartbeat),
    /// Servos whose status changed; after `Hello`, all servos of the host. The controller proposes the reports until they are
    /// committed.
    Servos(Vec<ServoReport>),
    /// A build ended. Repeated after each `Hello` until the build is no longer in the assignment.
    Build(BuildReport),
    /// Whether the servo ports of this host are open to everybody.
    OpenPorts {
        /// Why they are open; `None` if only balancers can connect.
        why: Option<String>,
    },
    /// Like `Build`, with what else is known.
    BuildEnded {
        report: BuildReport,
        #[legacy_json]
        facts: BuildFacts,
    },
    /// What the host and its servos use.
    Usage {
        #[legacy_json]
        usage: HostUsage,
    },
    /// The state of all members of replicated services on this host; sent at every change. Only hosts that have been assigned one
    /// send it, so the controllers are at level 5.
    Members(BTreeMap<ServoId, MemberReport>),
}

/// Identifies an agent and describes its host.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentHello {
    pub host: HostName,
    pub site: SiteName,
    /// Higher for each start of this agent.
    pub incarnation: Incarnation,
    pub capacity: Capacity,
    /// Docker or plain processes.
    pub runtime: RuntimeKind,
    /// Generation of the newest assignment that it has, or 0.
    pub generation: u64,
    /// Its version of Pontoon, for display.
    #[since(5)]
    pub version: Option<String>,
    /// Without those that people decide, such as labels.
    #[since(5)]
    pub facts: HostFacts,
    /// The kernel cannot limit the memory of containers.
    #[since(5)]
    pub no_memory_limits: bool,
    /// It was refused as a clone of its host before, and only connects to be reported.
    #[since(5)]
    pub is_clone: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// Counts up within a session.
    pub sequence: u64,
    /// Memory that no process uses.
    pub free_memory: MemoryBytes,
}

/// How a build ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildReport {
    pub build: BuildId,
    pub outcome: BuildOutcome,
}

#[wire(kind = 301, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentDirective {
    /// Everything the host should run; sent after `Hello` and at every change.
    Assignment(Assignment),
    /// A client wants to read a log: call `PushLog` and send the log with this `stream`.
    LogWanted {
        /// Chosen by the controller.
        stream: u64,
        request: LogRequest,
    },
    /// No client reads `stream` any more.
    LogUnwanted { stream: u64 },
    /// This controller has lost contact to the others: connect to another one.
    Reconnect,
    /// The addresses of all controllers; sent after `Hello` and at every change.
    Controllers { known: Vec<KnownController> },
    /// Certificate authorities and revoked keys. Only sent to agents that support it.
    Trust(TrustUpdate),
    /// The source addresses of all balancers; sent at every change.
    Sources(BalancerSources),
    /// A client wants a terminal session: call `Terminal` with this `stream`.
    TerminalWanted {
        /// Chosen by the controller.
        stream: u64,
        request: TerminalRequest,
    },
    /// Somebody wants a tunnel: call `Tunnel` with this `stream`. Only sent to [privileged](HostFacts::privileged) agents.
    TunnelWanted { stream: u64, request: TunnelRequest },
    /// Where internal names lead; sent at every change, and only to privileged agents.
    Internal(InternalTable),
    /// The runtimes whose images a host should have ready, the most used first; sent at every change.
    Runtimes(Vec<Runtime>),
}

/// Who may connect to the servos of a host. The agent stores this on disk for its next start.
#[wire(kind = 302, level = 4)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalancerSources {
    /// The source addresses of all balancers.
    pub addresses: BTreeSet<IpAddr>,
    /// The ports at which balancers take visitors, which may be the containers of projects.
    #[since(6)]
    pub ports: BTreeSet<u16>,
    /// The addresses of all hosts. A project does not reach them, even if they are public.
    #[since(6)]
    pub hosts: BTreeSet<IpAddr>,
}

/// Asks which of these apps do not exist any more, and answers that.
#[wire(kind = 303, level = 4)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppList {
    pub apps: BTreeSet<AppName>,
}
