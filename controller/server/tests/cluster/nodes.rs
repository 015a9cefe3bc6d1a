//! Runs controllers in this process and sends requests to them.

use std::fmt::{Debug, Display};
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::{Duration, Instant};

use pontoon_api::endpoint::client::Request;
use pontoon_api::query::UploadQuery;
use pontoon_api::{App, Call, CreateApp, call};
use pontoon_controller::ControllerError;
use pontoon_controller::config::{Config, FoundingConfig, MemberConfig};
use pontoon_kit::{Authority, CancellationToken, Role};
use pontoon_model::ControllerId;
use reqwest::RequestBuilder;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::task::JoinHandle;

const TOKEN: &str = "a token for tests only";
/// Elections and deployments take a few seconds, but many times that on a machine that compiles at the same time.
const TIMEOUT: Duration = Duration::from_secs(60);
const CHECK_EVERY: Duration = Duration::from_millis(50);

/// Waits until `check` succeeds; its error says what is still missing.
pub async fn until<T>(what: &str, mut check: impl AsyncFnMut() -> Result<T, String>) -> T {
    let start = Instant::now();
    loop {
        match check().await {
            Ok(found) => return found,
            Err(why) if start.elapsed() > TIMEOUT => panic!("waited {TIMEOUT:?} for {what}: {why}"),
            Err(_) => tokio::time::sleep(CHECK_EVERY).await,
        }
    }
}

/// A tar.gz of these files.
pub fn archive(files: &[(&str, &str)]) -> Vec<u8> {
    let mut tar = tar::Builder::new(flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast()));
    for (path, text) in files {
        let mut header = tar::Header::new_ustar();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        tar.append_data(&mut header, path, text.as_bytes()).unwrap();
    }
    tar.into_inner().unwrap().finish().unwrap()
}

/// A running controller.
type Running = JoinHandle<Result<(), ControllerError>>;

pub struct Cluster {
    pub authority: Authority,
    folder: tempfile::TempDir,
    members: Vec<MemberConfig>,
    rest: Vec<SocketAddr>,
    running: Vec<Option<(CancellationToken, Running)>>,
    http: reqwest::Client,
    certificate_life_s: u64,
}

impl Cluster {
    /// Starts `count` controllers and waits until each knows a leader.
    pub async fn start(count: usize) -> Self {
        Self::start_with_certificates_for(count, 3600).await
    }

    /// Like [`Self::start`], with another life of certificates.
    pub async fn start_with_certificates_for(count: usize, certificate_life_s: u64) -> Self {
        // Bind all ports at once, so that they are distinct.
        let held: Vec<TcpListener> = (0..count * 2).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
        let ports: Vec<SocketAddr> = held.iter().map(|listener| listener.local_addr().unwrap()).collect();
        drop(held);
        let member = |n: usize| MemberConfig {
            id: ControllerId(n as u64 + 1),
            name: format!("c{n}").parse().unwrap(),
            grpc: ports[n],
        };
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = Self {
            authority: Authority::load_or_create(&folder.path().join("ca")).unwrap(),
            folder,
            members: (0..count).map(member).collect(),
            rest: ports[count..].to_vec(),
            running: (0..count).map(|_| None).collect(),
            http: pontoon_kit::tls::http_client().build().unwrap(),
            certificate_life_s,
        };
        for node in 0..count {
            let folder = cluster.data(node);
            let name = cluster.members[node].name.to_string();
            cluster.authority.issue(Role::Controller, &name).unwrap().save(&folder.join("tls")).unwrap();
            std::fs::write(folder.join("token"), TOKEN).unwrap();
            cluster.launch(node);
        }
        for node in 0..count {
            until("every controller to know the leader", async || {
                let status = cluster.try_send(node, call::show_status()).await?;
                status["leader"].as_str().map(drop).ok_or(status.to_string())
            })
            .await;
        }
        cluster
    }

    /// Starts one controller on its data.
    pub fn launch(&mut self, node: usize) {
        self.run(node, self.config(node));
    }

    /// Starts one controller with a changed configuration.
    pub fn launch_as(&mut self, node: usize, change: impl FnOnce(&mut Config)) {
        let mut config = self.config(node);
        change(&mut config);
        self.run(node, config);
    }

    /// Adds a controller with a certificate that the cluster did not issue; it joins as a learner.
    pub fn join_one(&mut self) -> usize {
        self.join_as(false)
    }

    /// Like [`Self::join_one`], with this `voter` in its configuration.
    pub fn join_as(&mut self, voter: bool) -> usize {
        let node = self.members.len();
        let held: Vec<TcpListener> = (0..2).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
        let ports: Vec<SocketAddr> = held.iter().map(|listener| listener.local_addr().unwrap()).collect();
        drop(held);
        let (id, name) = (ControllerId(node as u64 + 1), format!("c{node}"));
        self.members.push(MemberConfig { id, name: name.parse().unwrap(), grpc: ports[0] });
        self.rest.push(ports[1]);
        self.running.push(None);
        let folder = self.data(node);
        self.authority.issue(Role::Controller, &name).unwrap().save(&folder.join("tls")).unwrap();
        std::fs::write(folder.join("token"), TOKEN).unwrap();
        self.run(node, Config { join: true, voter, founding: None, ..self.config(node) });
        node
    }

    pub fn config(&self, node: usize) -> Config {
        let folder = self.data(node);
        Config {
            advertise: None,
            fixed_addresses: false,
            join: false,
            voter: true,
            name: self.members[node].name.clone(),
            id: self.members[node].id,
            site: format!("test.{node}").parse().unwrap(),
            data_dir: folder.join("data"),
            rest: self.rest[node],
            rest_advertised: None,
            rest_tls: None,
            grpc: self.members[node].grpc,
            tls_dir: folder.join("tls"),
            token_file: Some(folder.join("token")),
            release_storage: None,
            members: self.members.clone(),
            timing: Default::default(),
            store: Default::default(),
            founding: Some(FoundingConfig {
                ca_dir: self.folder.path().join("ca"),
                cluster: "test".into(),
                certificate_life_s: self.certificate_life_s,
            }),
            base_domain: Some("localhost".into()),
            tcp_ports: (10_000, 10_999),
            acme_dns_hook: None,
            dns_failover: None,
            source_networks: Vec::new(),
            default_catalogues: Default::default(),
            program: None,
        }
    }

    fn run(&mut self, node: usize, config: Config) {
        let shutdown = CancellationToken::new();
        let task = pontoon_kit::spawn(pontoon_controller::run(config, shutdown.clone()));
        self.running[node] = Some((shutdown, task));
    }

    /// Stops one controller and waits for its end.
    pub async fn stop(&mut self, node: usize) {
        let (shutdown, task) = self.running[node].take().expect("a running controller");
        shutdown.cancel();
        task.await.expect("no panic").expect("a controller that ends well");
    }

    /// Waits for a controller to stop by itself; returns the reason.
    pub async fn ended(&mut self, node: usize) -> ControllerError {
        let (_, task) = self.running[node].take().expect("a running controller");
        let ended = tokio::time::timeout(TIMEOUT, task).await.expect("it ends");
        ended.expect("no panic").expect_err("it does not end well by itself")
    }

    /// Stops all running controllers.
    pub async fn stop_all(mut self) {
        for node in 0..self.running.len() {
            if self.running[node].is_some() {
                self.stop(node).await;
            }
        }
    }

    /// Address of a controller's gRPC server.
    pub fn grpc(&self, node: usize) -> SocketAddr {
        self.members[node].grpc
    }

    /// How many controllers there are, running or not.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    pub async fn leader(&self) -> usize {
        until("a leader", async || {
            let node = self.running.iter().position(Option::is_some).ok_or("nothing runs")?;
            let status = self.try_send(node, call::show_status()).await?;
            let leader = status["leader"].as_str().ok_or(status.to_string())?;
            self.members.iter().position(|member| member.name.as_str() == leader).ok_or(status.to_string())
        })
        .await
    }

    /// Whether a blob is on a controller's disk.
    pub fn has_blob(&self, node: usize, digest: &str) -> bool {
        self.blob(node, digest).exists()
    }

    /// Path of a blob at a controller.
    pub fn blob(&self, node: usize, digest: &str) -> PathBuf {
        self.data(node).join("data/blobs").join(&digest[..2]).join(digest)
    }

    fn data(&self, node: usize) -> PathBuf {
        let folder = self.folder.path().join(node.to_string());
        std::fs::create_dir_all(&folder).unwrap();
        folder
    }

    fn request(&self, token: &str, node: usize, call: &Request) -> RequestBuilder {
        let url = format!("http://{}{}", self.rest[node], call.target());
        let request = self.http.request(call.method().parse().unwrap(), url).bearer_auth(token);
        match call.body() {
            Some(json) => request.header("Content-Type", "application/json").body(json.to_vec()),
            None => request,
        }
    }

    /// Sends a call that must succeed. The response stays JSON, so that tests see what programs see.
    pub async fn send(&self, node: usize, call: impl Into<Request>) -> Value {
        let call = call.into();
        self.try_send(node, call.clone()).await.unwrap_or_else(|error| panic!("{call}: {error}"))
    }

    /// The error begins with the status.
    pub async fn try_send(&self, node: usize, call: impl Into<Request>) -> Result<Value, String> {
        self.send_as(TOKEN, node, call).await
    }

    pub async fn send_as(&self, token: &str, node: usize, call: impl Into<Request>) -> Result<Value, String> {
        let body = body_of(self.request(token, node, &call.into())).await?;
        serde_json::from_slice(&body).map_err(|error| error.to_string())
    }

    pub async fn try_bytes(&self, node: usize, call: impl Into<Request>) -> Result<Vec<u8>, String> {
        body_of(self.request(TOKEN, node, &call.into())).await
    }

    pub async fn text(&self, node: usize, call: impl Into<Request>) -> String {
        String::from_utf8(self.try_bytes(node, call).await.unwrap()).unwrap()
    }

    /// A stream that is read line by line.
    pub async fn open(&self, node: usize, call: impl Into<Request>) -> Lines {
        self.open_as(TOKEN, node, call).await
    }

    pub async fn open_as(&self, token: &str, node: usize, call: impl Into<Request>) -> Lines {
        let response = self.request(token, node, &call.into()).send().await.unwrap().error_for_status().unwrap();
        Lines { response, read: Vec::new() }
    }

    /// Folder of a controller's log and snapshots.
    pub fn data_dir(&self, node: usize) -> PathBuf {
        self.data(node).join("data")
    }

    /// Folder of a controller's certificate.
    pub fn tls(&self, node: usize) -> PathBuf {
        self.data(node).join("tls")
    }

    pub async fn upload(&self, node: usize, app: &str, bytes: Vec<u8>) -> Value {
        let upload = call::upload_source(&parsed(app), &UploadQuery::default());
        serde_json::from_slice(&body_of(self.request(TOKEN, node, upload.request()).body(bytes)).await.unwrap())
            .unwrap()
    }
}

/// The body of a successful response.
async fn body_of(request: RequestBuilder) -> Result<Vec<u8>, String> {
    let answer = request.send().await.map_err(|error| error.to_string())?;
    let status = answer.status();
    let bytes = answer.bytes().await.map_err(|error| error.to_string())?;
    if status.is_success() { Ok(bytes.into()) } else { Err(format!("{status}: {}", String::from_utf8_lossy(&bytes))) }
}

/// A name or an id for a call.
pub fn parsed<T: FromStr<Err: Debug>>(text: impl Display) -> T {
    text.to_string().parse().expect("a valid name or id")
}

/// A body for a call. Written as JSON, it also pins the names of the fields.
pub fn from_json<T: DeserializeOwned>(body: Value) -> T {
    serde_json::from_value(body).expect("a valid body")
}

pub fn create_app(name: impl Display) -> Call<App> {
    call::create_app(&CreateApp { name: parsed(name), project: None })
}

/// See [`Cluster::open`].
pub struct Lines {
    response: reqwest::Response,
    read: Vec<u8>,
}

impl Lines {
    pub async fn next_line(&mut self) -> String {
        loop {
            if let Some(end) = self.read.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.read.drain(..=end).collect();
                return String::from_utf8(line).unwrap();
            }
            let part = tokio::time::timeout(Duration::from_secs(20), self.response.chunk()).await.expect("a line");
            self.read.extend(part.unwrap().expect("the answer goes on"));
        }
    }
}
