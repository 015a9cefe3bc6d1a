//! Where every HTTP client starts. reqwest panics unless the process has a default crypto provider.

use reqwest::{Certificate, ClientBuilder};
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;

/// Trusts only the authorities that the caller adds.
#[expect(clippy::disallowed_methods)]
pub fn http_client() -> ClientBuilder {
    // Fails if it is installed already.
    let _ = CryptoProvider::clone(&super::provider()).install_default();
    reqwest::Client::builder().tls_certs_only([])
}

/// Trusts this machine's authorities, which it reads from the disk. Without any, plain HTTP still works.
pub fn http_client_of_system() -> ClientBuilder {
    let roots = rustls_native_certs::load_native_certs().certs;
    let usable = roots.into_iter().filter(|root| RootCertStore::empty().add(root.clone()).is_ok());
    http_client().tls_certs_only(usable.filter_map(|root| Certificate::from_der(&root).ok()))
}
