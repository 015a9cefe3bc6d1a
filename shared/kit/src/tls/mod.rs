//! TLS 1.3 between the machines of a cluster. Certificates and trust can change while connections are open.

mod connection;
mod credentials;
mod detour;
mod direct;
mod failure;
mod http_client;
mod incoming;
mod pinned;
mod succession;
mod verify;

use std::sync::{Arc, LazyLock};

use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, ring};

pub use connection::{Caller, Secured};
pub use credentials::{Credentials, Trust};
pub use detour::{Detour, direct_or_detour};
pub(crate) use direct::connect;
pub use direct::{Met, Stream, accept, dial, dial_with, handshake, meet};
pub use failure::TlsFailure;
pub use http_client::{http_client, http_client_of_system};
pub use incoming::{Extras, incoming, incoming_with};
pub use pinned::{PinnedChannelError, pinned_channel};
pub use succession::followed;

/// The crypto provider for all TLS. It must be explicit, because rustls has no default if two providers are linked.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but builds for every target without cmake")]
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| Arc::new(ring::default_provider()));
    PROVIDER.clone()
}

/// The signature algorithms that are accepted in certificates and handshakes.
pub fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

/// Implements the signature methods of a rustls certificate verifier in the standard way. Our verifiers only differ in which
/// certificates they accept.
#[macro_export]
macro_rules! standard_signature_checks {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &::rustls::pki_types::CertificateDer<'_>,
            signature: &::rustls::DigitallySignedStruct,
        ) -> Result<::rustls::client::danger::HandshakeSignatureValid, ::rustls::Error> {
            ::rustls::crypto::verify_tls12_signature(message, certificate, signature, &$crate::tls::algorithms())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &::rustls::pki_types::CertificateDer<'_>,
            signature: &::rustls::DigitallySignedStruct,
        ) -> Result<::rustls::client::danger::HandshakeSignatureValid, ::rustls::Error> {
            ::rustls::crypto::verify_tls13_signature(message, certificate, signature, &$crate::tls::algorithms())
        }

        fn supported_verify_schemes(&self) -> Vec<::rustls::SignatureScheme> {
            $crate::tls::algorithms().supported_schemes()
        }
    };
}

/// gRPC only uses HTTP/2.
const ALPN: &[u8] = b"h2";

#[cfg(test)]
mod tests;
