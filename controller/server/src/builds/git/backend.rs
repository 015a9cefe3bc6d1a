//! Runs `git http-backend` for one request, as web servers run CGI programs (RFC 3875).

use std::any::Any;
use std::process::Stdio;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures_util::StreamExt;
use http::HeaderName;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE};
use http_body_util::{BodyExt, Limited};
use pontoon_kit::program::ProcessGroup;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{ChildStdin, Command};
use tokio::time::{sleep, timeout};
use tokio_util::io::ReaderStream;

use super::repositories::{GitError, MAX_PUSH};
use crate::rest::Api;
use crate::rest::error::{ApiError, ApiResult};

/// Time limit for a request: the longest build and release command together take 75 minutes, and both may wait for a host.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2 * 60 * 60);
/// A client that sends nothing for this long is gone. It may compress large files meanwhile.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2 * 60);
/// Longest header line of git's answer, in bytes.
const MAX_LINE: u64 = 8 * 1024;
/// The request's headers that git reads, and the variables in which it expects them.
const HEADERS: [(HeaderName, &str); 4] = [
    (CONTENT_TYPE, "CONTENT_TYPE"),
    (CONTENT_LENGTH, "CONTENT_LENGTH"),
    (CONTENT_ENCODING, "HTTP_CONTENT_ENCODING"),
    (HeaderName::from_static("git-protocol"), "GIT_PROTOCOL"),
];

/// A process with its children, and what they need. All ends when this is dropped.
#[derive(Default)]
pub(super) struct Running {
    /// Before what they need, since fields are dropped in this order.
    group: Option<ProcessGroup>,
    kept: Vec<Box<dyn Any + Send>>,
}

impl Running {
    /// Drops `needed` after the processes have been told to end.
    pub(super) fn keep(&mut self, needed: impl Any + Send) {
        self.kept.push(Box::new(needed));
    }
}

/// Passes a request to `command`, and streams its output back. The processes end when the client leaves.
pub(super) async fn run(
    api: &Api,
    mut command: Command,
    request: Request,
    mut running: Running,
) -> ApiResult<Response> {
    let (request, body) = request.into_parts();
    command.env("REQUEST_METHOD", request.method.as_str());
    command.env("QUERY_STRING", request.uri.query().unwrap_or_default());
    for (header, variable) in &HEADERS {
        if let Some(value) = request.headers.get(header).and_then(|value| value.to_str().ok()) {
            command.env(variable, value);
        }
    }
    let child = command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut child = child.map_err(GitError::from_start)?;
    running.group = Some(ProcessGroup::of(&child));
    let (Some(input), Some(output)) = (child.stdin.take(), child.stdout.take()) else {
        return Err(ApiError::unavailable("git cannot be reached"));
    };
    // Otherwise somebody would wait for it, and another process could get its id.
    running.keep(child);
    pontoon_kit::spawn(feed(body, input));
    let mut output = BufReader::new(output);
    let Some(response) = read_head(&mut output).await else {
        return Err(GitError::Failed { command: "http-backend".into(), why: "it did not answer".into() }.into());
    };
    let stream = ReaderStream::new(output).map(move |part| {
        let _running = &running;
        part
    });
    let stream = stream.take_until(api.shutdown.clone().cancelled_owned()).take_until(Box::pin(sleep(REQUEST_TIMEOUT)));
    response.body(Body::from_stream(stream)).map_err(|error| ApiError::internal(&error))
}

/// Passes the body on as it arrives. It is read to its end even if git is gone, so that the client reads the answer.
async fn feed(body: Body, mut input: ChildStdin) {
    let mut parts = Limited::new(body, MAX_PUSH).into_data_stream();
    while let Ok(Some(Ok(part))) = timeout(IDLE_TIMEOUT, parts.next()).await {
        let _ = input.write_all(&part).await;
    }
}

/// Reads the headers of a CGI program's answer, up to the empty line; `None` if they are not valid.
async fn read_head(output: &mut (impl AsyncBufRead + Unpin)) -> Option<http::response::Builder> {
    let mut response = Response::builder();
    loop {
        let mut line = String::new();
        AsyncReadExt::take(&mut *output, MAX_LINE).read_line(&mut line).await.ok()?;
        let line = line.strip_suffix('\n')?.trim_end();
        if line.is_empty() {
            return Some(response);
        }
        let (name, value) = line.split_once(':')?;
        response = match name.eq_ignore_ascii_case("status") {
            true => response.status(value.trim().get(..3)?),
            false => response.header(name, value.trim()),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_head_of_an_answer_is_read_up_to_its_body() {
        let mut output = &b"Status: 403 Forbidden\r\nContent-Type: text/plain\r\n\r\nbody"[..];
        let response = read_head(&mut output).await.unwrap().body(()).unwrap();
        assert_eq!(
            (response.status().as_u16(), &response.headers()["content-type"]),
            (403, &"text/plain".parse().unwrap())
        );
        assert_eq!(output, b"body");
        for bad in ["", "Status: 200\n", "no colon\n\n", &"x".repeat(10_000)] {
            assert!(read_head(&mut bad.as_bytes()).await.is_none(), "{bad:.20}");
        }
    }
}
