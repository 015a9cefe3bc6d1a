//! TLS to controllers: which authorities are trusted, and for which names.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pontoon_kit::tls::{TlsFailure, followed};
use pontoon_model::Digest;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::{CertificateError, ClientConfig, Error, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::ClientError;

/// A name in every controller's certificate. The cluster's authority issues it to nobody else, so it proves that the
/// server is a controller, even if the certificate does not contain the address in the URL.
pub(crate) const CONTROLLER: &str = "controller.pontoon.internal";
/// Timeout for connection and handshake: long enough for several round trips around the world.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The authorities to trust from now on (PEM), if a handshake has proved that the cluster's authority was rotated.
#[derive(Debug, Clone, Default)]
pub(crate) struct TrustUpdate(Arc<Mutex<Option<String>>>);

impl TrustUpdate {
    pub(crate) fn get(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, certificates: &[CertificateDer<'_>]) {
        let text = certificates.iter().map(|certificate| pem(certificate)).collect();
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(text);
    }
}

/// Whether the certificate of a controller lacks the address in the URL, and was accepted for its name [`CONTROLLER`].
pub(crate) type LacksAddress = Arc<AtomicBool>;

/// Trusts the authorities in `ca` (PEM); `trust_update` is set if they have a successor.
pub(crate) fn config(
    ca: &str,
    trust_update: TrustUpdate,
    lacks_address: LacksAddress,
) -> Result<ClientConfig, ClientError> {
    let invalid = |why: String| ClientError::Authority { why };
    let (mut store, mut roots) = (RootCertStore::empty(), Vec::new());
    for certificate in CertificateDer::pem_slice_iter(ca.as_bytes()) {
        let certificate = certificate.map_err(|error| invalid(error.to_string()))?;
        store.add(certificate.clone()).map_err(|error| invalid(error.to_string()))?;
        roots.push(certificate);
    }
    if roots.is_empty() {
        return Err(invalid("it contains no certificate in PEM format".into()));
    }
    let provider = pontoon_kit::tls::provider();
    let inner = WebPkiServerVerifier::builder_with_provider(store.into(), provider.clone()).build();
    let verifier =
        Verifier { inner: inner.map_err(|error| invalid(error.to_string()))?, roots, trust_update, lacks_address };
    with_verifier(provider, Arc::new(verifier)).map_err(|error| invalid(error.to_string()))
}

/// For the dashboard's address: trusts what a browser would.
pub(crate) fn of_system() -> Result<ClientConfig, ClientError> {
    let (mut store, provider) = (RootCertStore::empty(), pontoon_kit::tls::provider());
    store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let verifier = WebPkiServerVerifier::builder_with_provider(store.into(), provider.clone()).build();
    with_verifier(provider, verifier.map_err(|_| ClientError::NoAuthority)?)
        .map_err(|error| ClientError::Authority { why: error.to_string() })
}

fn with_verifier(provider: Arc<CryptoProvider>, verifier: Arc<dyn ServerCertVerifier>) -> Result<ClientConfig, Error> {
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// The usual verification, but a certificate with the name [`CONTROLLER`] is accepted for every address.
#[derive(Debug)]
struct Verifier {
    inner: Arc<WebPkiServerVerifier>,
    roots: Vec<CertificateDer<'static>>,
    trust_update: TrustUpdate,
    lacks_address: LacksAddress,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verify = |name: &ServerName<'_>| self.inner.verify_server_cert(end_entity, intermediates, name, ocsp, now);
        let verified = match (verify(name), ServerName::try_from(CONTROLLER)) {
            (
                Err(
                    error @ Error::InvalidCertificate(
                        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
                    ),
                ),
                Ok(controller),
                // Report the first error: it has the address in the URL, not the internal name.
            ) => {
                let verified = verify(&controller).map_err(|_| error);
                self.lacks_address.store(verified.is_ok(), Ordering::Relaxed);
                verified
            }
            (verified, _) => verified,
        }?;
        if let Some(next) = followed(&self.roots, end_entity, intermediates, now) {
            self.trust_update.set(&next);
        }
        Ok(verified)
    }

    pontoon_kit::standard_signature_checks!();
}

/// Finds the certificate with this fingerprint in a server's chain. The server itself is not verified here: nothing is
/// sent, and the next connection, which sends the token, uses the fetched certificate for a full verification.
#[derive(Debug)]
struct Fetcher {
    fingerprint: Digest,
    found: Mutex<Option<Vec<u8>>>,
}

impl ServerCertVerifier for Fetcher {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let mut chain = std::iter::once(end_entity).chain(intermediates);
        let found = chain.find(|certificate| Digest::of(certificate) == self.fingerprint);
        let found = found.ok_or(CertificateError::UnknownIssuer)?;
        if let Ok(mut kept) = self.found.lock() {
            *kept = Some(found.to_vec());
        }
        Ok(ServerCertVerified::assertion())
    }

    pontoon_kit::standard_signature_checks!();
}

/// Parses a SHA-256 fingerprint, with or without the prefix `sha256:` and colons between the bytes.
pub(crate) fn parse_fingerprint(text: &str) -> Result<Digest, String> {
    let digits: String = text.trim_start_matches("sha256:").chars().filter(|c| *c != ':').collect();
    let invalid = "it is not a fingerprint: `pontoon ca show` shows it, with 64 hexadecimal digits";
    digits.to_lowercase().parse().map_err(|_| invalid.to_owned())
}

/// Fetches the certificate (PEM) with this fingerprint from the controller at `url`.
pub(crate) async fn fetch_authority(url: &reqwest::Url, fingerprint: Digest) -> Result<String, ClientError> {
    let invalid = |why: String| ClientError::Authority { why };
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
    let port = url.port_or_known_default().unwrap_or(443);
    let provider = pontoon_kit::tls::provider();
    let fetcher = Arc::new(Fetcher { fingerprint, found: Default::default() });
    let config = with_verifier(provider, fetcher.clone()).map_err(|error| invalid(error.to_string()))?;
    let name = ServerName::try_from(host.clone()).map_err(|error| invalid(error.to_string()))?;
    let handshake = async {
        let stream = TcpStream::connect((host.as_str(), port)).await?;
        TlsConnector::from(Arc::new(config)).connect(name, stream).await.map(drop)
    };
    let unreachable = |reason| ClientError::Unreachable { urls: url.to_string(), reason };
    match tokio::time::timeout(FETCH_TIMEOUT, handshake).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            return Err(match TlsFailure::of(&error) {
                Some(TlsFailure::UnknownAuthority) => {
                    ClientError::Fingerprint { url: url.to_string(), fingerprint: fingerprint.to_string() }
                }
                Some(failure) => ClientError::Tls { url: url.to_string(), failure },
                None => unreachable(super::error::innermost(&error)),
            });
        }
        Err(_) => return Err(unreachable("it does not answer in time".into())),
    }
    let found = fetcher.found.lock().ok().and_then(|mut found| found.take());
    found.map(|der| pem(&der)).ok_or_else(|| invalid("the server sent no certificate".into()))
}

fn pem(der: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for part in der.chunks(3) {
        let bits = part.iter().fold(0_u32, |bits, byte| bits << 8 | u32::from(*byte)) << (8 * (3 - part.len()));
        for at in 0..4 {
            let digit = DIGITS[(bits >> (18 - 6 * at)) as usize & 63] as char;
            text.push(if at > part.len() { '=' } else { digit });
        }
    }
    let lines: Vec<&str> = text.as_bytes().chunks(64).filter_map(|line| std::str::from_utf8(line).ok()).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use pontoon_kit::{Authority, Role};

    use super::*;

    #[test]
    fn a_certificate_converted_to_pem_reads_back() {
        let identity = Authority::create().unwrap().issue(Role::Controller, "a").unwrap();
        for text in [identity.ca, identity.certificate] {
            let der = CertificateDer::from_pem_slice(text.as_bytes()).unwrap();
            let written = pem(&der);
            assert_eq!(CertificateDer::from_pem_slice(written.as_bytes()).unwrap(), der);
            assert!(config(&written, TrustUpdate::default(), LacksAddress::default()).is_ok());
        }
        for len in 0..4 {
            assert!(pem(&[7; 4][..len]).lines().count() == 3);
        }
    }

    #[test]
    fn text_without_a_certificate_is_refused() {
        for text in ["", "hello", "-----BEGIN CERTIFICATE-----\naGVsbG8=\n-----END CERTIFICATE-----\n"] {
            assert!(
                matches!(
                    config(text, TrustUpdate::default(), LacksAddress::default()),
                    Err(ClientError::Authority { .. })
                ),
                "{text}"
            );
        }
    }
}
