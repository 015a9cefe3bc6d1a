//! For the tests of all features: the API as a function from request to response, with the consensus of a single
//! controller.

use std::fmt::{Debug, Display};
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::{Body, Bytes};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::BodyExt;
use pontoon_api::endpoint::client;
use pontoon_api::query::UploadQuery;
use pontoon_api::{App, Call, CreateApp, ErrorCode, call};
use pontoon_consensus::joining::members::Members;
use pontoon_consensus::{Compaction, Consensus, ConsensusConfig, Member, Timing};
use pontoon_core::{Command, State, command};
use pontoon_kit::{Authority, CancellationToken, Credentials, Role};
use pontoon_model::{ControllerId, ControllerName, Digest};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::access::first_token::FirstToken;
use crate::audit::AuditLog;
use crate::blobs::{BlobStore, Fetcher, Replicator};
use crate::builds::download::Downloads;
use crate::builds::git::Repositories;
use crate::history::History;
use crate::leader::{LeaderTask, Runner, WaitReasons};
use crate::network::Network;
use crate::rest::extract::{Key, state_at};
use crate::rest::state_copy::StateCopy;
use crate::rest::token_uses::TokenUses;
use crate::rest::{Api, ApiParts, Cluster, Failures, Limits, Rest, TokenHash};
use crate::router::{self, Shared};
use crate::sealing::{SealingKeeper, SealingKeys};
use crate::sessions::requests::RequestStats;
use crate::sessions::usage::UsageReports;
use crate::sessions::{AgentDirectory, ConnectedMachines, Heartbeats, Logs, Tails, Terminals, Tunnels};
use crate::tasks::Tasks;

/// The client's address.
pub(crate) const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

pub(crate) const TOKEN: &str = "a token for tests only";

/// For electing the only controller: half a second, or several on a busy machine.
pub(crate) const ELECTED: Duration = Duration::from_secs(20);

pub(crate) struct Fixture {
    pub(crate) app: Rest,
    pub(crate) api: Api,
    pub(crate) folder: tempfile::TempDir,
    pub(crate) shutdown: CancellationToken,
    tasks: Mutex<Tasks>,
}

impl Fixture {
    pub(crate) async fn until_newest_level(&self) {
        let mut feed = self.api.cluster.feed.clone();
        while feed.look(|state| state.feature_level()) < pontoon_core::level::NEWEST {
            tokio::time::timeout(ELECTED, feed.changed()).await.expect("the level rises");
        }
    }

    pub(crate) async fn start() -> Self {
        let fixture = Self::start_with(None).await;
        fixture.until_newest_level().await;
        fixture
    }

    /// A cluster that has just been upgraded from the version with this feature level.
    pub(crate) async fn upgraded_from(level: u32) -> Self {
        let mut state = State::default().at_level(level);
        state.skip(1);
        Self::start_with(Some(state)).await
    }

    pub(crate) async fn start_with(state: Option<State>) -> Self {
        Self::launch(state, None).await
    }

    /// Its handlers read and change only `copy`.
    pub(crate) async fn around(copy: &StateCopy) -> Self {
        Self::launch(None, Some(copy)).await
    }

    async fn launch(state: Option<State>, copy: Option<&StateCopy>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let identity = Authority::create().unwrap().issue(Role::Controller, "a").unwrap();
        let (id, name): (_, ControllerName) = (ControllerId(1), "a".parse().unwrap());
        // Nothing listens on this address: a single controller connects to no other.
        let grpc = SocketAddr::from(([127, 0, 0, 1], 1));
        let member = Member { id, name: name.clone(), grpc };
        if let Some(state) = state {
            pontoon_consensus::seed(folder.path(), std::slice::from_ref(&member), &state).unwrap();
        }
        let credentials = Credentials::new(identity).unwrap();
        let started = Consensus::start(ConsensusConfig {
            id,
            name: name.clone(),
            data_dir: folder.path().to_owned(),
            members: vec![member],
            credentials: credentials.clone(),
            timing: Timing::lan(),
            auto_timing: false,
            joins: false,
            fixed_addresses: false,
            remembered: Vec::new(),
            was_member: false,
            compaction: Compaction::default(),
        });
        let (consensus, _service) = started.await.unwrap();
        let mut leadership = consensus.leadership();
        tokio::time::timeout(ELECTED, leadership.wait_for(|now| now.leading)).await.expect("elected").unwrap();
        let (peers, config_name) = (consensus.peers(), name.clone());
        let store = BlobStore::open(folder.path()).unwrap();
        let (shutdown, sealing) = (CancellationToken::new(), SealingKeys::open(folder.path()).unwrap());
        let keeper = SealingKeeper {
            own: id,
            keys: sealing.clone(),
            feed: consensus.feed(),
            proposer: consensus.proposer(),
            reads: consensus.reads(),
            leadership: consensus.leadership(),
            peers: peers.clone(),
        };
        pontoon_kit::spawn(keeper.run(shutdown.clone()));
        let cluster = Cluster::new(&consensus, sealing, ConnectedMachines::default());
        let api = Api::new(ApiParts {
            network: Network::new(name.clone(), &credentials, shutdown.clone()).0,
            name,
            token: Some(TokenHash::of(TOKEN)),
            uses: TokenUses::default(),
            failures: Failures::default().into(),
            audit: AuditLog::open(folder.path(), "a".parse().unwrap()).unwrap(),
            cluster: copy.map(|copy| cluster.around(copy)).unwrap_or(cluster),
            leadership: consensus.leadership(),
            members: Members {
                own: config_name,
                id,
                queue: consensus.membership(),
                leadership: consensus.leadership(),
                peers: peers.clone(),
            },
            data_dir: folder.path().to_owned(),
            tunnels: Tunnels::new(AgentDirectory::default(), consensus.feed(), credentials),
            consensus: Arc::new(consensus),
            fetcher: Fetcher::new(store.clone(), peers.clone()),
            replicator: Replicator::new(store.clone(), peers.clone()),
            store,
            logs: Logs::new(AgentDirectory::default(), peers.clone()),
            terminals: Terminals::new(AgentDirectory::default(), peers.clone()),
            requests: RequestStats::default(),
            usage: UsageReports::default(),
            history: History::new(folder.path()),
            tails: Tails::new(peers),
            heartbeats: Heartbeats::default(),
            wait_reasons: WaitReasons::default(),
            limits: Limits::default(),
            tcp_ports: (10_000, 10_999),
            acme_by_dns: false,
            voter: true,
            shutdown: shutdown.clone(),
        });
        let app = router::rest(Shared {
            guesses: Default::default(),
            api: api.clone(),
            scaling: Default::default(),
            repositories: Repositories::new(folder.path(), Some(folder.path().join("pontoon"))),
            // For the servers of tests. 127.0.0.1 is refused, like any private address.
            downloads: Downloads::new(&[parsed("127.0.0.2")]),
            problem_times: Default::default(),
        });
        Self { app, api, folder, shutdown, tasks: Mutex::default() }
    }

    /// Runs a leader task for as long as the fixture exists.
    pub(crate) fn lead(&self, task: impl LeaderTask) {
        let (leadership, stopping) = (self.api.leadership.clone(), self.shutdown.clone());
        Runner { tasks: &mut self.tasks.lock().unwrap(), feed: self.api.cluster.feed.clone(), leadership, stopping }
            .add(task);
    }

    pub(crate) async fn send(&self, request: Request<Body>) -> (StatusCode, Bytes) {
        let answer = self.app.answer(request, HERE).await;
        let status = answer.status();
        (status, answer.into_body().collect().await.unwrap().to_bytes())
    }

    /// Sends a typed call. The response stays JSON, so that tests see what programs see.
    pub(crate) async fn run(&self, call: impl Into<client::Request>) -> (u16, Value) {
        let request = call.into();
        let body = request.body().map(|json| serde_json::from_slice::<Value>(json).unwrap());
        self.call(request.method().parse().unwrap(), request.target(), body).await
    }

    /// Sends any request: for tests of what a typed call cannot express, such as an invalid body.
    pub(crate) async fn call(&self, method: Method, path: &str, body: impl Into<Option<Value>>) -> (u16, Value) {
        let mut request = Request::builder().method(method).uri(path).header(AUTHORIZATION, format!("Bearer {TOKEN}"));
        let body = match body.into() {
            Some(body) => {
                request = request.header(CONTENT_TYPE, "application/json");
                Body::from(body.to_string())
            }
            None => Body::empty(),
        };
        let (status, bytes) = self.send(request.body(body).unwrap()).await;
        (status.as_u16(), serde_json::from_slice(&bytes).unwrap_or_else(|_| panic!("{path}: not JSON: {bytes:?}")))
    }

    pub(crate) async fn upload(&self, app: &str, bytes: Vec<u8>) -> (u16, Value) {
        let upload = call::upload_source(&parsed(app), &UploadQuery::default()).into_request();
        let request = Request::post(upload.target()).header(AUTHORIZATION, format!("Bearer {TOKEN}"));
        let (status, body) = self.send(request.body(Body::from(bytes)).unwrap()).await;
        (status.as_u16(), serde_json::from_slice(&body).unwrap())
    }

    /// Files below `blobs`, whole or partial.
    pub(crate) fn stored(&self) -> usize {
        fn files(folder: &std::path::Path) -> usize {
            std::fs::read_dir(folder)
                .unwrap()
                .map(|entry| entry.unwrap().path())
                .fold(0, |sum, path| if path.is_dir() { sum + files(&path) } else { sum + 1 })
        }
        files(&self.folder.path().join("blobs"))
    }
}

/// A name or an id for a call.
pub(crate) fn parsed<T: FromStr<Err: Debug>>(text: impl Display) -> T {
    text.to_string().parse().expect("a valid name or id")
}

/// A body for a call. Written as JSON, it also pins the names of the fields.
pub(crate) fn from_json<T: DeserializeOwned>(body: Value) -> T {
    serde_json::from_value(body).expect("a valid body")
}

pub(crate) fn create_app(name: impl Display) -> Call<App> {
    call::create_app(&CreateApp { name: parsed(name), project: None })
}

pub(crate) fn code(answer: &(u16, Value)) -> (u16, &str) {
    (answer.0, answer.1["error"]["code"].as_str().unwrap_or("no error"))
}

pub(crate) fn archive(files: &[(&str, &str)]) -> Vec<u8> {
    let mut tar = tar::Builder::new(flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast()));
    for (path, text) in files {
        let mut header = tar::Header::new_ustar();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        tar.append_data(&mut header, path, text.as_bytes()).unwrap();
    }
    tar.into_inner().unwrap().finish().unwrap()
}

impl Fixture {
    pub(crate) async fn answer(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
    ) -> axum::response::Response {
        let mut request = Request::builder().method(method).uri(path).header(AUTHORIZATION, format!("Bearer {TOKEN}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        self.app.answer(request.body(Body::empty()).unwrap(), HERE).await
    }

    pub(crate) async fn label(&self, value: &str) -> u64 {
        let body = json!({"set": {"team": value}});
        self.run(call::change_labels(&parsed("site"), &from_json(body))).await.1["index"].as_u64().expect("an index")
    }
}

pub(crate) fn header<'a>(answer: &'a axum::response::Response, name: &str) -> Option<&'a str> {
    answer.headers().get(name).map(|value| value.to_str().unwrap())
}

/// A client of an event stream, with what it has read so far.
pub(crate) struct Events {
    pub(crate) body: Body,
    pub(crate) text: String,
}

impl Events {
    pub(crate) async fn open(api: &Fixture, query: &str, headers: &[(&str, &str)]) -> Self {
        let answer = api.answer(Method::GET, &format!("/v1/events{query}"), headers).await;
        assert_eq!((answer.status(), header(&answer, "content-type")), (StatusCode::OK, Some("text/event-stream")));
        Self { body: answer.into_body(), text: String::new() }
    }

    /// The next event: its id, its name, its data.
    pub(crate) async fn next(&mut self) -> (Option<u64>, String, Value) {
        loop {
            if let Some((event, rest)) = self.text.split_once("\n\n") {
                let field = |name: &str| event.lines().find_map(|line| line.strip_prefix(name)).map(str::to_owned);
                let id = field("id: ").map(|id| id.parse().unwrap());
                let found = field("event: ").map(|name| (id, name, field("data: ").unwrap()));
                self.text = rest.to_owned();
                if let Some((id, name, data)) = found {
                    return (id, name, serde_json::from_str(&data).unwrap());
                }
                continue;
            }
            let frame = tokio::time::timeout(ELECTED, self.body.frame()).await.expect("an event").unwrap().unwrap();
            self.text.push_str(std::str::from_utf8(frame.data_ref().unwrap()).unwrap());
        }
    }
}

pub(crate) struct Answered {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Value,
}

impl Answered {
    pub(crate) fn code(&self) -> &str {
        self.body["error"]["code"].as_str().unwrap_or("no error")
    }

    pub(crate) fn message(&self) -> &str {
        self.body["error"]["message"].as_str().unwrap_or_default()
    }
}

impl Fixture {
    /// Creates the apps `shop` and `blog`, after the token of `token_file` is committed.
    pub(crate) async fn with_apps() -> Self {
        let api = Self::start().await;
        for app in ["shop", "blog"] {
            assert_eq!(api.run(create_app(app)).await.0, 200);
        }
        let (mut feed, proposer) = (api.api.cluster.feed.clone(), api.api.cluster.proposer.clone());
        api.lead(FirstToken { hash: TokenHash::of(TOKEN).digest(), link: None, feed: feed.clone(), proposer });
        while !feed.look(State::has_api_tokens) {
            tokio::time::timeout(ELECTED, feed.changed()).await.expect("a first token");
        }
        api
    }

    /// Its agent runs as root, and never reports.
    pub(crate) async fn add_host(&self, name: &str, site: &str) {
        use pontoon_model::{Capacity, CpuMillis, HostFacts, Incarnation, MemoryBytes, RuntimeKind};

        let capacity = Capacity { memory: MemoryBytes::mib(4096), cpu: CpuMillis(2000) };
        let incarnation = Incarnation(1);
        let host = command::RegisterHost {
            name: parsed(name),
            site: parsed(site),
            incarnation,
            capacity,
            runtime: RuntimeKind::Docker,
        };
        self.api.cluster.propose(Key::none(), host).await.unwrap();
        let facts = HostFacts {
            architecture: Some(parsed("amd64")),
            instance: Some(Digest::of(name.as_bytes())),
            privileged: true,
            ..HostFacts::default()
        };
        let describe = command::DescribeHost { host: parsed(name), incarnation, facts };
        self.api.cluster.propose(Key::none(), describe).await.unwrap();
    }

    /// Creates a token; returns its id and text.
    pub(crate) async fn token(&self, scopes: &[&str], ttl: Option<Duration>) -> (String, String) {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let token = format!("a token of a test {}", NUMBER.fetch_add(1, Ordering::Relaxed));
        let hash = Digest::of(token.as_bytes());
        let scopes = scopes.iter().map(|scope| scope.parse().unwrap()).collect();
        let command = command::CreateApiToken { hash, name: "test".into(), scopes, ttl };
        let (outcomes, index) = self.api.cluster.propose_all(Key::none(), vec![Command::from(command)]).await.unwrap();
        outcomes[0].as_ref().unwrap();
        let state = state_at(&self.api.cluster.feed, index).await.unwrap();
        (state.api_token_of(&hash).unwrap().id.to_string(), token)
    }

    /// Sends a request from `from`, with or without a token.
    pub(crate) async fn ask(
        &self,
        method: &str,
        path: &str,
        token: Option<&str>,
        body: Option<Value>,
        from: IpAddr,
    ) -> Answered {
        let answer = self.open(method, path, token, body, from).await;
        let (parts, body) = answer.into_parts();
        let bytes = body.collect().await.unwrap().to_bytes();
        // Git gets only the message of an error.
        let of_git = |code: &ErrorCode| json!({"error": {"code": code, "message": String::from_utf8_lossy(&bytes)}});
        let text = || parts.extensions.get().map_or(Value::Null, of_git);
        let body = serde_json::from_slice(&bytes).unwrap_or_else(|_| text());
        Answered { status: parts.status.as_u16(), headers: parts.headers, body }
    }

    /// Like [`Self::ask`], but leaves the body to be read.
    pub(crate) async fn open(
        &self,
        method: &str,
        path: &str,
        token: Option<&str>,
        body: Option<Value>,
        from: IpAddr,
    ) -> axum::response::Response {
        let mut request = Request::builder().method(method).uri(path);
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        let body = body.map_or_else(Body::empty, |body| Body::from(body.to_string()));
        let request = request.header(CONTENT_TYPE, "application/json").body(body).unwrap();
        self.app.answer(request, from).await
    }

    pub(crate) fn state(&self) -> Arc<State> {
        self.api.cluster.feed.snapshot()
    }
}

impl Fixture {
    /// Every changed row in a token's event stream, up to the label `last`.
    pub(crate) async fn events(&self, token: &str) -> Vec<Value> {
        let answer = self.open("GET", "/v1/events?from=0", Some(token), None, HERE).await;
        let mut events = Events { body: answer.into_body(), text: String::new() };
        let mut changes = Vec::new();
        loop {
            let (_, _, data) = events.next().await;
            changes.extend(data["changes"].as_array().unwrap().clone());
            if changes.iter().any(|change| change["row"]["labels"]["last"] == "one") {
                return changes;
            }
        }
    }
}
