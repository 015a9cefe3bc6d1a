//! Numeric ids. Each has its own type, so that they cannot be confused.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

macro_rules! ids {
    ($($(#[$doc:meta])* $name:ident($inner:ty), $prefix:literal;)*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&format!(concat!($prefix, "{}"), self.0))
            }
        }

        impl FromStr for $name {
            type Err = String;
            fn from_str(text: &str) -> Result<Self, String> {
                text.strip_prefix($prefix)
                    .unwrap_or(text)
                    .parse()
                    .map(Self)
                    .map_err(|_| format!(concat!("{:?} is not an id like ", $prefix, "7"), text))
            }
        }
    )*};
}

ids! {
    /// One container of one release on one host. Never reused within a cluster.
    ServoId(u64), "s";
    /// One run of a build.
    BuildId(u64), "b";
    /// One move of an app to a release.
    DeploymentId(u64), "d";
    /// A release of an app: v1, v2 …
    ReleaseNumber(u32), "v";
    /// The Raft id of a controller: random, and new whenever the controller gets a new store (decision 0008).
    ControllerId(u64), "c";
    /// Identifies one start of an agent: its Unix time in milliseconds, or one more than the previous start if the clock went
    /// back. 0 means none.
    Incarnation(u64), "i";
    /// Version of the route table or edge table: the Raft index of its last change.
    RouteVersion(u64), "r";
    /// A member of a replicated service; never reused within that service.
    MemberId(u32), "m";
    /// An API token; never reused within a cluster.
    TokenId(u64), "t";
    /// An operation; never reused within a cluster.
    OperationId(u64), "op";
    /// Something in the trash; never reused within a cluster.
    DeletionId(u64), "del";
    /// Tells a project from others that have had its name. That of `default` is 0.
    ProjectId(u64), "p";
    /// Tells an app from others that have had its name.
    AppId(u64), "a";
}

/// Identifies a command, so that a retry is not applied twice.
///
/// The top bit tells who made the key. Set: a client. Clear: a controller; then the upper half is the *birth* of the key, the
/// last Raft index that the controller had applied at that time. The entry of the command always has a higher index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct IdempotencyKey(pub u128);

impl IdempotencyKey {
    const OF_CLIENT: u128 = 1 << 127;

    pub fn born(birth: u64, random: u64) -> Self {
        Self((u128::from(birth) << 64 | u128::from(random)) & !Self::OF_CLIENT)
    }

    /// The key of a client, from a hash of what it sent.
    pub fn of_client(hash: u128) -> Self {
        Self(hash | Self::OF_CLIENT)
    }

    /// The birth of a controller's key; `None` for a client's.
    pub fn birth(self) -> Option<u64> {
        (self.0 & Self::OF_CLIENT == 0).then_some((self.0 >> 64) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_read_back_with_and_without_prefix() {
        assert_eq!("v3".parse(), Ok(ReleaseNumber(3)));
        assert_eq!("3".parse(), Ok(ReleaseNumber(3)));
        assert!("three".parse::<ReleaseNumber>().is_err());
        assert_eq!(ServoId(12).to_string(), "s12");
    }

    #[test]
    fn a_key_says_who_drew_it_and_when() {
        assert_eq!(IdempotencyKey::born(7, u64::MAX).birth(), Some(7));
        assert_eq!(IdempotencyKey::of_client(7).birth(), None);
        assert_ne!(IdempotencyKey::of_client(7), IdempotencyKey::born(0, 7));
    }
}
