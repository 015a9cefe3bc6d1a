//! Connections of a joining machine: it has no certificate yet, and verifies the cluster by the fingerprint of its authority.

use std::net::SocketAddr;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::{CertificateError, ClientConfig, Error, OtherError, RootCertStore, version};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tonic::transport::Channel;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::{ALPN, provider};
use crate::pki::{Fingerprint, Role};
use crate::rpc;

#[derive(Debug, thiserror::Error)]
#[error("cannot set up TLS with a pinned fingerprint")]
pub struct PinnedChannelError(#[source] Box<dyn std::error::Error + Send + Sync>);

/// A channel to the controller at `address`, without a client certificate. The controller must send the authority with
/// `fingerprint` and a certificate signed by that.
pub fn pinned_channel(address: SocketAddr, fingerprint: Fingerprint) -> Result<Channel, PinnedChannelError> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&version::TLS13])
        .map_err(|error| PinnedChannelError(error.into()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Pinned(fingerprint)))
        .with_no_client_auth();
    config.alpn_protocols = vec![ALPN.to_vec()];
    let config = Arc::new(config);
    rpc::channel_with(address, Role::Controller, None, move || config.clone())
        .map_err(|error| PinnedChannelError(error.into()))
}

#[derive(Debug)]
struct Pinned(Fingerprint);

/// The peer did not send the expected authority.
#[derive(Debug, thiserror::Error)]
#[error("none of its certificates has the expected fingerprint")]
pub(super) struct NotTheAuthority {
    /// Whether the cluster has replaced its authority before.
    pub(super) follows_another: bool,
}

/// Whether a certificate is not self-signed. Among the intermediates of a controller, those are the cross-signed authorities.
fn is_cross_signed(certificate: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(certificate).is_ok_and(|(_, parsed)| parsed.issuer() != parsed.subject())
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let authority = intermediates.iter().find(|certificate| Fingerprint::of(certificate) == self.0);
        let authority = authority.ok_or_else(|| {
            let follows_another = intermediates.iter().any(is_cross_signed);
            CertificateError::Other(OtherError(Arc::new(NotTheAuthority { follows_another })))
        })?;
        let mut store = RootCertStore::empty();
        store.add(authority.clone().into_owned())?;
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(store), provider())
            .build()
            .map_err(|error| Error::General(error.to_string()))?;
        verifier.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    crate::standard_signature_checks!();
}
