//! Commands for hosts, balancers and controllers.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use pontoon_model::labels::Labels;
use pontoon_model::{
    BalancerName, Capacity, ControllerId, ControllerName, HostFacts, HostName, Incarnation, Reach, RuntimeKind,
    ServoReport, SiteName, wire,
};
use serde::{Deserialize, Serialize};

/// An agent's session began.
#[wire(kind = 110, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterHost {
    pub name: HostName,
    pub site: SiteName,
    /// Identifies this start of the agent. The registration of an earlier start is refused.
    pub incarnation: Incarnation,
    pub capacity: Capacity,
    pub runtime: RuntimeKind,
}

/// Records what the agent of a host says about its machine.
#[wire(kind = 193, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeHost {
    /// Already registered.
    pub host: HostName,
    /// Identifies the start of the agent that reports.
    pub incarnation: Incarnation,
    #[legacy_json]
    pub facts: HostFacts,
}

/// Moves the servos of a host to others, or lets it have servos again.
#[wire(kind = 208, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainHost {
    pub host: HostName,
    pub drain: bool,
}

/// Changes the labels of a host.
#[wire(kind = 209, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabelHost {
    pub host: HostName,
    pub set: Labels,
    /// Names to remove; unknown ones are ignored.
    pub unset: Vec<String>,
}

/// Records that a second machine has tried to register as this host while the host was running.
#[wire(kind = 230, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteClone {
    pub host: HostName,
    /// Where it connected from.
    pub address: Option<IpAddr>,
}

/// Records whether the servo ports of a host are open to everybody, not only to balancers.
#[wire(kind = 192, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetOpenPorts {
    /// Already registered.
    pub host: HostName,
    /// Why they are open; `None` if only balancers can connect.
    pub why: Option<String>,
}

/// An agent reports servos whose state changed.
#[wire(kind = 111, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportServos {
    pub host: HostName,
    /// Identifies the start of the agent that reports.
    pub incarnation: Incarnation,
    pub reports: Vec<ServoReport>,
}

/// A balancer's session began.
#[wire(kind = 113, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterBalancer {
    pub name: BalancerName,
    pub site: SiteName,
    /// Where it accepts requests of users.
    pub listen: SocketAddr,
}

/// Records where visitors reach a balancer with HTTPS.
#[wire(kind = 155, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteHttpsPort {
    pub balancer: BalancerName,
    pub port: Option<u16>,
}

/// Records how other balancers reach a balancer; sent when its session begins.
#[wire(kind = 185, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterPeer {
    /// Already registered.
    pub name: BalancerName,
    /// `None`: they cannot.
    pub reach: Option<Reach>,
}

/// Records the source addresses from which a balancer connects to servos.
#[wire(kind = 191, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetSources {
    /// Already registered.
    pub balancer: BalancerName,
    pub addresses: BTreeSet<IpAddr>,
    /// Whether the list is complete. If not, addresses known before are kept.
    pub complete: bool,
}

/// A controller announces its addresses.
#[wire(kind = 114, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterController {
    pub id: ControllerId,
    pub name: ControllerName,
    pub site: SiteName,
    /// For controllers, agents and balancers.
    pub grpc: SocketAddr,
    /// For API clients.
    pub rest: SocketAddr,
    /// A host name that leads to `grpc`, also when that changes.
    #[since(5)]
    pub dns_name: Option<String>,
}

/// Removes the row of a controller that left for good. Succeeds if there is none.
#[wire(kind = 130, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveController {
    /// Its Raft id. Ids are never reused, so this cannot remove a controller that joined later under the same name.
    pub id: ControllerId,
}

/// Sets the Raft timing of all controllers whose configuration does not fix it.
#[wire(kind = 160, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTiming {
    /// Interval of the leader's heartbeats, in milliseconds.
    pub heartbeat_ms: u32,
}
