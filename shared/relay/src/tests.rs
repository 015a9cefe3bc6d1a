//! Real relays and machines on loopback. A machine "behind NAT" has no listener, and an address at which nothing or another machine
//! answers.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use pontoon_kit::{Authority, CancellationToken, Credentials, Role, tls};
use pontoon_proto::network::{Callee, Ticket, Way};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::*;

const PATIENCE: Duration = Duration::from_secs(20);
/// Nothing listens on port 1.
const NOWHERE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

struct Cluster(Authority);

struct Controller {
    address: SocketAddr,
    server: RelayServer,
    relays: Relays,
    stop: CancellationToken,
}

/// Greets each connection with `name`, and then echoes it.
fn echo(
    name: &str,
    connections: impl futures_util::Stream<Item = io::Result<tls::Stream>>,
) -> impl Future<Output = ()> {
    let name = name.to_owned();
    connections.for_each(move |stream| {
        let name = name.clone();
        pontoon_kit::spawn(async move {
            let (mut reader, mut writer) = tokio::io::split(stream?);
            writer.write_all(&name.as_bytes()[..1]).await?;
            tokio::io::copy(&mut reader, &mut writer).await?;
            writer.shutdown().await
        });
        std::future::ready(())
    })
}

async fn until<T>(mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let trying = async {
        loop {
            match attempt().await {
                Some(done) => return done,
                None => sleep(Duration::from_millis(10)).await,
            }
        }
    };
    timeout(PATIENCE, trying).await.expect("in time")
}

fn agent(name: &str) -> Callee {
    Callee::Agent(name.parse().unwrap())
}

impl Cluster {
    fn new() -> Self {
        Self(Authority::create().unwrap())
    }

    fn credentials(&self, role: Role, name: &str) -> Credentials {
        Credentials::new(self.0.issue(role, name).unwrap()).unwrap()
    }

    async fn controller(&self, name: &'static str, others: &[SocketAddr]) -> Controller {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, stop, others) = (listener.local_addr().unwrap(), CancellationToken::new(), others.to_vec());
        let (server, credentials) = (RelayServer::new(stop.clone()), self.credentials(Role::Controller, name));
        let (relays, callbacks) = Relays::new(&credentials, Some(server.clone()));
        pontoon_kit::spawn(
            stop.clone().run_until_cancelled_owned(echo(name, server.incoming(listener, callbacks, credentials))),
        );
        pontoon_kit::spawn(relays.clone().run(move || others.clone()));
        Controller { address, server, relays, stop }
    }

    /// A machine that only dials out, with the certificate of `name`, which greets with `greeting`.
    fn behind_nat(
        &self,
        (role, name): (Role, &str),
        callee: Callee,
        greeting: &'static str,
        relays_at: &[SocketAddr],
    ) -> Relays {
        let (credentials, relays_at) = (self.credentials(role, name), relays_at.to_vec());
        let (relays, callbacks) = Relays::new(&credentials, None);
        relays.answer_as(Some(callee));
        let extras = tls::Extras { callbacks: Some(callbacks), ..tls::Extras::default() };
        pontoon_kit::spawn(echo(greeting, tls::incoming_with(extras, None, credentials)));
        pontoon_kit::spawn(relays.clone().run(move || relays_at.clone()));
        relays
    }

    fn host(&self, name: &'static str, relays_at: &[SocketAddr]) -> Relays {
        self.behind_nat((Role::Agent, name), agent(name), name, relays_at)
    }
}

/// Who answers, and on which way.
async fn greeting(from: &Relays, callee: &Callee, address: SocketAddr) -> Option<(char, Way)> {
    let (mut stream, way) = from.dial(callee, Some(address), None).await.ok()?;
    Some((stream.read_u8().await.ok()?.into(), way))
}

#[tokio::test]
async fn two_machines_behind_nat_exchange_data_through_a_relay_and_then_through_the_other() {
    let cluster = Cluster::new();
    let relays = [cluster.controller("a", &[]).await, cluster.controller("b", &[]).await];
    let addresses = [relays[0].address, relays[1].address];
    let (x, _y) = (cluster.host("x", &addresses), cluster.host("y", &addresses));
    let (stream, way) = until(async || x.dial(&agent("y"), Some(NOWHERE), None).await.ok()).await;
    let (sent, (mut reader, mut writer)) =
        ((0..3_000_000_u32).map(|at| (at % 251) as u8).collect::<Vec<_>>(), tokio::io::split(stream));
    let mut received = Vec::new();
    let sending = async {
        writer.write_all(&sent).await?;
        writer.shutdown().await
    };
    tokio::try_join!(sending, reader.read_to_end(&mut received)).unwrap();
    assert!(received[0] == b'y' && received[1..] == sent, "the answer arrives after a half-close");

    let (used, other) = if way == Way::Relayed("a".into()) { (0, "b") } else { (1, "a") };
    relays[used].stop.cancel();
    until(async || greeting(&x, &agent("y"), NOWHERE).await.filter(|got| *got == ('y', Way::Relayed(other.into()))))
        .await;
    assert!(x.dial(&agent("nobody"), Some(NOWHERE), None).await.is_err());
}

#[tokio::test]
async fn the_address_is_used_if_the_right_machine_has_it() {
    let cluster = Cluster::new();
    let relay = cluster.controller("a", &[]).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    pontoon_kit::spawn(echo("n", tls::incoming(listener, cluster.credentials(Role::Agent, "near"))));
    let (x, _far) = (cluster.host("x", &[relay.address]), cluster.host("far", &[relay.address]));
    assert_eq!(greeting(&x, &agent("near"), address).await, Some(('n', Way::Direct)));
    // It has the same private address in another home.
    assert_eq!(until(async || greeting(&x, &agent("far"), address).await).await, ('f', Way::Relayed("a".into())));
}

#[tokio::test]
async fn grpc_reaches_a_controller_behind_nat_from_a_relay_and_from_others() {
    let cluster = Cluster::new();
    let a = cluster.controller("a", &[NOWHERE]).await;
    let _c = cluster.behind_nat((Role::Controller, "c"), Callee::Controller(NOWHERE), "c", &[a.address]);
    for (from, way) in [(a.relays.clone(), Way::Reverse), (cluster.host("x", &[a.address]), Way::Relayed("a".into()))] {
        // `meet` connects as a gRPC channel does.
        until(async || tls::meet(NOWHERE, Role::Controller, from.credentials()).await.ok()).await;
        assert_eq!(from.way_to_controller(NOWHERE), way);
    }
}

#[tokio::test]
async fn neither_another_machine_nor_a_later_clone_takes_the_calls_of_a_host() {
    let cluster = Cluster::new();
    let relay = cluster.controller("a", &[]).await;
    let at = [relay.address];
    let _liar = cluster.behind_nat((Role::Agent, "liar"), agent("y"), "l", &at);
    let _other_role = cluster.behind_nat((Role::Balancer, "y"), agent("y"), "b", &at);
    let (x, _y) = (cluster.host("x", &at), cluster.host("y", &at));
    let present = || relay.server.machines().iter().filter(|one| one.presence.callee == Some(agent("y"))).count();
    until(async || (present() == 1).then_some(())).await;
    let _clone = cluster.behind_nat((Role::Agent, "y"), agent("y"), "c", &at);
    until(async || (present() == 2).then_some(())).await;
    assert_eq!(until(async || greeting(&x, &agent("y"), NOWHERE).await).await.0, 'y');
}

#[tokio::test]
async fn a_connection_without_a_valid_ticket_is_closed() {
    let relay = Cluster::new().controller("a", &[]).await;
    let mut http = TcpStream::connect(relay.address).await.unwrap();
    http.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    for mut stream in [http, socket::redeem(relay.address, Ticket([7; 16])).await.unwrap()] {
        assert!(timeout(PATIENCE, stream.read_u8()).await.unwrap().is_err());
    }
}

#[tokio::test]
async fn an_early_answer_passes_and_a_reset_is_no_regular_end() {
    let pair = async || {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        (TcpStream::connect(listener.local_addr().unwrap()).await.unwrap(), listener.accept().await.unwrap().0)
    };
    let ((mut client, mut near), (mut far, mut server)) = (pair().await, pair().await);
    client.write_all(b"a body that nobody reads").await.unwrap();
    server.write_all(b"413").await.unwrap();
    reset(&server);
    drop(server);
    assert!(timeout(PATIENCE, splice(&mut near, &mut far)).await.unwrap().is_err());
    let mut answer = [0; 3];
    timeout(PATIENCE, client.read_exact(&mut answer)).await.unwrap().unwrap();
    assert_eq!(&answer, b"413");
}
