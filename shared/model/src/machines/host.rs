//! Hosts: machines with an agent.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::labels::Labels;
use crate::{Architecture, Digest, HostName, Incarnation, MemoryBytes, SiteName, Timestamp, wire};

/// Advice for machines whose kernel has the memory cgroup disabled, as in Raspberry Pi OS.
pub const MEMORY_CGROUP_OFF: &str = "this machine's kernel has its memory cgroup off; on a Raspberry Pi, add \
    `cgroup_enable=memory cgroup_memory=1` to the end of the line in /boot/firmware/cmdline.txt and reboot";

/// A machine with an agent, in a site.
#[wire(kind = 4, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// Unique in the cluster.
    pub name: HostName,
    pub site: SiteName,
    /// When its agent last registered. Silence is counted from then on at the earliest.
    pub registered_at: Timestamp,
    /// Raft index of the last change of this row.
    pub version: u64,
    /// Raft index of the last change of its assignment.
    pub generation: u64,
    /// Identifies the current start of its agent.
    pub incarnation: Incarnation,
    pub state: HostState,
    pub capacity: Capacity,
    pub runtime: RuntimeKind,
    #[since(4)]
    #[legacy_json]
    pub facts: HostFacts,
}

/// What else a host's agent says about its machine.
#[wire]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostFacts {
    /// Agents of the first release do not say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub architecture: Option<Architecture>,
    /// Where it serves blobs to the other hosts of its site.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blobs_at: Option<SocketAddr>,
    /// Since when it is being drained. People decide that, not its agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drained_since: Option<Timestamp>,
    /// Given by people, so that apps can ask for such hosts.
    #[serde(skip_serializing_if = "is_empty")]
    pub labels: Labels,
    /// Its Docker engine does not answer. Running servos stay; new ones could not be started.
    #[serde(skip_serializing_if = "is_false")]
    pub docker_silent: bool,
    /// Its agent runs as root and uses Docker, which it needs to copy volumes and to carry internal connections.
    #[serde(skip_serializing_if = "is_false")]
    pub privileged: bool,
    /// Identifies the machine, its boot and the data folder that the agent runs on. Only one agent can have it at a time.
    #[since(5)]
    pub instance: Option<Digest>,
    /// The last clone of this host that was refused.
    #[since(5)]
    pub refused_clone: Option<HostClone>,
    /// The address of its servos. Only agents that accept tunnels from balancers say it.
    #[since(5)]
    pub servo_ip: Option<IpAddr>,
    /// Docker's firewall rules were flushed, so containers have no proper network. Running servos stay; it gets no new ones.
    #[since(5)]
    pub firewall_flushed: bool,
    /// The newest feature level that its agent knows.
    #[since(6)]
    pub level: u32,
}

/// A second machine with the name and key of a host, such as one that was started from a copy of its disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostClone {
    /// Where it connected from.
    pub address: Option<IpAddr>,
    pub seen_at: Timestamp,
}

impl HostClone {
    /// How often a refused clone connects again, so that it stays reported.
    pub const RETRY: Duration = Duration::from_secs(20);

    /// Whether it is still running, as far as is known.
    pub fn is_running(&self, now: Timestamp) -> bool {
        now.since(self.seen_at) < 3 * Self::RETRY
    }
}

fn is_empty(labels: &Labels) -> bool {
    labels.is_empty()
}

fn is_false(value: &bool) -> bool {
    !value
}

impl Host {
    /// Whether its machine was revoked and none with another key has registered since. Incarnation 0 marks that: real ones are
    /// higher.
    pub fn is_shut_out(&self) -> bool {
        self.incarnation == Incarnation(0) && self.state == HostState::Lost
    }

    /// Whether its servos are to run elsewhere, as it is lost or being drained.
    pub fn is_left(&self) -> bool {
        self.state == HostState::Lost || self.facts.drained_since.is_some()
    }

    /// A disk with less is nearly full: enough for an image, a bundle and some logs, or 1/20 of a small disk.
    pub fn min_free_disk(total: MemoryBytes) -> MemoryBytes {
        MemoryBytes(total.0 / 20).min(MemoryBytes::mib(1024))
    }

    /// Whether its disk is nearly full. Its agent then reports no capacity at all; running servos stay.
    pub fn is_low_on_disk(&self) -> bool {
        self.capacity == Capacity::default() && !self.facts.docker_silent
    }
}

/// What a host offers to servos and builds. All zero while its disk is nearly full or Docker does not answer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capacity {
    /// Memory for servos, without that of the system and of foreign containers.
    pub memory: MemoryBytes,
    pub cpu: crate::CpuMillis,
}

impl Capacity {
    /// What a machine with this much memory offers by default. A tenth, and at least 256 MiB, is for the system, Docker and the agent.
    pub fn memory_of_machine(total: MemoryBytes) -> MemoryBytes {
        total.saturating_sub(MemoryBytes::mib(256).max(MemoryBytes(total.0 / 10)))
    }
}

/// How much of the last ten seconds programs have waited for a resource, in percent. As Linux tells it ("PSI").
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Pressure {
    pub cpu: u8,
    pub memory: u8,
    /// Mostly the disk.
    pub io: u8,
}

/// Whether heartbeats of a host arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostState {
    /// There was a heartbeat within the last seconds.
    Up,
    /// Silent for a few seconds: it gets no new servos.
    Suspect,
    /// Silent for longer: its servos are replaced on other hosts.
    Lost,
}

impl fmt::Display for HostState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Up => "up",
            Self::Suspect => "suspect",
            Self::Lost => "lost",
        })
    }
}

/// How an agent runs servos.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RuntimeKind {
    /// Docker containers.
    Docker,
    /// Child processes: no isolation, no builds.
    Process,
    /// Docker containers without memory limits, because the kernel does not support them.
    UnlimitedDocker,
}

impl RuntimeKind {
    /// Whether memory limits are enforced.
    pub fn limits_memory(self) -> bool {
        self == Self::Docker
    }
}

impl fmt::Display for RuntimeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Docker | Self::UnlimitedDocker => "docker",
            Self::Process => "process",
        })
    }
}
