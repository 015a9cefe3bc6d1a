//! Connections between two agents on loopback, with real TLS and a controller that only relays.

use std::net::SocketAddr;

use futures_util::StreamExt;
use pontoon_kit::{Authority, Credentials, Role, tls};
use pontoon_model::{InternalRoutes, InternalTarget, MemberUse, ServoId};
use pontoon_proto::network::Callee;
use pontoon_proto::*;
use pontoon_relay::{RelayServer, Relays};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{Receiver, channel};
use tokio::time::sleep;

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
    /// The connections that `b` makes when a relay asks for them.
    callbacks: Option<Receiver<TcpStream>>,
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
        let [(a, _), (b, callbacks)] = ["a", "b"].map(|name| {
            let text = format!(
                "name = {name:?}\nsite = \"east\"\ndata_dir = {:?}\ntls_dir = \"tls\"\ncontrollers = [\"{controller_at}\"]\n\
                 listen_ip = \"127.0.0.1\"",
                folder.path()
            );
            let config: Config = toml::from_str(&text).unwrap();
            let credentials = Credentials::new(authority.issue(Role::Agent, name).unwrap()).unwrap();
            let (relays, callbacks) = Relays::new(&credentials, None);
            let controllers = Arc::new(Controllers::new(&config, relays, None).unwrap());
            (Arc::new(Internal::new(&config, Arc::clone(&runtime), controllers, InFlight::default())), callbacks)
        });
        let probing = Arc::clone(&a);
        pontoon_kit::spawn(async move { probing.probe_unreachable().await });
        let (host, port) = (b.host.clone(), Some(echo_at.port()));
        let target =
            InternalTarget { servo: SERVO, host: host.clone(), agent: Some(agent_at), rank: Some(0), port, member };
        let volumes = Volumes::new(host, folder.path().into(), runtime, CancellationToken::new());
        let (agent, controller, callbacks) = (Some(agent), Some(controller), Some(callbacks));
        let upgrader = crate::machines::upgrade::Upgrader { folder: folder.path().join("upgrade") };
        let scene = Self {
            a,
            b: Tunnels { internal: b, volumes, upgrader },
            target,
            authority,
            agent,
            controller,
            callbacks,
            folder,
        };
        scene.set_member(member);
        scene.b.internal.gates.set(SERVO, OPEN);
        scene
    }

    fn set_member(&self, member: Option<MemberUse>) {
        for host in [&self.a, &self.b.internal] {
            host.set_table(table(&[InternalTarget { member, ..self.target.clone() }]));
        }
    }

    fn serve(&self, listener: Option<TcpListener>, callbacks: Receiver<TcpStream>) {
        let b = &self.b.internal;
        let blobs = Arc::new(Blobs::new(self.folder.path().join("blobs"), Arc::clone(&b.controllers)).unwrap());
        let server = neighbours::Server::new(b.host.clone(), blobs, Arc::clone(&b.controllers), Some(self.b.clone()));
        let board = watch::channel(Arc::default()).1;
        pontoon_kit::spawn(server.run(listener, callbacks, board, CancellationToken::new()));
    }

    fn start_agent(&mut self) {
        let listener = self.agent.take();
        self.serve(listener, channel(1).1);
    }

    /// Returns once the controller relays from `a` to `b`.
    async fn start_controller(&mut self) {
        let credentials = Credentials::new(self.authority.issue(Role::Controller, "1").unwrap()).unwrap();
        let (listener, callbacks) = (self.controller.take().unwrap(), self.callbacks.take().unwrap());
        let (address, server) = (listener.local_addr().unwrap(), RelayServer::new(CancellationToken::new()));
        pontoon_kit::spawn(server.incoming(listener, channel(1).1, credentials).for_each(async |_| ()));
        self.serve(None, callbacks);
        for host in [&self.a, &self.b.internal] {
            host.controllers.relays.answer_as(Some(Callee::Agent(host.host.clone())));
            pontoon_kit::spawn(host.controllers.relays.clone().run(move || vec![address]));
        }
        let b = Callee::Agent(self.target.host.clone());
        let relaying = async {
            while self.a.controllers.relays.relayed(&b, None).await.is_err() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(SOON, relaying).await.unwrap();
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
        scene.start_controller().await;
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
