//! Messages for enrolment: joining with a token, renewing certificates, and asking for revoked keys. The caller may have no
//! certificate.

use std::net::SocketAddr;

use bytes::Bytes;
use pontoon_model::{ControllerId, ControllerName, Digest, MachineRole, SiteName, wire};
use serde::{Deserialize, Serialize};

#[wire(kind = 380, level = 1)]
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    pub secret: String,
    pub role: MachineRole,
    pub name: String,
    pub site: Option<SiteName>,
    /// A certificate signing request (PKCS #10, DER), signed with the machine's own key.
    pub request: Bytes,
}

impl std::fmt::Debug for JoinRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "JoinRequest {{ {} {}, secret: [hidden] }}", self.role, self.name)
    }
}

#[wire(kind = 381, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinReply {
    /// The machine is a member now.
    Admitted(Box<Admitted>),
    /// The machine is not admitted, and a retry will not help.
    Refused {
        /// Why, and what to do.
        why: String,
    },
    /// Try again later.
    Unavailable { why: String },
}

/// What a machine needs after joining.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admitted {
    /// Its certificate and the intermediates, PEM.
    pub certificate: String,
    /// The certificates of all trusted authorities, PEM.
    pub roots: String,
    pub cluster: String,
    pub controllers: Vec<Contact>,
}

/// A controller with its addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contact {
    pub id: ControllerId,
    pub name: ControllerName,
    pub site: SiteName,
    /// For machines.
    pub grpc: SocketAddr,
    /// For API clients.
    pub rest: SocketAddr,
}

/// Requests a new certificate for the same key. This also works without a client certificate, for members whose certificate has
/// expired: without the private key the answer is useless.
#[wire(kind = 382, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewRequest {
    pub role: MachineRole,
    pub name: String,
    /// As in [`JoinRequest`].
    pub request: Bytes,
}

#[wire(kind = 383, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RenewReply {
    /// The machine gets a new certificate.
    Renewed {
        /// The certificate and the intermediates, PEM.
        certificate: String,
        /// The certificates of all trusted authorities, PEM.
        roots: String,
    },
    /// The machine is not a member, or has another key.
    Refused {
        /// Why, and what to do.
        why: String,
    },
    /// Try again later.
    Unavailable { why: String },
}

/// Asks for revoked keys. Machines send this to controllers other than the one they are connected to.
#[wire(kind = 384, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokedRequest {
    /// The role of the caller.
    pub role: MachineRole,
}

/// Contains no secrets, so anybody may ask for it.
#[wire(kind = 385, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokedReply {
    /// sha256 of the revoked public keys.
    pub keys: Vec<Digest>,
}

/// Certificate authorities and revoked keys. Sent to every connected machine, at once and at every change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustUpdate {
    /// The certificates of all trusted authorities, PEM.
    pub roots: String,
    /// sha256 of the revoked public keys.
    pub revoked: Vec<Digest>,
    /// The machine should renew its certificate now: the controllers do not know it, or a new authority signs.
    pub renew: bool,
}
