//! What BuildKit asks its client for: the context, secrets and logins. It calls these methods through a stream that the client has opened.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::ready;
use std::io;
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use pontoon_proto::LogLine;
use tempfile::NamedTempFile;
use tokio::sync::mpsc;
use tokio_util::io::{ReaderStream, StreamReader};
use tonic::server::Grpc;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

use super::Control;
use super::messages::{Credentials, Data, Health, Named};
use crate::runtime::docker::engine::socket::Failure;
use crate::runtime::docker::images::logins::Logins;

const HEALTH: &str = "/grpc.health.v1.Health/Check";
const UPLOAD: &str = "/moby.upload.v1.Upload/Pull";
const SECRET: &str = "/moby.buildkit.secrets.v1.Secrets/GetSecret";
const CREDENTIALS: &str = "/moby.filesync.v1.Auth/Credentials";
const PART_BYTES: usize = 256 * 1024;

/// BuildKit gets a URL with this host through [`UPLOAD`]. Builds that run at the same time would share the context of an equal one.
pub(super) fn context_url(session: &str) -> String {
    format!("http://buildkit-session/{session}")
}

pub(super) struct Session {
    pub(super) context: NamedTempFile,
    pub(super) logins: Logins,
    /// The app's variables.
    pub(super) secrets: BTreeMap<String, String>,
    pub(super) log: mpsc::Sender<LogLine>,
}

impl Session {
    /// Answers until BuildKit ends the session.
    pub(super) async fn serve(self, control: &Control, id: &str) -> Result<(), Failure> {
        let (to_buildkit, from_server) = tokio_util::io::simplex::new(PART_BYTES);
        let answers = ReaderStream::with_capacity(from_server, PART_BYTES).filter_map(|part| ready(part.ok()));
        let mut request = Request::new(answers.map(|data| Data { data }));
        request.metadata_mut().insert("x-docker-expose-session-uuid", id.parse()?);
        for method in [HEALTH, UPLOAD, SECRET, CREDENTIALS] {
            request.metadata_mut().append("x-docker-expose-session-grpc-method", method.parse()?);
        }
        let calls = control.call::<_, Data>("Session", request).await?;
        let calls = StreamReader::new(calls.map_ok(|part| part.data).map_err(io::Error::other));
        let session = Arc::new(self);
        let service = hyper::service::service_fn(move |request| Arc::clone(&session).answer(request));
        let connection = TokioIo::new(tokio::io::join(calls, to_buildkit));
        Ok(http2::Builder::new(TokioExecutor::new()).serve_connection(connection, service).await?)
    }

    async fn answer(
        self: Arc<Self>,
        request: hyper::Request<Incoming>,
    ) -> Result<hyper::Response<tonic::body::Body>, Infallible> {
        Ok(match request.uri().path() {
            HEALTH => unary(request, |_| Ok(Health { is_serving: true })).await,
            SECRET => unary(request, |id| self.secret(id)).await,
            CREDENTIALS => {
                let credentials = |host: &str| {
                    let login = self.logins.for_host(host).cloned().unwrap_or_default();
                    Ok(Credentials { username: login.username, password: login.password })
                };
                unary(request, credentials).await
            }
            UPLOAD => {
                let upload = tower::service_fn(|_: Request<tonic::Streaming<Data>>| {
                    let file = self.context.reopen().map(tokio::fs::File::from_std).map_err(Status::from);
                    let parts = file.map(|file| ReaderStream::with_capacity(file, PART_BYTES));
                    ready(parts.map(|parts| Response::new(parts.map_ok(|data| Data { data }).map_err(Status::from))))
                });
                Grpc::new(ProstCodec::default()).streaming(upload, request).await
            }
            // Without the methods for tokens, BuildKit uses the credentials itself.
            _ => Status::unimplemented("").into_http(),
        })
    }

    /// Ids are often in lower case, and variables never are.
    fn secret(&self, id: &str) -> Result<Data, Status> {
        let variable = id.to_ascii_uppercase().replace(['-', '.'], "_");
        if let Some(value) = self.secrets.get(id).or_else(|| self.secrets.get(&variable)) {
            return Ok(Data { data: value.clone().into() });
        }
        let text = format!("-----> The secret {id:?} is missing, because the build has no variable {variable:?}");
        // BuildKit asks for these by itself, before each download.
        if !id.starts_with("HTTP_AUTH_") {
            let _ = self.log.try_send(LogLine { at: None, stderr: true, text });
        }
        Err(Status::not_found(format!("set the variable {variable:?}")))
    }
}

async fn unary<Answer: prost::Message + 'static>(
    request: hyper::Request<Incoming>,
    answer: impl Fn(&str) -> Result<Answer, Status>,
) -> hyper::Response<tonic::body::Body> {
    let method =
        tower::service_fn(move |asked: Request<Named>| ready(answer(&asked.get_ref().name).map(Response::new)));
    Grpc::new(ProstCodec::default()).unary(method, request).await
}
