//! Answers ACME challenges, by which a certificate authority checks that a host name is ours. Every balancer answers
//! every challenge, because the authority connects to wherever the DNS points, and from several places at once.

use std::sync::Arc;

use bytes::Bytes;
use data_encoding::BASE64URL_NOPAD;
use pontoon_model::{Challenge, ChallengeKind, Digest};
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use rustls::crypto::ring::sign::any_supported_type;
use rustls::sign::CertifiedKey;
use rustls_pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};

/// Path for HTTP-01 (RFC 8555, 8.3); the token follows.
const PATH: &str = "/.well-known/acme-challenge/";

/// ALPN protocol that only TLS-ALPN-01 uses (RFC 8737).
pub(crate) const ACME_TLS: &[u8] = b"acme-tls/1";

/// Why a challenge cannot be answered.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChallengeError {
    #[error("cannot create its certificate: {0}")]
    Make(#[from] rcgen::Error),
    #[error("cannot use its key: {0}")]
    Key(#[from] rustls::Error),
}

/// Pending challenges by host name; read by requests and TLS handshakes.
#[derive(Debug, Default)]
pub(crate) struct Challenges {
    pending: papaya::HashMap<Box<str>, PendingChallenge>,
}

#[derive(Debug, Clone)]
enum PendingChallenge {
    File { token: Box<str>, answer: Bytes },
    Certificate(Arc<CertifiedKey>),
    Text(String),
}

impl Challenges {
    pub(crate) fn put(&self, challenge: &Challenge) -> Result<(), ChallengeError> {
        let pending = match challenge.kind {
            ChallengeKind::Http01 => PendingChallenge::File {
                token: challenge.token.as_str().into(),
                answer: Bytes::from(challenge.key_authorization.clone()),
            },
            ChallengeKind::TlsAlpn01 => PendingChallenge::Certificate(certificate(challenge)?),
            ChallengeKind::Dns01 => {
                PendingChallenge::Text(BASE64URL_NOPAD.encode(&Digest::of(challenge.key_authorization.as_bytes()).0))
            }
        };
        self.pending.pin().insert(challenge.host.as_str().into(), pending);
        Ok(())
    }

    pub(super) fn take(&self, host: &str) {
        self.pending.pin().remove(host);
    }

    /// The file at `path` on `host` (in lower case, without port), if it belongs to a pending challenge.
    pub(crate) fn file(&self, host: &str, path: &str) -> Option<Bytes> {
        let requested = path.strip_prefix(PATH)?;
        match self.pending.pin().get(host)? {
            PendingChallenge::File { token, answer } if **token == *requested => Some(answer.clone()),
            _ => None,
        }
    }

    /// The certificate that answers a challenge for `host`.
    pub(super) fn certificate(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        match self.pending.pin().get(host)? {
            PendingChallenge::Certificate(key) => Some(key.clone()),
            PendingChallenge::File { .. } | PendingChallenge::Text(_) => None,
        }
    }

    /// The TXT records of `_acme-challenge.HOST`, which prove both that name and its wildcard.
    pub(crate) fn texts(&self, host: &str) -> Vec<String> {
        let text = |host: &str| match self.pending.pin().get(host)? {
            PendingChallenge::Text(text) => Some(text.clone()),
            PendingChallenge::File { .. } | PendingChallenge::Certificate(_) => None,
        };
        text(host).into_iter().chain(text(&format!("*.{host}"))).collect()
    }
}

/// A self-signed certificate that contains the answer. Each balancer creates its own.
fn certificate(challenge: &Challenge) -> Result<Arc<CertifiedKey>, ChallengeError> {
    let mut params = CertificateParams::new([challenge.host.clone()])?;
    let digest = Digest::of(challenge.key_authorization.as_bytes());
    params.custom_extensions = vec![CustomExtension::new_acme_identifier(&digest.0)];
    let key = KeyPair::generate()?;
    let certificate = params.self_signed(&key)?;
    let key = any_supported_type(&PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der())))?;
    Ok(Arc::new(CertifiedKey::new(vec![certificate.der().clone()], key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn challenge(host: &str, kind: ChallengeKind, token: &str) -> Challenge {
        let key_authorization = format!("{token}.print");
        Challenge { host: host.into(), kind, token: token.into(), key_authorization }
    }

    #[test]
    fn a_host_has_one_challenge_and_only_its_own_token_has_a_file() {
        let all = Challenges::default();
        let file = |host: &str, path: &str| all.file(host, path).map(|text| String::from_utf8(text.to_vec()).unwrap());
        assert_eq!(file("a.example", "/.well-known/acme-challenge/one"), None);
        all.put(&challenge("a.example", ChallengeKind::Http01, "one")).unwrap();
        assert_eq!(file("a.example", "/.well-known/acme-challenge/one").as_deref(), Some("one.print"));
        for (host, path) in [
            ("b.example", "/.well-known/acme-challenge/one"),
            ("a.example", "/.well-known/acme-challenge/two"),
            ("a.example", "/.well-known/acme-challenge/"),
            ("a.example", "/.well-known/acme-challenge/one/x"),
            ("a.example", "/one"),
        ] {
            assert_eq!(file(host, path), None, "{host}{path}");
        }
        assert!(all.certificate("a.example").is_none());
        all.put(&challenge("a.example", ChallengeKind::TlsAlpn01, "two")).unwrap();
        assert_eq!(file("a.example", "/.well-known/acme-challenge/two"), None);
        assert!(all.certificate("a.example").is_some());
        all.take("a.example");
        assert!(all.certificate("a.example").is_none());
    }
}
