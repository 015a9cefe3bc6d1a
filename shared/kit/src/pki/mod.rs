//! The cluster's own certificates. Their DNS names contain the role and id of the machine.

mod authority;
mod identity;
mod key;
mod token;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::file::{self, Private};

pub use authority::{Authority, MOST_CROSSED};
pub use identity::{Identity, Validity};
pub use key::{Fingerprint, KeyId};
pub use token::{JoinText, is_generated_api_token, new_api_token};

/// Suffix of all names in the cluster's certificates. They are never resolved.
const DOMAIN: &str = "pontoon.internal";

/// Default validity of a certificate. Machines renew it after two thirds, so one can be offline for a month and still do that by
/// itself.
pub const LIFE: Duration = Duration::from_secs(90 * 24 * 3600);

/// The validity of a certificate starts this long before it was made, because clocks differ.
pub const BACKDATED: Duration = Duration::from_secs(24 * 3600);

/// The role of a machine in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Replicates the state.
    Controller,
    /// Runs servos.
    Agent,
    /// Routes requests.
    Balancer,
}

impl Role {
    pub const ALL: [Role; 3] = [Role::Controller, Role::Agent, Role::Balancer];

    pub fn label(self) -> &'static str {
        match self {
            Role::Controller => "controller",
            Role::Agent => "agent",
            Role::Balancer => "balancer",
        }
    }

    /// The name that every certificate of this role contains. Clients check the server's certificate for it.
    pub fn domain(self) -> String {
        format!("{}.{DOMAIN}", self.label())
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.label())
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|role| role.label() == text);
        found.ok_or_else(|| format!("{text:?} is not a role; use controller, agent or balancer"))
    }
}

/// The machine at the other end, from its verified certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    pub role: Role,
    /// The name of the controller, host or balancer.
    pub id: String,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.role, self.id)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    #[error("cannot create a certificate for {subject}")]
    Issue { subject: String, source: rcgen::Error },
    /// A certificate signing request is damaged, or not signed with its own key.
    #[error("this is not a valid certificate signing request")]
    Request(#[source] rcgen::Error),
    #[error("cannot use the key or certificate file {}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// A required file does not exist.
    #[error("the {what} file {} does not exist", path.display())]
    Lost { what: &'static str, path: PathBuf },
    /// Others can read a key, so it no longer proves who uses it.
    #[error(
        "the key file {} is readable by other users, so it is not used: run `chmod 600 {}`", path.display(), path.display()
    )]
    Exposed { path: PathBuf },
    #[error("the key file {} contains no usable key: restore the right file, or remove it to generate a new key", path.display())]
    Key {
        path: PathBuf,
        /// The error of the parser.
        source: rcgen::Error,
    },
    #[error("cannot read {what} from PEM: {why}")]
    Pem {
        /// What was expected.
        what: &'static str,
        /// The error of the parser.
        why: String,
    },
    #[error("this key and these certificates cannot be used for TLS")]
    Tls(#[source] rustls::Error),
    /// The names of a certificate contain no role and id.
    #[error("the certificate contains no role and id of a Pontoon machine")]
    Anonymous,
}

/// Reads a key file; `None` if it does not exist. Fails if others can read it.
fn read_key(path: &Path) -> Result<Option<String>, PkiError> {
    let wrap = |source| PkiError::File { path: path.to_owned(), source };
    match file::read_private(path).map_err(wrap)? {
        Private::Absent => Ok(None),
        Private::Exposed => Err(PkiError::Exposed { path: path.to_owned() }),
        Private::Bytes(bytes) => {
            let text = String::from_utf8(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error));
            text.map(Some).map_err(wrap)
        }
    }
}

/// Parses the certificates in a PEM text. There must be at least one.
pub(crate) fn certificates(what: &'static str, pem: &str) -> Result<Vec<CertificateDer<'static>>, PkiError> {
    let parsed = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
    let parsed = parsed.map_err(|error| PkiError::Pem { what, why: error.to_string() })?;
    if parsed.is_empty() { Err(PkiError::Pem { what, why: "it is empty".to_owned() }) } else { Ok(parsed) }
}

/// Role and id in a verified certificate.
pub fn peer_of(certificate: &CertificateDer<'_>) -> Result<Peer, PkiError> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| PkiError::Anonymous)?;
    let names = parsed.subject_alternative_name().ok().flatten().ok_or(PkiError::Anonymous)?;
    names
        .value
        .general_names
        .iter()
        .find_map(|name| match name {
            GeneralName::DNSName(name) => Role::ALL.into_iter().find_map(|role| {
                let id = name.strip_suffix(&role.domain())?.strip_suffix('.')?;
                Some(Peer { role, id: id.to_owned() })
            }),
            _ => None,
        })
        .ok_or(PkiError::Anonymous)
}

#[cfg(test)]
mod tests;
