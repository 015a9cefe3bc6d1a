//! Sends the requests of `object_store` with our HTTP client. Its own would be a second version of reqwest.

use std::time::Duration;

use async_trait::async_trait;
use http_body_util::BodyExt as _;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Enough for a part over a slow line.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug, Clone)]
pub(super) struct Transport(reqwest::Client);

impl Transport {
    /// Trusts the system's authorities. An `endpoint` with HTTPS cannot redirect to plain HTTP.
    pub(super) fn to(endpoint: &reqwest::Url) -> reqwest::Result<Self> {
        let client = reqwest::Client::builder()
            .user_agent(concat!("pontoon/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT)
            .https_only(endpoint.scheme() == "https")
            // The parts of an upload are faster on a connection each.
            .http1_only();
        client.build().map(Self)
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let request = request.map(|body| match body.as_bytes() {
            // Only such a body can be sent again after a redirect.
            Some(bytes) => reqwest::Body::from(bytes.clone()),
            None => reqwest::Body::wrap(body),
        });
        let response = self.0.execute(request.try_into().map_err(classified)?).await.map_err(classified)?;
        Ok(http::Response::from(response).map(|body| HttpResponseBody::new(body.map_err(classified))))
    }
}

/// The kind decides whether the library retries: always if nothing was sent, and otherwise if that is safe.
fn classified(error: reqwest::Error) -> HttpError {
    let kind = if error.is_connect() {
        HttpErrorKind::Connect
    } else if error.is_timeout() {
        HttpErrorKind::Timeout
    } else if error.is_builder() || error.is_redirect() {
        HttpErrorKind::Unknown
    } else {
        HttpErrorKind::Interrupted
    };
    HttpError::new(kind, error.without_url())
}
