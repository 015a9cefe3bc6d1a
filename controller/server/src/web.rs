//! TLS for servers on the internet: ACME authorities, and where sources are downloaded from.

use std::time::Duration;

use reqwest::Client;
use reqwest::redirect::Policy;
use rustls::{ClientConfig, RootCertStore};

use crate::causes::with_causes;

/// This machine's trusted roots, which may include the authority of a company network.
pub(crate) fn system_roots() -> Result<RootCertStore, String> {
    let found = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    let (taken, _) = roots.add_parsable_certificates(found.certs);
    if taken == 0 {
        let why = found.errors.first().map_or("there are none".to_owned(), |error| error.to_string());
        return Err(format!(
            "this controller's machine has no trusted root certificates ({why}); install ca-certificates there"
        ));
    }
    Ok(roots)
}

/// Accepts servers whose certificates lead to one of `roots`.
pub(crate) fn tls(roots: RootCertStore) -> Result<ClientConfig, String> {
    let provider = pontoon_kit::tls::provider();
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}

/// A client for requests that change something: a redirected `POST` would become a `GET`, so it follows no redirects. Making one reads
/// the trusted roots from the disk.
pub(crate) fn client(connect_timeout: Duration, timeout: Duration) -> Result<Client, String> {
    let client = pontoon_kit::tls::http_client()
        .tls_backend_preconfigured(system_roots().and_then(tls)?)
        .user_agent(concat!("pontoon/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(connect_timeout)
        .timeout(timeout)
        .redirect(Policy::none());
    client.build().map_err(|error| with_causes(&error))
}
