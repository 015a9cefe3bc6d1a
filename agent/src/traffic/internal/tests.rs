//! Connections between two agents on loopback, with real TLS and a controller that only relays.

use std::net::SocketAddr;

use futures_util::stream::BoxStream;
use pontoon_kit::{Authority, Credentials, Role, rpc, tls};
use pontoon_model::{InternalRoutes, InternalTarget, MemberUse, ServoId};
use pontoon_proto::services::{Agents, AgentsServer, NeighboursServer};
use pontoon_proto::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;
use tonic::{Request, Response, Status, Streaming};

use super::dial::Destination;
use super::gates::Gate;
use super::*;
use crate::bundles::blobs::Blobs;
use crate::data::volumes::Volumes;
use crate::host::frames;
use crate::neighbours;
use crate::runtime::fake::FakeRuntime;
use crate::tunnels::Tunnels;

const SERVO: ServoId = ServoId(1);
const OPEN: Option<Gate> = Some(Gate { epoch: 1, writes: true });
/// Less than the timeout of a connect, and than the time that a connection to a single server lingers.
const AT_ONCE: Duration = Duration::from_millis(1500);
const SOON: Duration = Duration::from_secs(10);

type Out<T> = Result<Response<BoxStream<'static, Result<T, Status>>>, Status>;

struct Relay(Tunnels);

impl Agents for Relay {
    type SessionStream = BoxStream<'static, Result<AgentDirective, Status>>;
    type GetBlobStream = BoxStream<'static, Result<BlobPart, Status>>;
    type TerminalStream = BoxStream<'static, Result<TerminalPart, Status>>;
    type TunnelStream = TunnelAnswer;

    async fn tunnel(&self, request: Request<Streaming<TunnelPart>>) -> Out<TunnelPart> {
        let (TunnelPart::Request(request), tunnel, answer) = Tunnel::serve(request.into_inner()).await? else {
            return Err(Status::invalid_argument("no request"));
        };
        pontoon_kit::spawn(self.0.clone().serve(request.purpose, tunnel));
        Ok(answer)
    }

    async fn session(&self, _: Request<Streaming<AgentMessage>>) -> Out<AgentDirective> {
        Err(Status::unimplemented("only tunnels"))
    }

    async fn get_blob(&self, _: Request<BlobRequest>) -> Out<BlobPart> {
        Err(Status::unimplemented("only tunnels"))
    }

    async fn put_blob(&self, _: Request<Streaming<BlobPart>>) -> Result<Response<BlobStored>, Status> {
        Err(Status::unimplemented("only tunnels"))
    }

    async fn push_log(&self, _: Request<Streaming<LogChunk>>) -> Result<Response<LogPushed>, Status> {
        Err(Status::unimplemented("only tunnels"))
    }

    async fn terminal(&self, _: Request<Streaming<TerminalPart>>) -> Out<TerminalPart> {
        Err(Status::unimplemented("only tunnels"))
    }

    async fn deleted_apps(&self, _: Request<AppList>) -> Result<Response<AppList>, Status> {
        Err(Status::unimplemented("only tunnels"))
    }
}

/// A port at which connections hang until the test serves them, as with a dead host.
async fn port() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

fn app() -> AppName {
    "db".parse().unwrap()
}

fn table(targets: &[InternalTarget]) -> InternalTable {
    let routes =
        InternalRoutes { names: [("db".into(), targets.to_vec())].into(), callers: ["a".parse().unwrap()].into() };
    InternalTable { apps: [(app(), routes)].into() }
}

/// Host `a` has the clients, and host `b` a servo that echoes.
struct Scene {
    a: Arc<Internal>,
    b: Tunnels,
    target: InternalTarget,
    authority: Authority,
    agent: Option<TcpListener>,
    controller: Option<TcpListener>,
    folder: tempfile::TempDir,
}

impl Scene {
    async fn new(member: Option<MemberUse>) -> Self {
        let (authority, folder) = (Authority::create().unwrap(), tempfile::tempdir().unwrap());
        let ((agent, agent_at), (controller, controller_at), (echo, echo_at)) =
            (port().await, port().await, port().await);
        pontoon_kit::spawn(async move {
            while let Ok((stream, _)) = echo.accept().await {
                let (mut reader, mut writer) = stream.into_split();
                pontoon_kit::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
            }
        });
        let runtime = FakeRuntime::new(echo_at.ip());
        runtime.set_endpoints(vec![Endpoint {
            servo: SERVO,
            app: app(),
            ip: echo_at.ip(),
            names: vec![],
            own_network: None,
        }]);
        let runtime: Arc<dyn Runtime> = Arc::new(runtime);
        let [a, b] = ["a", "b"].map(|name| {
            let text = format!(
                "name = {name:?}\nsite = \"east\"\ndata_dir = {:?}\ntls_dir = \"tls\"\ncontrollers = [\"{controller_at}\"]\n\
                 listen_ip = \"127.0.0.1\"",
                folder.path()
            );
            let config: Config = toml::from_str(&text).unwrap();
            let credentials = Credentials::new(authority.issue(Role::Agent, name).unwrap()).unwrap();
            let controllers = Arc::new(Controllers::new(&config, pontoon_relay::Relays::new(&credentials, None).0, None).unwrap());
            Arc::new(Internal::new(&config, Arc::clone(&runtime), controllers, InFlight::default()))
        });
        let probing = Arc::clone(&a);
        pontoon_kit::spawn(async move { probing.probe_unreachable().await });
        let (host, port) = (b.host.clone(), Some(echo_at.port()));
        let target =
            InternalTarget { servo: SERVO, host: host.clone(), agent: Some(agent_at), rank: Some(0), port, member };
        let volumes = Volumes::new(host, folder.path().into(), runtime, CancellationToken::new());
        let (agent, controller) = (Some(agent), Some(controller));
        let upgrader = crate::machines::upgrade::Upgrader { folder: folder.path().join("upgrade") };
        let scene =
            Self { a, b: Tunnels { internal: b, volumes, upgrader }, target, authority, agent, controller, folder };
        scene.set_member(member);
        scene.b.internal.gates.set(SERVO, OPEN);
        scene
    }

    fn set_member(&self, member: Option<MemberUse>) {
        for host in [&self.a, &self.b.internal] {
            host.set_table(table(&[InternalTarget { member, ..self.target.clone() }]));
        }
    }

    fn server(&self) -> (neighbours::Server, Credentials) {
        let b = &self.b.internal;
        let blobs = Arc::new(Blobs::new(self.folder.path().join("blobs"), Arc::clone(&b.controllers)).unwrap());
        let server = neighbours::Server::new(b.host.clone(), blobs, Arc::clone(&b.controllers), Some(self.b.clone()));
        (server, b.controllers.credentials.clone())
    }

    fn start_agent(&mut self) {
        let (callbacks, board) = (tokio::sync::mpsc::channel(1).1, watch::channel(Arc::default()).1);
        pontoon_kit::spawn(self.server().0.run(self.agent.take(), callbacks, board, CancellationToken::new()));
    }

    /// It only speaks gRPC.
    fn start_released_agent(&mut self) {
        let (server, credentials) = self.server();
        let incoming = tls::incoming(self.agent.take().unwrap(), credentials);
        let server = rpc::server(pontoon_enrol::needs).add_service(NeighboursServer::new(server));
        pontoon_kit::spawn(server.serve_with_incoming(incoming));
    }

    fn start_controller(&mut self) {
        let credentials = Credentials::new(self.authority.issue(Role::Controller, "1").unwrap()).unwrap();
        let incoming = tls::incoming(self.controller.take().unwrap(), credentials);
        let server = rpc::server(pontoon_enrol::needs).add_service(AgentsServer::new(Relay(self.b.clone())));
        pontoon_kit::spawn(server.serve_with_incoming(incoming));
    }

    async fn client(&self) -> Client {
        let (listener, address) = port().await;
        let (client, a) = (TcpStream::connect(address).await.unwrap(), Arc::clone(&self.a));
        let (accepted, _) = listener.accept().await.unwrap();
        pontoon_kit::spawn(
            async move { a.connect(accepted, Destination { app: &app(), name: "db", port: 5432 }).await },
        );
        Client(client)
    }
}

struct Client(TcpStream);

impl Client {
    async fn is_answered(&mut self, within: Duration) -> bool {
        self.0.write_u8(7).await.is_ok() && matches!(timeout(within, self.0.read_u8()).await, Ok(Ok(7)))
    }

    async fn is_closed(&mut self, within: Duration) -> bool {
        timeout(within, self.0.read_to_end(&mut Vec::new())).await.is_ok()
    }
}

#[tokio::test]
async fn replication_leaves_a_detour_and_a_client_keeps_its_connection() {
    for member in [MemberUse::Replicate, MemberUse::Write] {
        let mut scene = Scene::new(Some(member)).await;
        scene.start_controller();
        let mut client = scene.client().await;
        assert!(client.is_answered(SOON).await && !client.is_closed(AT_ONCE).await, "through the controller");
        scene.start_agent();
        timeout(SOON, scene.a.until_reachable(&scene.target.host)).await.unwrap();
        assert_eq!(client.is_closed(AT_ONCE).await, member == MemberUse::Replicate);
    }
}

#[tokio::test]
async fn after_a_failure_the_direct_way_works_at_once_while_the_controllers_hang() {
    let mut scene = Scene::new(Some(MemberUse::Replicate)).await;
    scene.a.unreachable.send_replace([scene.target.host.clone()].into());
    scene.start_agent();
    let mut client = scene.client().await;
    assert!(client.is_answered(AT_ONCE).await && !client.is_closed(AT_ONCE).await);
}

#[tokio::test]
async fn a_released_agent_is_reached_directly() {
    let mut scene = Scene::new(None).await;
    scene.start_released_agent();
    assert!(scene.client().await.is_answered(SOON).await);
}

#[tokio::test]
async fn only_an_agent_gets_a_tunnel_and_only_in_its_own_name() {
    let mut scene = Scene::new(None).await;
    scene.start_agent();
    let InternalTarget { host, agent, port, .. } = scene.target.clone();
    for (role, name, is_accepted) in [(Role::Agent, "a", true), (Role::Agent, "c", false), (Role::Balancer, "a", false)]
    {
        let credentials = Credentials::new(scene.authority.issue(role, name).unwrap()).unwrap();
        let dialling = tls::dial_with(frames::PROTOCOL, agent.unwrap(), Role::Agent, "b", &credentials);
        let purpose = Purpose::Connect { from: "a".parse().unwrap(), servo: SERVO, port: port.unwrap(), member: None };
        let request = TunnelPart::Request(TunnelRequest { host: host.clone(), purpose });
        let opening = async { frames::call(dialling.await?.unwrap(), request).await?.accepted().await };
        assert_eq!(opening.await.is_ok(), is_accepted, "{role} {name}");
    }
}

#[tokio::test]
async fn a_held_connection_leaves_a_dead_host_when_the_table_changes() {
    let mut scene = Scene::new(Some(MemberUse::Write)).await;
    scene.start_agent();
    let (_dead, at) = port().await;
    let dead =
        InternalTarget { servo: ServoId(2), host: "c".parse().unwrap(), agent: Some(at), ..scene.target.clone() };
    scene.a.set_table(table(&[dead]));
    let mut client = scene.client().await;
    assert!(!client.is_answered(Duration::from_millis(100)).await);
    scene.set_member(Some(MemberUse::Write));
    assert!(client.is_answered(AT_ONCE).await);
}

#[tokio::test]
async fn clients_are_held_until_the_gate_opens() {
    for member in [MemberUse::Write, MemberUse::Read] {
        let mut scene = Scene::new(Some(member)).await;
        scene.start_agent();
        scene.b.internal.gates.set(SERVO, None);
        let mut client = scene.client().await;
        assert!(!client.is_answered(AT_ONCE).await);
        scene.b.internal.gates.set(SERVO, OPEN);
        assert!(client.is_answered(AT_ONCE).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_retired_agent_follows_the_next_one_beside_the_gates_of_containers() {
    let scene = Scene::new(Some(MemberUse::Write)).await;
    for folder in ["gates", "start-gates"] {
        std::fs::create_dir(scene.folder.path().join(folder)).unwrap();
    }
    let (retired, next) = (&scene.a, &scene.b.internal);
    let _connection = retired.retirement.hold();
    let mut gates = retired.gates.subscribe();
    tokio::select! {
        () = next.save_gates() => unreachable!(),
        ended = retired.follow_successor() => panic!("the connection is closed: {ended:?}"),
        followed = timeout(Duration::from_secs(60), gates.wait_for(|all| all.get(&SERVO).copied() == OPEN)) => {
            assert!(followed.is_ok());
        }
    }
}

#[tokio::test]
async fn a_connection_survives_when_its_server_becomes_a_member_and_then_follows_table_and_gate() {
    for by_gate in [false, true] {
        let mut scene = Scene::new(None).await;
        scene.start_agent();
        scene.b.internal.gates.set(SERVO, None);
        let mut client = scene.client().await;
        assert!(client.is_answered(SOON).await);
        scene.set_member(Some(MemberUse::Write));
        sleep(Duration::from_millis(50)).await;
        scene.b.internal.gates.set(SERVO, OPEN);
        assert!(client.is_answered(SOON).await);
        match by_gate {
            true => scene.b.internal.gates.set(SERVO, None),
            false => scene.a.set_table(table(&[])),
        }
        assert!(client.is_closed(AT_ONCE).await, "by gate: {by_gate}");
    }
}

#[tokio::test]
async fn hosts_of_members_that_do_not_answer_are_named() {
    let mut scene = Scene::new(Some(MemberUse::Replicate)).await;
    scene.start_agent();
    let (_dead, dead) = port().await;
    let on = |host: &str, agent| InternalTarget { host: host.parse().unwrap(), agent, ..scene.target.clone() };
    scene.a.set_table(table(&[
        on("a", None),
        on("b", scene.target.agent),
        on("dead", Some(dead)),
        on("no-port", None),
        on("same-address", scene.target.agent),
        InternalTarget { member: None, ..on("no-member", None) },
    ]));
    let named = scene.a.unreachable_hosts(&app()).await;
    assert_eq!(named.iter().map(HostName::as_str).collect::<Vec<_>>(), ["dead", "no-port", "same-address"]);
}
