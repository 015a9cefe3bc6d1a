//! DNS over UDP and TCP, on each address of the machine.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::SpawnBoxed;
use socket2::{Domain, Socket, Type};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::Responder;
use super::answer::Transport;
use super::limit::{RateLimit, Verdict};
use crate::listen;
use crate::millis;

/// In bytes. A query has one name and a few options.
const MAX_QUERY: usize = 1024;
/// On each address.
const MAX_CONNECTIONS: usize = 256;
/// Resolvers open another one (RFC 7766, 6.2.3).
const CONNECTION_LIFE: Duration = Duration::from_secs(10);
/// After an error, such as a lack of file descriptors.
const PAUSE: Duration = Duration::from_millis(50);

/// They close when this is dropped.
pub(super) struct Sockets {
    responder: Arc<Responder>,
    port: u16,
    open: BTreeMap<IpAddr, JoinSet<()>>,
}

impl Sockets {
    pub(super) fn new(responder: Arc<Responder>, port: u16) -> Self {
        Self { responder, port, open: BTreeMap::new() }
    }

    /// Returns why resolvers cannot ask. It does not matter if another program has a single address that is not `published`.
    pub(super) fn listen_on(&mut self, addresses: &[IpAddr], published: &BTreeSet<IpAddr>) -> Option<String> {
        self.open.retain(|ip, _| addresses.contains(ip));
        let missing = Vec::from_iter(addresses.iter().filter(|ip| !self.open.contains_key(ip)));
        let failures = Vec::from_iter(missing.into_iter().filter_map(|ip| Some((ip, self.open(*ip).err()?))));
        let (ip, error) = failures.iter().find(|(ip, _)| published.contains(ip) || self.open.is_empty())?;
        let port = self.port;
        Some(match error.kind() {
            io::ErrorKind::AddrInUse => format!(
                "another program has port {port} of {ip}; `sudo ss -lnptu sport = {port}` there names it. Stop it, or let it listen only on 127.0.0.1"
            ),
            io::ErrorKind::PermissionDenied => {
                format!("it may not open port {port}; give its service the capability CAP_NET_BIND_SERVICE")
            }
            _ => format!("it cannot open port {port} of {ip}: {error}"),
        })
    }

    /// Both sockets share their port with the process that takes over at a reload.
    fn open(&mut self, ip: IpAddr) -> io::Result<()> {
        let address = SocketAddr::new(ip, self.port);
        let udp = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
        udp.set_reuse_port(true)?;
        udp.set_nonblocking(true)?;
        udp.bind(&address.into())?;
        let (udp, tcp) = (UdpSocket::from_std(udp.into())?, TcpListener::from_std(listen::bind(address, true)?)?);
        let tasks = self.open.entry(ip).or_default();
        tasks.spawn_boxed(answer_datagrams(udp, self.responder.clone()));
        tasks.spawn_boxed(accept(tcp, self.responder.clone()));
        Ok(())
    }
}

async fn answer_datagrams(socket: UdpSocket, responder: Arc<Responder>) {
    let (mut query, mut response, mut limit) = (vec![0; MAX_QUERY], Vec::new(), RateLimit::new());
    loop {
        let Ok((length, client)) = socket.recv_from(&mut query).await else {
            sleep(PAUSE).await;
            continue;
        };
        let transport = match limit.count(client.ip(), millis::now() / 1000) {
            Verdict::Answer => Transport::Udp,
            Verdict::Truncate => Transport::LimitedUdp,
            Verdict::Drop => continue,
        };
        if responder.respond(&query[..length], transport, &mut response).is_some() {
            // The resolver asks again.
            let _ = socket.try_send_to(&response, client);
        }
    }
}

async fn accept(listener: TcpListener, responder: Arc<Responder>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(PAUSE).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        if connections.len() < MAX_CONNECTIONS {
            let answering = timeout(CONNECTION_LIFE, answer_stream(stream, responder.clone()));
            connections.spawn_boxed(async { drop(answering.await) });
        }
    }
}

async fn answer_stream(mut stream: TcpStream, responder: Arc<Responder>) -> io::Result<()> {
    let (mut buffer, mut response) = (vec![0; MAX_QUERY], Vec::new());
    loop {
        let length = usize::from(stream.read_u16().await?);
        let query = buffer.get_mut(..length).ok_or(io::ErrorKind::InvalidData)?;
        stream.read_exact(query).await?;
        responder.respond(query, Transport::Tcp, &mut response).ok_or(io::ErrorKind::InvalidData)?;
        stream.write_all(&[&(response.len() as u16).to_be_bytes(), &response[..]].concat()).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::Table;

    #[tokio::test]
    async fn a_taken_port_matters_only_on_a_published_address_or_on_all() {
        let (taken, free): (IpAddr, IpAddr) = ([127, 0, 0, 53].into(), [127, 0, 0, 2].into());
        let other = UdpSocket::bind((taken, 0)).await.unwrap();
        let table = Arc::new(Table::new("here".parse().unwrap()));
        let responder = Arc::new(Responder { records: Default::default(), table });
        let mut sockets = Sockets::new(responder, other.local_addr().unwrap().port());
        assert_eq!(sockets.listen_on(&[taken, free], &[free].into()), None);
        assert!(sockets.listen_on(&[taken, free], &[taken].into()).unwrap().starts_with("another program has port"));
        assert!(sockets.listen_on(&[taken], &[].into()).is_some());
        drop(other);
        assert_eq!(sockets.listen_on(&[taken], &[taken].into()), None);
    }
}
