//! Sends the requests of `object_store` with our HTTP client. Its own would be a second version of reqwest.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use data_encoding::{BASE64, HEXLOWER};
use http::{HeaderValue, Method};
use http_body_util::BodyExt as _;
use md5::{Digest as _, Md5};
use object_store::ClientOptions;
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Enough for a part over a slow line.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug, Clone)]
pub(super) struct Transport {
    client: reqwest::Client,
    credential: Arc<AwsCredential>,
    region: String,
}

impl Transport {
    /// Trusts the system's authorities. An `endpoint` with HTTPS cannot redirect to plain HTTP.
    pub(super) fn to(endpoint: &reqwest::Url, credential: AwsCredential, region: &str) -> reqwest::Result<Self> {
        let client = pontoon_kit::tls::http_client_of_system()
            .user_agent(concat!("pontoon/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT)
            .https_only(endpoint.scheme() == "https")
            // The parts of an upload are faster on a connection each.
            .http1_only();
        Ok(Self { client: client.build()?, credential: Arc::new(credential), region: region.to_owned() })
    }

    /// Replaces an earlier signature, and keeps the digest of the body that it has covered.
    pub(super) fn sign(&self, request: &mut HttpRequest) -> object_store::Result<()> {
        let digest = request.headers().get("x-amz-content-sha256").and_then(|hex| HEXLOWER.decode(hex.as_bytes()).ok());
        AwsAuthorizer::new(&self.credential, "s3", &self.region).try_authorize(request, digest.as_deref())
    }

    /// A bucket with Object Lock refuses an upload without a checksum. Every store knows this one, unlike the newer
    /// ones that the library can send.
    async fn add_checksum(&self, request: &mut HttpRequest) -> Result<(), HttpError> {
        let (mut body, mut hasher) = (request.body().clone(), Md5::new());
        while let Some(frame) = body.frame().await {
            frame?.data_ref().into_iter().for_each(|data| hasher.update(data));
        }
        let checksum = HeaderValue::try_from(BASE64.encode(&hasher.finalize())).expect("Base64 is valid in a header");
        request.headers_mut().insert("content-md5", checksum);
        self.sign(request).map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.method() == Method::PUT {
            self.add_checksum(&mut request).await?;
        }
        let request = request.map(|body| match body.as_bytes() {
            // Only such a body can be sent again after a redirect.
            Some(bytes) => reqwest::Body::from(bytes.clone()),
            None => reqwest::Body::wrap(body),
        });
        let response = self.client.execute(request.try_into().map_err(classified)?).await.map_err(classified)?;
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
