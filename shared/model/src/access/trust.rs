//! Membership of machines: certificate authorities, join tokens, machines and revoked keys, as controllers replicate them.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Digest, SiteName, Timestamp, wire};

/// The role of a machine in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum MachineRole {
    /// Replicates the state.
    Controller,
    /// Runs servos.
    Agent,
    /// Routes requests.
    Balancer,
}

impl MachineRole {
    pub fn label(self) -> &'static str {
        match self {
            Self::Controller => "controller",
            Self::Agent => "agent",
            Self::Balancer => "balancer",
        }
    }

    /// For use in a sentence: `an agent`.
    pub fn with_article(self) -> String {
        let article = if self == Self::Agent { "an" } else { "a" };
        format!("{article} {self}")
    }
}

impl fmt::Display for MachineRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.label())
    }
}

impl FromStr for MachineRole {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let all = [Self::Controller, Self::Agent, Self::Balancer];
        let found = all.into_iter().find(|role| role.label() == text);
        found.ok_or_else(|| format!("{text:?} is not a role; use controller, agent or balancer"))
    }
}

/// What is fixed when a cluster gets its own certificate authority.
#[wire(kind = 20, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founding {
    /// The name of the cluster. Agents of several clusters can share a Docker engine, because its objects are labelled with this.
    pub cluster: String,
    /// How long certificates are valid, in seconds.
    pub certificate_life: u64,
}

/// A secret text, plain or sealed (see [`crate::Sealed`]). `Debug` does not print it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// A current or former certificate authority of the cluster.
#[wire(kind = 21, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthorityRow {
    /// sha256 of its certificate.
    pub fingerprint: Digest,
    /// PEM, self-signed.
    pub certificate: String,
    /// The private key, PEM. It is replicated because any controller may have to sign.
    pub key: Secret,
    /// PEM, cross-signed by the authority before it.
    pub crossed: Option<String>,
    pub made_at: Timestamp,
    /// The authority with the highest number signs. Older ones are trusted until their last certificate is replaced.
    pub sequence: u64,
}

/// A token with which machines enrol. Only the hash of its secret is stored.
#[wire(kind = 22, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// sha256 of the secret.
    pub secret: Digest,
    pub role: MachineRole,
    /// If set, only machines of this site can use it.
    pub site: Option<SiteName>,
    pub made_at: Timestamp,
    pub expires_at: Timestamp,
    /// How many more machines can enrol with it.
    pub uses_left: u32,
}

impl JoinToken {
    pub const LONGEST_LIFE: Duration = Duration::from_secs(365 * 24 * 3600);

    /// How the API and the CLI refer to it.
    pub fn id(&self) -> String {
        self.secret.short()
    }
}

/// A machine that has enrolled.
#[wire(kind = 23, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    pub role: MachineRole,
    /// Unique among machines of the same role.
    pub name: String,
    /// sha256 of its public key.
    pub key: Digest,
    pub joined_at: Timestamp,
    /// Fingerprint of the authority that signed its newest certificate.
    pub signed_by: Digest,
    pub certificate_ends: Timestamp,
    /// If its token was for one site, it may register only there.
    #[since(3)]
    pub site: Option<SiteName>,
}

/// A revoked key. All its certificates are refused.
#[wire(kind = 24, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokedKey {
    /// sha256 of the public key.
    pub key: Digest,
    pub role: MachineRole,
    pub name: String,
    pub revoked_at: Timestamp,
    /// When its last certificate expires. Then this row is no longer needed.
    pub certificate_ends: Timestamp,
}
