//! Builds images with the BuildKit in Docker, for Dockerfiles with `RUN --mount`: the classic builder cannot keep a mount out of
//! the image. BuildKit has no memory or CPU limits, and runs on Docker's default network.
//!
//! The request is sent without bollard, which needs several more dependencies to read BuildKit's progress.

use std::collections::{BTreeSet, HashMap};
use std::error::Error;
use std::fs::File;
use std::io;

use data_encoding::BASE64;
use futures_util::{StreamExt, TryStreamExt};
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::UnixStream;
use tokio_util::codec::{FramedRead, LinesCodec};
use tokio_util::io::{ReaderStream, StreamReader};
use tokio_util::task::AbortOnDropHandle;

use super::build::{failed, with_causes};
use super::dockerfile::say;
use super::{DockerRuntime, address, caches};
use crate::firewall::TemporaryBlock;
use crate::lines::MAX_LINE;
use crate::runtime::{BuildJob, RuntimeError};

/// Limit of one message from Docker, in bytes. BuildKit splits its progress at 1 MiB.
const MAX_MESSAGE: usize = 8 * 1024 * 1024;

type Failure = Box<dyn Error + Send + Sync>;

impl DockerRuntime {
    /// Returns the id of the image. Docker stops the build if this future is dropped.
    pub(super) async fn build_with_buildkit(
        &self,
        dockerfile: &str,
        context: File,
        mut arguments: HashMap<String, String>,
        job: &BuildJob,
    ) -> Result<String, RuntimeError> {
        say(job, "-----> Building with BuildKit because of RUN --mount; it does not limit memory and CPU").await;
        let _block = self.block_metadata_on_default_network().await;
        // Otherwise all apps of this host would share the cache of a path.
        arguments.insert("BUILDKIT_CACHE_MOUNT_NS".into(), caches::name_of(&self.settings, &job.spec));
        let query = form_urlencoded::Serializer::new(String::new())
            .append_pair("version", "2")
            .append_pair("dockerfile", dockerfile)
            .append_pair("buildargs", &serde_json::json!(arguments).to_string())
            .finish();
        let (socket, path) = (address()?, format!("/v{}/build?{query}", self.api_version()));
        let building = async {
            let (response, _connection) = post(&socket, &path, context).await?;
            follow(response, job).await
        };
        building.await.map_err(|error| failed(format!("BuildKit failed: {}", with_causes(&*error))))
    }

    async fn block_metadata_on_default_network(&self) -> Option<TemporaryBlock> {
        if !self.settings.blocks_metadata {
            return None;
        }
        let options = self.engine.inspect_network("bridge", None).await.ok().and_then(|network| network.options);
        let bridge = options.and_then(|mut options| options.remove("com.docker.network.bridge.name"));
        let block = TemporaryBlock::on(bridge.unwrap_or_else(|| "docker0".into())).await;
        block.inspect_err(|why| tracing::warn!(why, "this build can reach the metadata service of the cloud")).ok()
    }
}

/// The connection closes when the returned handle is dropped.
async fn post(
    socket: &str,
    path: &str,
    context: File,
) -> Result<(Response<Incoming>, AbortOnDropHandle<hyper::Result<()>>), Failure> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(UnixStream::connect(socket).await?)).await?;
    let connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let body = ReaderStream::with_capacity(tokio::fs::File::from_std(context), 256 * 1024).map_ok(Frame::data);
    let request = Request::post(path).header("host", "docker").header("content-type", "application/x-tar");
    Ok((sender.send_request(request.body(StreamBody::new(body))?).await?, connection))
}

/// Copies the progress to the build's log, and returns the id of the image.
async fn follow(response: Response<Incoming>, job: &BuildJob) -> Result<String, Failure> {
    if !response.status().is_success() {
        let body = Limited::new(response.into_body(), MAX_MESSAGE).collect().await?.to_bytes();
        let message: Value = serde_json::from_slice(&body).unwrap_or_default();
        let why = message["message"].as_str().unwrap_or("Docker refused the request");
        return Err(format!("{why}. If this Docker has no BuildKit, remove `RUN --mount` from the Dockerfile").into());
    }
    let reader = StreamReader::new(response.into_body().map_err(io::Error::other).into_data_stream());
    let mut messages = FramedRead::new(reader, LinesCodec::new_with_max_length(MAX_MESSAGE));
    let (mut progress, mut result) =
        (Progress::default(), Err("Docker did not report which image it has built".into()));
    while let Some(message) = messages.next().await {
        let message: Value = serde_json::from_str(&message?)?;
        if let Some(error) = message["error"].as_str() {
            result = Err(error.into());
            break;
        } else if let Some(id) = message["aux"]["ID"].as_str() {
            result = Ok(id.to_owned());
        } else if let Some(trace) = message["aux"].as_str() {
            for line in progress.read(&BASE64.decode(trace.as_bytes())?) {
                say(job, &line).await;
            }
        }
    }
    for rest in progress.unfinished.values().filter(|rest| !rest.is_empty()) {
        say(job, &String::from_utf8_lossy(rest)).await;
    }
    result
}

/// Turns BuildKit's progress into lines. A step is named by its digest.
#[derive(Default)]
struct Progress {
    announced: BTreeSet<Vec<u8>>,
    /// The beginning of the last line of each step.
    unfinished: HashMap<Vec<u8>, Vec<u8>>,
}

impl Progress {
    // Field numbers of StatusResponse, Vertex and VertexLog in BuildKit's control.proto.
    const STEPS: u64 = 1;
    const LOGS: u64 = 3;
    const DIGEST: u64 = 1;
    const STEP_NAME: u64 = 3;
    const STEP_STARTED: u64 = 5;
    const LOG_TEXT: u64 = 4;

    /// Returns the names of the steps that have started, and the lines that are complete.
    fn read(&mut self, status: &[u8]) -> Vec<String> {
        let mut lines = Vec::new();
        for (kind, message) in fields(status) {
            let field = |wanted| fields(message).find(|(number, _)| *number == wanted).map(|(_, value)| value);
            let step = field(Self::DIGEST).unwrap_or_default().to_vec();
            if kind == Self::LOGS {
                let text = self.unfinished.entry(step).or_default();
                text.extend(field(Self::LOG_TEXT).unwrap_or_default());
                let complete = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
                let end = if text.len() - complete > MAX_LINE { text.len() } else { complete };
                lines.extend(String::from_utf8_lossy(text.drain(..end).as_slice()).lines().map(str::to_owned));
            } else if kind == Self::STEPS && field(Self::STEP_STARTED).is_some() && self.announced.insert(step) {
                let name = String::from_utf8_lossy(field(Self::STEP_NAME).unwrap_or_default());
                lines.extend(Some(name.into_owned()).filter(|name| !name.starts_with("[internal]")));
            }
        }
        lines
    }
}

/// The strings and nested messages of a protobuf message, with their field numbers.
fn fields(mut rest: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    const VARINT: u64 = 0;
    const LENGTH_DELIMITED: u64 = 2;
    std::iter::from_fn(move || {
        loop {
            let (key, value) = (varint(&mut rest)?, varint(&mut rest)?);
            match key & 7 {
                VARINT => {}
                LENGTH_DELIMITED => return Some((key >> 3, rest.split_off(..usize::try_from(value).ok()?)?)),
                _ => return None,
            }
        }
    })
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let last = rest.iter().take(10).position(|byte| byte & 0x80 == 0)?;
    Some(rest.split_off(..=last)?.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(number: u8, value: &[u8]) -> Vec<u8> {
        let length = u16::try_from(value.len()).unwrap();
        [&[number << 3 | 2, (length & 0x7f) as u8 | 0x80, (length >> 7) as u8], value].concat()
    }

    #[test]
    fn steps_are_announced_once_and_the_lines_of_parallel_steps_stay_whole() {
        let step = |started: &[u8]| field(1, &[&field(1, b"a"), &field(3, b"[1/2] RUN make"), started].concat());
        let log = |step: &[u8], text: &[u8]| field(3, &[field(1, step), vec![3 << 3, 1], field(4, text)].concat());
        let mut progress = Progress::default();
        assert!(progress.read(&step(&[])).is_empty());
        let started = step(&field(5, &[]));
        assert_eq!(progress.read(&[started.clone(), log(b"a", b"one\ntw")].concat()), ["[1/2] RUN make", "one"]);
        let long = "x".repeat(300);
        let status = [started, log(b"b", format!("{long}\n").as_bytes()), log(b"a", b"o\n")].concat();
        assert_eq!(progress.read(&status), [&long, "two"]);
        assert!(progress.read(&log(b"a", b"cut off\n")[..9]).is_empty());
    }
}
