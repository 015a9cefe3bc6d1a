//! Messages that carry terminal sessions between an agent and a client of any controller.

use std::fmt;

use bytes::Bytes;
use pontoon_model::{HostName, ServoId, wire};
use serde::{Deserialize, Serialize};

/// Opens a terminal session, or continues one after its connection was lost.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalRequest {
    /// The host that runs the servo.
    pub host: HostName,
    pub servo: ServoId,
    /// Chosen by the client at random. Only who knows it can continue the session.
    pub session: u128,
    /// Whether the session has begun before.
    pub resumes: bool,
    /// As in [`Process`](pontoon_model::Process).
    pub command: String,
    /// `None`: the command gets pipes.
    pub terminal: Option<ClientTerminal>,
    /// Whether the servo is a one-off that waits for this session and ends with it.
    pub ends_servo: bool,
}

impl fmt::Debug for TerminalRequest {
    /// Without the secret, and without the command, which may have one.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TerminalRequest({} on {})", self.servo, self.host)
    }
}

/// The terminal of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientTerminal {
    pub columns: u16,
    pub rows: u16,
    /// The value of TERM.
    pub kind: String,
}

/// A part of the stream of a terminal session.
#[wire(kind = 333, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TerminalPart {
    /// The first part from an agent.
    Begin {
        /// As in [`crate::AgentDirective::TerminalWanted`].
        stream: u64,
    },
    /// The first part from a controller, to the one that the agent is connected to.
    Request(TerminalRequest),
    /// The agent has no such session. The last part.
    Refused {
        /// What happened, and what to do next.
        why: String,
    },
    /// A packet between client and agent, which controllers forward as it is.
    Packet(Bytes),
}
