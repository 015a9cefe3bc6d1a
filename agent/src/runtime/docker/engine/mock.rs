//! A mock Docker engine for tests, with its own socket.

use std::convert::Infallible;
use std::sync::Arc;

use bollard::{API_DEFAULT_VERSION, Docker};
use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use pontoon_model::HostName;
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::UnixListener;

use crate::runtime::docker::DockerSettings;

/// The timeout of requests to the mock.
const TIMEOUT_SECS: u64 = 10;

/// Settings of the agent `h1` in the cluster `dev`.
pub(in crate::runtime::docker) fn settings() -> DockerSettings {
    DockerSettings {
        group_networks: Default::default(),
        cluster: "dev".into(),
        host: HostName::new("h1").unwrap(),
        listen_ip: [127, 0, 0, 1].into(),
        temporary: "/tmp".into(),
        volumes: "/tmp".into(),
        mounts: "/tmp".into(),
        caches: "/tmp".into(),
        init: "/init".into(),
        ca_bundle: None,
        image_builder: None,
        blocks_metadata: false,
    }
}

/// A mock engine that listens until it is dropped.
pub(in crate::runtime::docker) struct MockEngine {
    folder: TempDir,
}

impl MockEngine {
    /// Starts a mock. `answer` receives the method and the path (without API version and query) of a request, and
    /// returns the status and the body of the response.
    pub(in crate::runtime::docker) fn start(
        answer: impl Fn(&Method, &str) -> (u16, Value) + Send + Sync + 'static,
    ) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(folder.path().join("docker.sock")).unwrap();
        let answer = Arc::new(answer);
        pontoon_kit::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let answer = Arc::clone(&answer);
                let service = service_fn(move |request: Request<Incoming>| {
                    let (status, body) = answer(request.method(), unversioned(request.uri().path()));
                    let response = Response::builder().status(status).header("content-type", "application/json");
                    let response = response.body(Full::new(Bytes::from(body.to_string()))).unwrap();
                    std::future::ready(Ok::<_, Infallible>(response))
                });
                pontoon_kit::spawn(
                    hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service),
                );
            }
        });
        Self { folder }
    }

    pub(in crate::runtime::docker) fn socket(&self) -> String {
        self.folder.path().join("docker.sock").to_str().unwrap().to_owned()
    }

    pub(in crate::runtime::docker) fn client(&self) -> Docker {
        Docker::connect_with_unix(&self.socket(), TIMEOUT_SECS, API_DEFAULT_VERSION).unwrap()
    }
}

fn unversioned(path: &str) -> &str {
    match path.strip_prefix("/v1.").and_then(|rest| rest.find('/').map(|at| &rest[at..])) {
        Some(rest) => rest,
        None => path,
    }
}
