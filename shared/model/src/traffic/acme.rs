//! Certificates from an ACME directory: settings, account, orders and challenges.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{Secret, Timestamp, wire};

/// Where certificates are ordered, and with which account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeSettings {
    /// URL of the directory.
    pub directory: String,
    /// Contact address for the certificate authority. From feature level 8 on it may be empty.
    pub email: String,
    /// Root certificate of the directory's own HTTPS server, PEM; `None`: the roots that the controllers' machines trust.
    pub authority: Option<String>,
    /// An existing account of the user with the authority.
    pub external: Option<ExternalAccount>,
    /// Host names for which no certificate is ordered.
    pub except: BTreeSet<String>,
}

/// External account binding (RFC 8555, 7.3.4): connects the ACME account with an account that the user already has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalAccount {
    pub kid: String,
    /// The HMAC key, base64url.
    pub hmac: Secret,
}

/// The cluster's ACME account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAccount {
    /// The URL that identifies it.
    pub url: String,
    /// JSON of the ACME client, with the account's private key.
    pub credentials: Secret,
}

/// The ACME settings and the state of the account.
#[wire(kind = 55, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeRow {
    pub settings: AcmeSettings,
    /// `None` until the leader has created it.
    pub account: Option<AcmeAccount>,
    /// The last failure to create it, if any.
    pub trouble: Option<Trouble>,
    /// Raft index of the last change of the settings.
    pub version: u64,
}

/// A failure that will be retried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trouble {
    /// Number of failures in a row.
    pub failures: u32,
    /// The last error, and what to do about it.
    pub error: String,
    /// When it last failed.
    pub at: Timestamp,
}

/// A certificate order that is planned, in progress, or has failed. Host names that need no certificate have none.
#[wire(kind = 57, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderRow {
    pub host: String,
    /// The last failure, if any.
    pub trouble: Option<Trouble>,
    /// When the last attempt started.
    pub begun_at: Timestamp,
    /// The next attempt does not start before this.
    pub next_try: Timestamp,
    /// When the authority wants the name's certificate renewed (RFC 9773).
    #[since(8)]
    pub suggested: Option<Timestamp>,
}

/// The answer of balancers to an ACME challenge, which proves that the cluster controls a host name.
#[wire(kind = 56, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    /// Each host name has at most one challenge at a time.
    pub host: String,
    pub kind: ChallengeKind,
    /// The token that the authority asks for.
    pub token: String,
    pub key_authorization: String,
}

/// How the authority validates a host name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChallengeKind {
    /// A file on port 80 (RFC 8555, 8.3).
    Http01,
    /// A certificate on port 443 (RFC 8737).
    TlsAlpn01,
    /// A TXT record in the [`crate::Zone`] (RFC 8555, 8.4).
    Dns01,
}

impl AcmeSettings {
    /// Let's Encrypt, whose certificates all browsers accept.
    pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
    pub const LETS_ENCRYPT_TERMS: &str = "https://letsencrypt.org/repository";
    /// For tests: browsers do not accept its certificates, and its rate limits are high.
    pub const LETS_ENCRYPT_STAGING: &str = "https://acme-staging-v02.api.letsencrypt.org/directory";
    /// Limit of each text, in bytes: URLs and certificate chains are far shorter.
    pub const MAX_TEXT: usize = 32 * 1024;
    /// Host names that should not get a certificate are rare.
    pub const MAX_EXCEPT: usize = 1_000;

    /// Validates the settings. The error is a sentence for the user.
    pub fn check(&self) -> Result<(), String> {
        let external = self.external.iter().flat_map(|external| [external.kid.len(), external.hmac.value_len()]);
        let authority = self.authority.as_ref().map(String::len);
        let mut lengths = [self.directory.len(), self.email.len()].into_iter().chain(authority).chain(external);
        if let Some(long) = lengths.find(|len| *len > Self::MAX_TEXT) {
            return Err(format!("a text of {long} bytes is too long; at most {} are allowed", Self::MAX_TEXT));
        }
        if !self.directory.strip_prefix("https://").is_some_and(|rest| rest.contains('/')) {
            return Err(format!(
                "{:?} is not an ACME directory URL; give one like {}",
                self.directory,
                Self::LETS_ENCRYPT
            ));
        }
        let is_address = self.email.split_once('@').is_some_and(|(name, host)| !name.is_empty() && host.contains('.'))
            && self.email.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_address && !self.email.is_empty() {
            return Err(format!(
                "{:?} is not an e-mail address; the certificate authority sends notices to it, so give one like \
                 you@example.org",
                self.email
            ));
        }
        if let Some(external) = &self.external
            && (external.kid.is_empty() || external.hmac.value_len() == 0)
        {
            return Err("the external account needs both its key id and its HMAC key".to_owned());
        }
        if self.except.len() > Self::MAX_EXCEPT {
            return Err(format!("{} names are excluded; the limit is {}", self.except.len(), Self::MAX_EXCEPT));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings() -> AcmeSettings {
        AcmeSettings {
            directory: AcmeSettings::LETS_ENCRYPT.to_owned(),
            email: "you@example.org".to_owned(),
            authority: None,
            external: None,
            except: BTreeSet::new(),
        }
    }

    #[test]
    fn settings_that_cannot_work_are_refused_with_the_reason() {
        settings().check().unwrap();
        let external = |kid: &str, hmac: &str| Some(ExternalAccount { kid: kid.into(), hmac: Secret(hmac.into()) });
        let except = (0..=AcmeSettings::MAX_EXCEPT).map(|n| format!("{n}.example")).collect();
        for (bad, part) in [
            (AcmeSettings { directory: "http://a.b/dir".into(), ..settings() }, "is not an ACME directory URL"),
            (AcmeSettings { directory: "https://a.b".into(), ..settings() }, "is not an ACME directory URL"),
            (AcmeSettings { email: "you".into(), ..settings() }, "is not an e-mail address"),
            (AcmeSettings { email: "y u@a.b".into(), ..settings() }, "is not an e-mail address"),
            (AcmeSettings { email: "@a.b".into(), ..settings() }, "is not an e-mail address"),
            (AcmeSettings { external: external("", "x"), ..settings() }, "needs both"),
            (AcmeSettings { external: external("x", ""), ..settings() }, "needs both"),
            (AcmeSettings { authority: Some("x".repeat(40_000)), ..settings() }, "40000 bytes is too long"),
            (AcmeSettings { except, ..settings() }, "1001 names are excluded"),
        ] {
            let said = bad.check().unwrap_err();
            assert!(said.contains(part), "{part}: {said}");
        }
    }
}
