//! Commands for API tokens, the certificate authority and sealing keys.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_model::{
    Digest, MachineRole, Scope, SealingKeyId, Secret, SecretPlace, SiteName, Timestamp, TokenId, wire,
};
use serde::{Deserialize, Serialize};

/// Creates an API token. Only its hash is stored.
#[wire(kind = 150, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateApiToken {
    /// sha256 of the token.
    pub hash: Digest,
    /// What the token is for.
    pub name: String,
    pub scopes: BTreeSet<Scope>,
    /// Counted from the time of the log entry; absent: valid until it is revoked.
    pub ttl: Option<Duration>,
}

/// Makes the token in a controller's `token_file` the first API token, with the scope `admin`. Does nothing if there is a token.
#[wire(kind = 151, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptApiToken {
    /// sha256 of the token.
    pub hash: Digest,
}

#[wire(kind = 152, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeApiToken {
    pub id: TokenId,
}

/// Records when API tokens were last used. Not sent for every use.
#[wire(kind = 153, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteTokenUse {
    pub uses: Vec<(TokenId, Timestamp)>,
}

/// Stores the certificate authority of a new cluster, with its key, so that every controller can sign.
#[wire(kind = 140, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundTrust {
    pub cluster: String,
    /// How long certificates are valid, in seconds.
    pub certificate_life: u64,
    /// sha256 of the authority's certificate.
    pub fingerprint: Digest,
    /// PEM.
    pub certificate: String,
    /// PEM.
    pub key: Secret,
}

/// Creates a token with which machines enrol.
#[wire(kind = 141, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateJoinToken {
    /// sha256 of the token's secret.
    pub secret: Digest,
    pub role: MachineRole,
    pub site: Option<SiteName>,
    /// How long it is valid.
    pub life: Duration,
    /// How many machines may enrol with it.
    pub uses: u32,
}

/// Makes a join token invalid.
#[wire(kind = 142, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeJoinToken {
    /// The first digits of the secret's hash, as the API shows them.
    pub id: String,
}

/// Admits a machine that enrols with a token. A retry with the same key changes nothing.
#[wire(kind = 143, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmitMachine {
    /// sha256 of the token's secret.
    pub token: Digest,
    pub role: MachineRole,
    pub name: String,
    /// Its site, if it named one.
    pub site: Option<SiteName>,
    /// sha256 of the machine's public key.
    pub key: Digest,
    /// Fingerprint of the authority that signed its certificate.
    pub signed_by: Digest,
    pub certificate_ends: Timestamp,
}

/// Records that a member renewed its certificate.
#[wire(kind = 144, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteCertificate {
    pub role: MachineRole,
    pub name: String,
    /// sha256 of the machine's public key.
    pub key: Digest,
    /// Fingerprint of the authority that signed the certificate.
    pub signed_by: Digest,
    pub certificate_ends: Timestamp,
}

/// Revokes a machine: it cannot connect again.
#[wire(kind = 145, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeMachine {
    pub role: MachineRole,
    pub name: String,
}

/// Replaces the certificate authority that signs.
#[wire(kind = 146, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateAuthority {
    /// Fingerprint of the authority that signs now; it has cross-signed the new one.
    pub follows: Digest,
    /// sha256 of the new authority's certificate.
    pub fingerprint: Digest,
    /// PEM, self-signed.
    pub certificate: String,
    /// PEM, cross-signed by the authority before it.
    pub crossed: String,
    /// PEM.
    pub key: Secret,
}

/// Stops trusting an authority that no longer signs.
#[wire(kind = 147, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireAuthority {
    pub fingerprint: Digest,
    /// Retire it even if that locks out machines whose certificates it signed.
    pub force: bool,
}

/// Seals values with a new key from now on. A majority of the controllers already has it.
#[wire(kind = 148, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptSealingKey {
    /// The newest key that the proposer knows of; refused if there is a newer one.
    pub follows: Option<SealingKeyId>,
    pub id: SealingKeyId,
}

/// Forgets a key that no value is sealed with any more.
#[wire(kind = 149, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireSealingKey {
    pub id: SealingKeyId,
}

/// One secret, stored in another form: the value itself does not change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resealed {
    pub place: SecretPlace,
    /// The stored form to replace; if another is stored by now, that stays.
    pub from: Secret,
    /// Sealed with the newest key.
    pub to: Secret,
}

/// Replaces values that are plain, or sealed with an older key, by ones sealed with the newest key.
#[wire(kind = 118, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reseal {
    pub values: Vec<Resealed>,
}
