//! The batch API of Git LFS. An error that may pass is a transient one, so that its commit is tried again.

use std::path::Path;
use std::time::Duration;

use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderMap, HeaderName};
use pontoon_api::ErrorCode;
use pontoon_model::Digest;
use reqwest::RequestBuilder;
use serde_json::{Value, json};

use super::shortened;
use crate::builds::download::DownloadError;
use crate::causes::with_causes;
use crate::rest::error::{ApiError, ApiResult};

const TIMEOUT: Duration = Duration::from_secs(60);
/// In bytes.
const MAX_ANSWER: usize = 4 << 20;
const MEDIA_TYPE: &str = "application/vnd.git-lfs+json";

/// The server's answer about some files.
pub(super) struct Batch(Value);

impl Batch {
    /// `files` are digests and sizes.
    pub(super) async fn ask(request: RequestBuilder, files: &[(Digest, u64)]) -> ApiResult<Self> {
        let objects = Vec::from_iter(files.iter().map(|(digest, size)| json!({ "oid": digest, "size": size })));
        let body = json!({ "operation": "download", "transfers": ["basic"], "objects": objects }).to_string();
        let request = request.header(ACCEPT, MEDIA_TYPE).header(CONTENT_TYPE, MEDIA_TYPE).body(body).timeout(TIMEOUT);
        let failed = |error: reqwest::Error| ApiError::unavailable(with_causes(&error));
        let (mut response, mut bytes) = (request.send().await.map_err(failed)?, Vec::new());
        while let Some(part) = response.chunk().await.map_err(failed)?.filter(|_| bytes.len() < MAX_ANSWER) {
            bytes.extend_from_slice(&part);
        }
        let answer = serde_json::from_slice::<Value>(&bytes);
        if !response.status().is_success() {
            return Err(refusal(response.status().as_u16().into(), &answer.unwrap_or_default()["message"]));
        }
        let unknown = "the server does not answer as Git LFS does; check that it has that turned on";
        answer.map(Self).map_err(|_| ApiError::new(ErrorCode::BadSource, unknown))
    }

    /// The URL of a file, and the headers to send there.
    pub(super) fn download_of(&self, digest: Digest, path: &Path) -> ApiResult<(&str, HeaderMap)> {
        let mut objects = self.0["objects"].as_array().into_iter().flatten();
        let object = objects.find(|object| object["oid"] == digest.to_string()).unwrap_or(&Value::Null);
        if let Some(code) = object["error"]["code"].as_u64().filter(|code| *code != 404) {
            return Err(refusal(code, &object["error"]["message"]));
        }
        let action = &object["actions"]["download"];
        let lost = format!("the server does not have {}; run `git lfs push --all`", path.display());
        let url = action["href"].as_str().ok_or_else(|| ApiError::new(ErrorCode::BadSource, lost))?;
        let header =
            |(name, value): (&String, &Value)| Some((name.parse::<HeaderName>().ok()?, value.as_str()?.parse().ok()?));
        Ok((url, action["header"].as_object().into_iter().flatten().filter_map(header).collect()))
    }
}

pub(super) fn download_error(error: DownloadError) -> ApiError {
    match error {
        DownloadError::Refused { status, .. } => refusal(status.into(), &Value::Null),
        DownloadError::Failed { .. } | DownloadError::Unknown { .. } => ApiError::unavailable(error.to_string()),
        error => error.into(),
    }
}

fn refusal(status: u64, message: &Value) -> ApiError {
    let said = message.as_str().map(|text| format!(" ({})", shortened(text, 300))).unwrap_or_default();
    let (code, advice) = match status {
        401 | 404 => (ErrorCode::BadSource, "; a private repository needs --token-stdin, or GIT_TOKEN for a webhook"),
        408 | 429 | 500 | 502..=504 => (ErrorCode::Unavailable, ""),
        _ => (ErrorCode::BadSource, ""),
    };
    ApiError::new(code, format!("the server answers {status}{said}{advice}"))
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;
    use crate::builds::download::Downloads;

    async fn error_of(status: u16, body: String) -> ApiError {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = axum::Router::new().fallback(move || async move { (StatusCode::from_u16(status).unwrap(), body) });
        pontoon_kit::spawn(axum::serve(listener, server).into_future());
        let request = Downloads::new(&["127.0.0.0/8".parse().unwrap()]).api_client(&url).unwrap().post(&url);
        let batch = Batch::ask(request, &[(Digest::of(b"a"), 1)]).await;
        batch.and_then(|batch| batch.download_of(Digest::of(b"a"), Path::new("a.mp4")).map(drop)).unwrap_err()
    }

    #[tokio::test]
    async fn a_refusal_has_the_servers_reason_and_is_transient_if_it_may_pass() {
        let said = |message: &str| json!({ "message": message }).to_string();
        let of_file = |code: u16| {
            json!({ "objects": [{ "oid": Digest::of(b"a"), "error": { "code": code, "message": "No" } }] }).to_string()
        };
        for (status, body, end, is_transient) in [
            (401, said("Credentials needed"), "needs --token-stdin, or GIT_TOKEN for a webhook", false),
            (403, said("Over its data quota"), "answers 403 (Over its data quota)", false),
            (429, said("Slow down"), "answers 429 (Slow down)", true),
            (502, "<html>".into(), "answers 502", true),
            (200, "<html>".into(), "check that it has that turned on", false),
            (200, of_file(404), "does not have a.mp4; run `git lfs push --all`", false),
            (200, of_file(410), "answers 410 (No)", false),
            (200, of_file(503), "answers 503 (No)", true),
        ] {
            let error = error_of(status, body).await;
            assert_eq!(error.is_transient(), is_transient, "{error:?}");
            let message = error.into_detail().message;
            assert!(message.ends_with(end), "{message}");
        }
    }
}
