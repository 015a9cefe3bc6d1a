//! Messages about the ways between machines: control connections to relays, tunnels to servos, and who reaches whom.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use pontoon_model::{BalancerName, ControllerId, HostName, MachineRole, ServoId, SiteName, wire};
use serde::{Deserialize, Serialize};

/// From any machine, on its control connection to a controller.
#[wire(kind = 371, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToRelay {
    /// Sent at first, and at every change.
    Presence(Presence),
    /// With the round trip of the previous one.
    Ping(Option<Duration>),
    /// Asks for a ticket for a connection to `callee`.
    Find { id: u64, callee: Callee },
}

#[wire(kind = 372, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromRelay {
    Pong,
    /// Answers `Find`. No ticket if the machine has no control connection to this relay.
    Found {
        id: u64,
        ticket: Option<Ticket>,
    },
    /// Somebody wants a connection: open one to the relay with this ticket, and treat it as accepted.
    CallBack(Ticket),
}

/// A random number that admits one TCP connection to a relay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Ticket(pub [u8; 16]);

/// The machine that a connection is for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Callee {
    /// Controllers know each other by their addresses, which are unique in a cluster even if they are private.
    Controller(SocketAddr),
    Agent(HostName),
    Balancer(BalancerName),
}

/// What a machine tells all relays about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Presence {
    /// As whom it calls back; `None` while it serves nobody.
    pub callee: Option<Callee>,
    pub paths: Vec<Path>,
    /// A controller that should vote, and has been waiting for that for too long.
    pub is_stuck_joining: bool,
}

/// How a machine reaches another one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Path {
    pub role: MachineRole,
    pub name: String,
    /// `None` if it does not.
    pub way: Option<Way>,
    pub round_trip: Option<Duration>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Way {
    Direct,
    /// From a balancer straight to the servos of a host, without TLS.
    Plain,
    /// Directly, over connections that the other machine opens.
    Reverse,
    /// Through the controller with this name.
    Relayed(String),
}

/// Asks a controller about the machines that have a control connection to it.
#[wire(kind = 373, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkRequest {
    pub from: ControllerId,
}

#[wire(kind = 374, level = 5)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkReply {
    /// The name of the controller that answers.
    pub controller: String,
    /// The controller itself is among them.
    pub machines: Vec<PresentMachine>,
    /// Always empty; version 1.1 expects the field.
    pub released_balancers: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PresentMachine {
    pub role: MachineRole,
    pub name: String,
    /// Of its control connection.
    pub round_trip: Option<Duration>,
    pub presence: Presence,
}

/// The hosts, for balancers that open tunnels to them. They store it on disk.
#[wire(kind = 375, level = 5)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownHosts {
    pub hosts: Vec<KnownHost>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownHost {
    pub name: HostName,
    pub site: SiteName,
    /// `None` until its agent has registered with it.
    pub servo_ip: Option<IpAddr>,
    /// Where its agent listens, if it does.
    pub agent: Option<SocketAddr>,
}

/// Begins a tunnel from a balancer to a servo.
#[wire(kind = 376, level = 5)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServoRequest {
    pub servo: ServoId,
    pub address: SocketAddr,
}

/// The agent's answer. After `Connected`, the tunnel carries the bytes of the servo's connection as they are.
#[wire(kind = 377, level = 5)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServoReply {
    Connected,
    /// The host has no such servo, or the servo accepts no connection.
    Refused,
}
