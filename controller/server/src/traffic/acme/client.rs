//! The HTTP client for ACME: with our TLS and roots instead of the library's, limits for time and size, and
//! `Retry-After`.

use std::cell::Cell;
use std::pin::Pin;
use std::time::{Duration, SystemTime};

use bytes::{Bytes, BytesMut};
use http::header::RETRY_AFTER;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, Full};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use pontoon_model::AcmeSettings;
use rustls::RootCertStore;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

use super::failure::Failure;
use crate::causes::with_causes;
use crate::web;

/// For connecting to an authority, possibly through a proxy.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// For each request. Authorities answer within a second or two; for anything slower, the client polls.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Largest response; a certificate chain is a tenth of it.
const MAX_RESPONSE: usize = 256 * 1024;
/// Longest `Retry-After` that is obeyed.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(24 * 3600);

tokio::task_local! {
    /// The library's errors do not carry the header, and concurrent orders share one client.
    static RETRY_AFTER_REFUSAL: Cell<Option<Duration>>;
}

/// Runs `requests`, and also returns the `Retry-After` of the last refusal among them.
pub(super) async fn with_retry_after<T>(requests: impl Future<Output = T>) -> (T, Option<Duration>) {
    RETRY_AFTER_REFUSAL.scope(Cell::new(None), async { (requests.await, RETRY_AFTER_REFUSAL.with(Cell::get)) }).await
}

/// An HTTP client for one authority.
pub(super) struct AuthorityClient {
    client: reqwest::Client,
}

impl AuthorityClient {
    pub(super) fn new(settings: &AcmeSettings) -> Result<Self, Failure> {
        let broken = |why: String| Failure::Here { why };
        let roots = match &settings.authority {
            Some(pem) => private_roots(pem)?,
            None => web::system_roots().map_err(broken)?,
        };
        let client = pontoon_kit::tls::http_client()
            .tls_backend_preconfigured(web::tls(roots).map_err(broken)?)
            .https_only(true)
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT)
            .build()
            .map_err(|error| broken(with_causes(&error)))?;
        Ok(Self { client })
    }
}

/// The roots for a private directory: only the given ones.
pub(super) fn private_roots(pem: &str) -> Result<RootCertStore, Failure> {
    let unusable = |why: String| Failure::Here {
        why: format!("the CA certificate of the ACME directory cannot be used ({why}); give a PEM file with --ca-file"),
    };
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|error| unusable(error.to_string()))?;
        roots.add(certificate).map_err(|error| unusable(error.to_string()))?;
    }
    if roots.is_empty() {
        return Err(unusable("there is no CERTIFICATE in it".to_owned()));
    }
    Ok(roots)
}

impl HttpClient for AuthorityClient {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let client = self.client.clone();
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let body = match body.collect().await {
                Ok(body) => body.to_bytes(),
                Err(never) => match never {},
            };
            let other = |error: reqwest::Error| Error::Other(Box::new(error));
            let sent = client.request(parts.method, parts.uri.to_string()).headers(parts.headers).body(body).send();
            let mut answer = sent.await.map_err(other)?;
            if !answer.status().is_success() {
                let retry_after = parse_retry_after(answer.headers(), SystemTime::now());
                // Fails outside of `with_retry_after`, where nobody asks for it.
                let _ = RETRY_AFTER_REFUSAL.try_with(|last| last.set(retry_after));
            }
            let mut text = BytesMut::new();
            while let Some(part) = answer.chunk().await.map_err(other)? {
                if text.len() + part.len() > MAX_RESPONSE {
                    return Err(Error::Str("a response of a sensible length"));
                }
                text.extend_from_slice(&part);
            }
            let mut made = Response::new(Full::new(text.freeze()));
            *made.status_mut() = answer.status();
            *made.headers_mut() = std::mem::take(answer.headers_mut());
            Ok(BytesResponse::from(made))
        })
    }
}

/// The duration in `Retry-After`, which gives seconds or a date.
fn parse_retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let retry_after = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(now).ok()?,
    };
    Some(retry_after.min(MAX_RETRY_AFTER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_read_as_seconds_or_as_a_date() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000_000);
        let of = |text: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(RETRY_AFTER, text.parse().unwrap());
            parse_retry_after(&headers, now)
        };
        assert_eq!(of("120"), Some(Duration::from_secs(120)));
        assert_eq!(of("Sun, 09 Sep 2001 01:47:40 GMT"), Some(Duration::from_secs(60)));
        assert_eq!(of("Sun, 09 Sep 2001 01:46:00 GMT"), None, "the date has passed");
        assert_eq!(of("99999999999"), Some(MAX_RETRY_AFTER));
        assert_eq!(of("soon"), None);
        assert_eq!(parse_retry_after(&HeaderMap::new(), now), None);
    }
}
