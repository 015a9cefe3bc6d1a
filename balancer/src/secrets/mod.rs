//! Secrets of a balancer: private keys of certificates, and the cluster's keys for cookies and session tickets. Also
//! contains the ACME challenges, because TLS handshakes answer them too.

mod certificates;
mod challenges;
mod cookie;
mod tickets;

use std::sync::Arc;

use arc_swap::ArcSwap;
use pontoon_kit::signing::SigningKeys;
use pontoon_model::{Certificate, Challenge, Digest, Secret};
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

pub(crate) use certificates::Certificates;
pub(crate) use challenges::{ACME_TLS, Challenges};
pub(crate) use cookie::CookieKeys;
use tickets::Tickets;

/// ALPN protocols in order of preference; only certificate authorities offer the last one.
const PROTOCOLS: [&[u8]; 3] = [b"h2", b"http/1.1", ACME_TLS];

/// Changed while requests run.
#[derive(Debug)]
pub(crate) struct Secrets {
    resolver: Arc<CertificateResolver>,
    cookies: ArcSwap<CookieKeys>,
    /// For the balancers' probes of each other.
    pub(crate) probes: ArcSwap<SigningKeys>,
    tickets: Arc<Tickets>,
}

/// The certificates for TLS handshakes.
#[derive(Debug, Default)]
struct CertificateResolver {
    certificates: Certificates,
    challenges: Challenges,
}

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // rustls returns names in lower case. Clients that send no name, or one without a certificate, get a TLS alert:
        // with another app's certificate, browsers would warn of an attack.
        let name = hello.server_name()?;
        if is_authority(&hello) { self.challenges.certificate(name) } else { self.certificates.find(name) }
    }
}

/// Whether a certificate authority checks a host name: it offers this protocol and no other, which browsers never do.
fn is_authority(hello: &ClientHello<'_>) -> bool {
    let Some(mut offered) = hello.alpn() else { return false };
    offered.next() == Some(ACME_TLS) && offered.next().is_none()
}

impl Default for Secrets {
    fn default() -> Self {
        Self {
            resolver: Arc::default(),
            probes: ArcSwap::default(),
            cookies: ArcSwap::from_pointee(CookieKeys::new(&[])),
            tickets: Arc::default(),
        }
    }
}

impl Secrets {
    /// TLS settings for users' connections. Certificates and keys that arrive later take effect at once.
    pub(crate) fn server_config(&self) -> Result<Arc<ServerConfig>, rustls::Error> {
        let builder =
            ServerConfig::builder_with_provider(pontoon_kit::tls::provider()).with_safe_default_protocol_versions()?;
        let mut config = builder.with_no_client_auth().with_cert_resolver(self.resolver.clone());
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).into();
        config.ticketer = self.tickets.clone();
        Ok(Arc::new(config))
    }

    pub(crate) fn cookies(&self) -> Arc<CookieKeys> {
        self.cookies.load_full()
    }

    pub(crate) fn certificates(&self) -> usize {
        self.resolver.certificates.len()
    }

    pub(crate) fn has_certificate(&self, host: &str) -> bool {
        self.resolver.certificates.is_valid(host)
    }

    pub(crate) fn put_certificate(&self, certificate: &Certificate) {
        if let Err(error) = self.resolver.certificates.put(certificate) {
            // The controllers have checked it, but newer ones may accept key types that this balancer does not know.
            tracing::error!(names = ?certificate.names, "cannot use a certificate: {error}");
        }
    }

    pub(crate) fn remove_certificate(&self, fingerprint: &Digest) {
        self.resolver.certificates.take(fingerprint);
    }

    pub(crate) fn challenges(&self) -> &Challenges {
        &self.resolver.challenges
    }

    pub(crate) fn put_challenge(&self, challenge: &Challenge) {
        if let Err(error) = self.resolver.challenges.put(challenge) {
            tracing::error!(host = %challenge.host, "cannot answer an ACME challenge: {error}");
        }
    }

    pub(crate) fn remove_challenge(&self, host: &str) {
        self.resolver.challenges.take(host);
    }

    pub(crate) fn set_keys(&self, keys: &[Secret]) {
        self.cookies.store(Arc::new(CookieKeys::new(keys)));
        self.tickets.set(keys);
        self.probes.store(SigningKeys::derive(keys.iter().map(|key| key.0.as_str()), "pontoon probe").into());
    }
}
