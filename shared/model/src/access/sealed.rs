//! Sealed values: their text format, the id of their key, and their place. Controllers encrypt and decrypt them outside the state
//! (docs/decisions/0025).

use std::fmt;
use std::str::FromStr;

use data_encoding::BASE64_NOPAD;
use serde::{Deserialize, Serialize};

use crate::{AppName, Digest, Secret, Timestamp, wire};

/// Prefix of sealed values. It begins with NUL, which plain values cannot contain.
const PREFIX: &str = "\0sealed1:";
/// Length of a key id in hexadecimal digits.
const ID: usize = 16;

/// Identifies a sealing key: the beginning of the key's sha256, which does not reveal the key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SealingKeyId(pub u64);

impl fmt::Display for SealingKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:0ID$x}", self.0)
    }
}

impl fmt::Debug for SealingKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SealingKeyId({self})")
    }
}

impl FromStr for SealingKeyId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is not a key id of {ID} hexadecimal digits");
        if text.len() != ID || !text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(wrong());
        }
        u64::from_str_radix(text, 16).map(Self).map_err(|_| wrong())
    }
}

/// A current or former sealing key. The key itself is in a file on every controller, never in the state.
#[wire(kind = 25, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealingKey {
    pub id: SealingKeyId,
    /// When it was adopted.
    pub made_at: Timestamp,
    /// The key with the highest number seals. Older ones are kept to open values that are not sealed with the newest key yet.
    pub sequence: u64,
}

/// A sealed value in its parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sealed {
    pub key: SealingKeyId,
    /// Nonce, ciphertext, tag.
    pub bytes: Vec<u8>,
}

/// A value that begins like a sealed one but is not valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a sealed value is damaged")]
pub struct BrokenSeal;

impl Secret {
    /// Bytes that sealing adds: a nonce of 24 bytes and a tag of 16.
    pub const SEAL: usize = 40;

    /// The text form of a sealed value.
    pub fn sealed(key: SealingKeyId, bytes: &[u8]) -> Self {
        Self(format!("{PREFIX}{key}:{}", BASE64_NOPAD.encode(bytes)))
    }

    pub fn is_sealed(&self) -> bool {
        self.0.starts_with('\0')
    }

    /// The parts of a sealed value; `None` if the value is plain.
    pub fn seal(&self) -> Result<Option<Sealed>, BrokenSeal> {
        if !self.is_sealed() {
            return Ok(None);
        }
        let (key, bytes) = self.0.strip_prefix(PREFIX).and_then(|rest| rest.split_once(':')).ok_or(BrokenSeal)?;
        let (key, bytes) = (key.parse().map_err(drop), BASE64_NOPAD.decode(bytes.as_bytes()).map_err(drop));
        match (key, bytes) {
            (Ok(key), Ok(bytes)) if bytes.len() >= Self::SEAL => Ok(Some(Sealed { key, bytes })),
            _ => Err(BrokenSeal),
        }
    }

    pub fn is_sealed_with(&self, key: SealingKeyId) -> bool {
        self.seal().is_ok_and(|seal| seal.is_some_and(|seal| seal.key == key))
    }

    /// Length of the plain value in bytes, also if it is sealed. Limits apply to this.
    pub fn value_len(&self) -> usize {
        if !self.is_sealed() {
            return self.0.len();
        }
        let text = self.0.len().saturating_sub(PREFIX.len() + ID + 1);
        (text * 3 / 4).saturating_sub(Self::SEAL)
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

/// The place of a secret in the state. The seal authenticates it, so that someone with write access to the store cannot swap
/// sealed values.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SecretPlace {
    /// An environment variable, in an app and in its releases.
    Env { app: AppName, name: String },
    /// The private key of a certificate that balancers serve.
    Certificate(Digest),
    /// A key of cookies and TLS session tickets.
    EdgeKeys,
    /// The HMAC key of an external ACME account.
    AcmeExternal { kid: String },
    /// The credentials of the cluster's ACME account.
    AcmeAccount { url: String },
    /// The private key of a current or former certificate authority of the cluster.
    Authority(Digest),
    /// The URL and the key of a webhook.
    Webhook { name: String },
    /// The key of the store for backups, and what they are encrypted with.
    Backups,
    /// The URL of a log drain.
    LogDrain { name: String },
    /// What the provider of a pool wants to see.
    Pool { name: String },
    /// The password of a repository with an app's snapshots.
    Repository { app: AppName },
    /// A variable of a project.
    Project { project: crate::ProjectName, name: String },
    /// The credentials for an app's repository, and the variables of its previews.
    Git { app: AppName },
    /// The key of a person's second factor.
    Totp { user: crate::accounts::Email },
    /// The client secret for single sign-on.
    IdentityProvider,
    /// The API token for the DNS records of a name.
    Cloudflare { name: String },
}

impl SecretPlace {
    /// The associated data of the seal. It is unique for each place, because names and texts contain no NUL.
    pub fn context(&self) -> Vec<u8> {
        match self {
            Self::Env { app, name } => format!("env\0{app}\0{name}"),
            Self::Certificate(fingerprint) => format!("certificate\0{fingerprint}"),
            Self::EdgeKeys => "edge keys".to_owned(),
            Self::AcmeExternal { kid } => format!("acme external\0{kid}"),
            Self::AcmeAccount { url } => format!("acme account\0{url}"),
            Self::Authority(fingerprint) => format!("authority\0{fingerprint}"),
            Self::Webhook { name } => format!("webhook\0{name}"),
            Self::Backups => "backups".to_owned(),
            Self::LogDrain { name } => format!("log drain\0{name}"),
            Self::Pool { name } => format!("pool\0{name}"),
            Self::Repository { app } => format!("repository\0{app}"),
            Self::Totp { user } => format!("totp\0{user}"),
            Self::IdentityProvider => "identity provider".to_owned(),
            Self::Cloudflare { name } => format!("cloudflare\0{name}"),
            Self::Git { app } => format!("git\0{app}"),
            Self::Project { project, name } => format!("project\0{project}\0{name}"),
        }
        .into_bytes()
    }
}

impl fmt::Display for SecretPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Env { app, name } => write!(f, "the variable {name} of {app}"),
            Self::Certificate(fingerprint) => write!(f, "the key of the certificate {}", fingerprint.short()),
            Self::EdgeKeys => f.write_str("the balancers' key for cookies and tickets"),
            Self::AcmeExternal { kid } => write!(f, "the key of the external account {kid}"),
            Self::AcmeAccount { url } => write!(f, "the key of the account {url}"),
            Self::Authority(fingerprint) => write!(f, "the key of the cluster's authority {}", fingerprint.short()),
            Self::Webhook { name } => write!(f, "the URL or key of the webhook {name}"),
            Self::Backups => f.write_str("the key or passphrase of the cluster's backups"),
            Self::LogDrain { name } => write!(f, "the URL of the log drain {name}"),
            Self::Pool { name } => write!(f, "the secret of the pool {name}"),
            Self::Repository { app } => write!(f, "the password of the snapshots of {app}"),
            Self::Totp { user } => write!(f, "the second factor of {user}"),
            Self::IdentityProvider => f.write_str("the client secret for single sign-on"),
            Self::Cloudflare { name } => write!(f, "the Cloudflare token for {name}"),
            Self::Git { app } => write!(f, "a secret in the git settings of {app}"),
            Self::Project { project, name } => write!(f, "the variable {name} of the project {project}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sealed_value_says_what_opens_it_and_how_long_it_is() {
        for len in [0, 1, 2, 3, 100, 4096] {
            let bytes = vec![7; Secret::SEAL + len];
            let sealed = Secret::sealed(SealingKeyId(0xAB), &bytes);
            assert_eq!(sealed.seal(), Ok(Some(Sealed { key: SealingKeyId(0xAB), bytes })));
            assert_eq!(sealed.value_len(), len);
        }
    }

    #[test]
    fn a_plain_value_is_none_whatever_it_looks_like_and_a_damaged_one_is_told() {
        for plain in ["", "x", "sealed1:00000000000000ab:AAAA"] {
            let plain = Secret::from(plain);
            assert_eq!((plain.seal(), plain.value_len()), (Ok(None), plain.0.len()));
        }
        for broken in ["\0", "\0sealed2:00000000000000ab:AAAA", "\0sealed1:00000000000000ab:AAAA", "\0sealed1:zz:AAAA"]
        {
            assert_eq!(Secret::from(broken).seal(), Err(BrokenSeal));
        }
    }
}
