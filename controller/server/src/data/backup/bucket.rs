//! A bucket of an S3-compatible store: checks its settings, and covers what `object_store` lacks.

use std::time::Duration;

use http::{HeaderValue, Method, Request, StatusCode, Uri};
use object_store::RetryConfig;
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential};
use object_store::client::{HttpRequestBody, HttpResponse, HttpService as _};
use object_store::path::Path;
use object_store::signer::Signer as _;
use pontoon_api::data::backups::Access;
use pontoon_kit::Backoff;
use reqwest::Url;

use super::TargetError;
use super::transport::{REQUEST_TIMEOUT, Transport};
use crate::causes::with_causes;

const RETRIES: usize = 4;
const RETRY_TIMEOUT: Duration = Duration::from_secs(600);
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));

#[derive(Clone)]
pub(super) struct Bucket {
    pub(super) store: AmazonS3,
    transport: Transport,
}

/// What a store has done with a file that was deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deleted {
    Gone,
    /// The bucket has versioning, and keeps the content.
    Hidden,
}

impl Bucket {
    /// Does not connect. The library panics on settings that make no valid request, so they are refused here.
    pub(super) fn open(name: &str, access: &Access) -> Result<Self, String> {
        let (Some(access_key), Some(secret_key)) = (&access.access_key, &access.secret_key) else {
            return Err(
                "it needs an access key and a secret key; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".into()
            );
        };
        let region = access.region.as_deref().unwrap_or("us-east-1");
        let token = access.session_token.as_deref();
        for (what, value) in [("access key", &**access_key), ("region", region), ("session token", token.unwrap_or(""))]
        {
            if HeaderValue::from_str(value).is_err() {
                return Err(format!("the {what} contains a line break or another control character; remove it"));
            }
        }
        let endpoint = access.endpoint.clone().unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let url = base_url(&endpoint).ok_or_else(|| match &access.endpoint {
            Some(_) => format!("the endpoint {endpoint:?} is not a valid URL; write it like https://s3.example.org"),
            None => format!("{region:?} is not a region of AWS; write it like eu-central-1"),
        })?;
        if name.is_empty() || base_url(&format!("{}/{name}", endpoint.trim_end_matches('/'))).is_none() {
            return Err(format!("{name:?} is not the name of a bucket; write s3://BUCKET/FOLDER"));
        }
        let credential =
            AwsCredential { key_id: access_key.clone(), secret_key: secret_key.clone(), token: token.map(Into::into) };
        let transport = Transport::to(&url, credential, region).map_err(|error| with_causes(&error))?;
        let mut builder = AmazonS3Builder::new()
            .with_endpoint(endpoint)
            .with_bucket_name(name)
            .with_region(region)
            .with_access_key_id(access_key)
            .with_secret_access_key(secret_key)
            .with_allow_http(url.scheme() == "http")
            .with_http_connector(transport.clone())
            .with_retry(RetryConfig { max_retries: RETRIES, retry_timeout: RETRY_TIMEOUT, ..Default::default() });
        if let Some(token) = token {
            builder = builder.with_token(token);
        }
        let store = builder.build().map_err(|error| with_causes(&error))?;
        Ok(Self { store, transport })
    }

    /// Deletes a file, which may be gone already, with `DELETE`. The library only sends `DeleteObjects`, which some stores
    /// lack, and does not tell whether a version stays.
    pub(super) async fn delete(&self, path: &Path) -> Result<Deleted, TargetError> {
        let mut backoff = Backoff::new(RETRY_PAUSES.0, RETRY_PAUSES.1);
        let mut response = self.send_delete(path).await;
        for _ in 0..RETRIES {
            let may_pass = match &response {
                Ok(response) => is_busy(response.status()),
                Err(error) => matches!(error, TargetError::Unavailable(_)),
            };
            if !may_pass {
                break;
            }
            tokio::time::sleep(backoff.wait()).await;
            response = self.send_delete(path).await;
        }
        let (head, body) = response?.into_parts();
        if !head.status.is_success() && head.status != StatusCode::NOT_FOUND {
            let body = body.bytes().await.unwrap_or_default();
            let why = message_in(&String::from_utf8_lossy(&body)).unwrap_or_else(|| head.status.to_string());
            let message = format!("it refuses to delete files: {why}");
            return Err(if is_busy(head.status) {
                TargetError::Unavailable(message)
            } else {
                TargetError::Refused(message)
            });
        }
        let is = |name: &str, value: &str| head.headers.get(name).is_some_and(|found| found == value);
        // While versioning is suspended, the marker has the version `null` and replaces the content.
        let is_hidden = is("x-amz-delete-marker", "true") && !is("x-amz-version-id", "null");
        Ok(if is_hidden { Deleted::Hidden } else { Deleted::Gone })
    }

    async fn send_delete(&self, path: &Path) -> Result<HttpResponse, TargetError> {
        // The only way to learn the file's URL from the library. Not every store accepts a signature in the query.
        let url = self.store.signed_url(Method::DELETE, path, REQUEST_TIMEOUT).await;
        let mut url = url.map_err(|error| TargetError::local(&error))?;
        url.set_query(None);
        let request = Request::delete(url.as_str()).body(HttpRequestBody::empty());
        let mut request = request.map_err(|error| TargetError::local(&error))?;
        self.transport.sign(&mut request).map_err(|error| TargetError::local(&error))?;
        self.transport.call(request).await.map_err(|error| TargetError::Unavailable(with_causes(&error)))
    }
}

fn is_busy(status: StatusCode) -> bool {
    status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS
}

/// `text` as a URL to which a path can be appended. The library parses it with both parsers.
fn base_url(text: &str) -> Option<Url> {
    let uri: Uri = text.parse().ok()?;
    let url = Url::parse(text).ok().filter(|url| url.query().is_none() && url.fragment().is_none())?;
    (uri.scheme().is_some() && ["http", "https"].contains(&url.scheme())).then_some(url)
}

/// The message in a store's XML error, without its full stop, since our sentence goes on.
pub(super) fn message_in(text: &str) -> Option<String> {
    let message = text.split_once("<Message>")?.1.split_once("</Message>")?.0;
    Some(quick_xml::escape::unescape(message).unwrap_or(message.into()).trim_end_matches('.').to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use axum::Router;
    use axum::extract::Request;
    use md5::{Digest as _, Md5};
    use tokio::net::TcpListener;

    use super::*;
    use crate::data::backup::Target;

    fn access(endpoint: &str) -> Access {
        let text = |text: &str| Some(text.to_owned());
        Access { endpoint: text(endpoint), access_key: text("a key"), secret_key: text("secret"), ..Access::default() }
    }

    #[test]
    fn settings_that_make_no_valid_request_are_refused() {
        let refusal = |name: &str, access: &Access| Bucket::open(name, access).err().unwrap_or_default();
        for endpoint in
            ["s3.example.org", "localhost:9000", "", "https://", "ftp://a", "https://a b", "https://a/?x", "https:a"]
        {
            assert!(refusal("b", &access(endpoint)).contains("not a valid URL"), "{endpoint}");
        }
        let good = access("http://127.0.0.1:9000/prefix/");
        assert_eq!(refusal("My_bucket.1", &good), "");
        for name in ["", "my bucket", "b?x", "b#x"] {
            assert!(refusal(name, &good).contains("not the name of a bucket"), "{name}");
        }
        let broken = Some("x\n".to_owned());
        for (access, why) in [
            (Access { endpoint: None, region: Some("eu central".into()), ..good.clone() }, "not a region"),
            (Access { region: broken.clone(), ..good.clone() }, "the region contains"),
            (Access { access_key: broken.clone(), ..good.clone() }, "the access key contains"),
            (Access { session_token: broken, ..good }, "the session token contains"),
        ] {
            assert!(refusal("b", &access).contains(why), "{why}");
        }
    }

    /// A store without `DeleteObjects` that wants a session token, and answers deletions with `statuses` in turn.
    async fn store(statuses: Vec<u16>) -> (Target, Arc<Mutex<Vec<String>>>) {
        let deleted = Arc::new(Mutex::new(Vec::new()));
        let seen = deleted.clone();
        let answer = move |request: Request| {
            let mut seen = seen.lock().unwrap();
            let has_token = request.headers().get("x-amz-security-token").is_some_and(|token| token == "session");
            let (status, body) = match *request.method() {
                _ if !has_token => (403, ""),
                Method::PUT | Method::GET => (200, "pontoon"),
                Method::DELETE => {
                    seen.push(request.uri().to_string());
                    (statuses[seen.len() - 1], "<Error><Message>Access Denied</Message></Error>")
                }
                _ => (405, ""),
            };
            std::future::ready((StatusCode::from_u16(status).unwrap(), [("etag", "1")], body))
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let access = access(&format!("http://{}", listener.local_addr().unwrap()));
        pontoon_kit::spawn(axum::serve(listener, Router::new().fallback(answer)).into_future());
        let access = Access { session_token: Some("session".into()), ..access };
        (Target::open("s3://b/my home", &access).unwrap(), deleted)
    }

    #[tokio::test]
    async fn an_upload_is_repeated_when_its_connection_breaks() {
        use object_store::ObjectStoreExt as _;
        use tokio::io::AsyncReadExt as _;

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let bucket = Bucket::open("b", &access(&format!("http://{}", listener.local_addr().unwrap()))).unwrap();
        pontoon_kit::spawn(async move {
            listener.accept().await.unwrap().0.read_u8().await.unwrap();
            // S3 refuses an upload without its length.
            let answer = async |request: Request| [("etag", request.headers()["content-length"].clone())];
            axum::serve(listener, Router::new().fallback(answer)).await
        });
        let stored = bucket.store.put(&"file".into(), "content".into()).await.unwrap();
        assert_eq!(stored.e_tag.as_deref(), Some("7"));
    }

    /// Answers as S3 does for a bucket with Object Lock and a default retention.
    async fn locked_bucket(request: Request) -> (StatusCode, [(&'static str, &'static str); 1], &'static str) {
        let (head, body) = request.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        let checksum = data_encoding::BASE64.encode(&Md5::digest(&body));
        let has_checksum = head.headers.get("content-md5").is_some_and(|given| *given == checksum)
            && head.headers["authorization"].to_str().unwrap().contains("content-md5;");
        let (status, body) = match head.method {
            Method::PUT if !has_checksum => (StatusCode::BAD_REQUEST, "<Message>Content-MD5 is required</Message>"),
            Method::POST => (StatusCode::OK, "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>"),
            _ => (StatusCode::OK, ""),
        };
        (status, [("etag", "1")], body)
    }

    #[tokio::test]
    async fn a_bucket_with_object_lock_takes_files_and_their_parts() {
        use object_store::{ObjectStoreExt as _, PutPayload};

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let bucket = Bucket::open("b", &access(&format!("http://{}", listener.local_addr().unwrap()))).unwrap();
        pontoon_kit::spawn(axum::serve(listener, Router::new().fallback(locked_bucket)).into_future());
        let in_pieces = PutPayload::from_iter(["con", "tent"].map(bytes::Bytes::from));
        for content in ["content".into(), PutPayload::new(), in_pieces.clone()] {
            bucket.store.put(&"file".into(), content).await.unwrap();
        }
        let mut upload = bucket.store.put_multipart(&"large".into()).await.unwrap();
        upload.put_part(in_pieces).await.unwrap();
        upload.complete().await.unwrap();
    }

    #[tokio::test]
    async fn a_store_needs_no_bulk_delete() {
        let (target, deleted) = store(vec![204, 503, 204, 404, 403]).await;
        assert_eq!(target.check().await, Ok(Deleted::Gone));
        assert_eq!(target.remove("a/b.backup").await, Ok(()));
        assert_eq!(deleted.lock().unwrap()[1..], ["/b/my%20home/a/b.backup"; 2], "again after the 503");
        assert_eq!(target.remove("gone").await, Ok(()));
        let refused = target.remove("kept").await.unwrap_err();
        assert!(matches!(refused, TargetError::Refused(_)), "{refused:?}");
        assert!(refused.to_string().ends_with("it refuses to delete files: Access Denied"), "{refused}");
    }
}
