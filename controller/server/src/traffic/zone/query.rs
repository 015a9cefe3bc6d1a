//! Asks one name server one question.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::{Edns, Message, Query};
use hickory_proto::rr::{Name, RecordType};
use pontoon_model::Zone;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

/// For each of two attempts.
const TIMEOUT: Duration = Duration::from_millis(1500);
const MAX_DATAGRAM: u16 = 1232;
/// As many as the C library uses.
const MAX_RESOLVERS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    /// Over UDP, to a server that asks others.
    Recursive,
    Udp,
    Tcp,
}

/// The resolvers of this machine.
pub(super) fn resolvers() -> Vec<IpAddr> {
    let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let named =
        text.lines().filter_map(|line| line.strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok());
    named.take(MAX_RESOLVERS).collect()
}

/// The IPv4 addresses that a name server gives for one of its own names, or else those of IPv6.
pub(crate) async fn addresses_at(server: IpAddr, host: &str) -> io::Result<Vec<IpAddr>> {
    let name = Name::from_ascii(format!("{host}.")).map_err(io::Error::other)?;
    for kind in [RecordType::A, RecordType::AAAA] {
        let response = ask(server, &name, kind, Way::Udp).await?;
        let addresses = Vec::from_iter(response.answers.iter().filter_map(|record| record.data.ip_addr()));
        if !addresses.is_empty() {
            return Ok(addresses);
        }
    }
    Err(io::Error::other("it has no address"))
}

pub(super) async fn ask(server: IpAddr, name: &Name, kind: RecordType, way: Way) -> io::Result<Message> {
    let mut query = Message::query();
    query.metadata.recursion_desired = way == Way::Recursive;
    query.edns.insert(Edns::new()).set_max_payload(MAX_DATAGRAM);
    query.add_query(Query::query(name.clone(), kind));
    let (bytes, server) = (query.to_vec().map_err(io::Error::other)?, SocketAddr::new(server, Zone::PORT));
    for _ in 0..2 {
        let Ok(response) = timeout(TIMEOUT, exchange(server, &bytes, way)).await else { continue };
        let response = Message::from_vec(&response?).map_err(io::Error::other)?;
        if (response.id, &response.queries) == (query.id, &query.queries) {
            return Ok(response);
        }
    }
    Err(io::Error::new(io::ErrorKind::TimedOut, "no answer"))
}

async fn exchange(server: SocketAddr, query: &[u8], way: Way) -> io::Result<Vec<u8>> {
    if way == Way::Tcp {
        let mut stream = TcpStream::connect(server).await?;
        stream.write_all(&[&(query.len() as u16).to_be_bytes(), query].concat()).await?;
        let mut response = vec![0; stream.read_u16().await?.into()];
        return stream.read_exact(&mut response).await.map(|_| response);
    }
    let any: IpAddr = if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let (socket, mut response) = (UdpSocket::bind(SocketAddr::new(any, 0)).await?, vec![0; MAX_DATAGRAM.into()]);
    socket.connect(server).await?;
    socket.send(query).await?;
    let length = socket.recv(&mut response).await?;
    response.truncate(length);
    Ok(response)
}
