//! Listening sockets: one per worker on the same address, so that the kernel distributes connections among them.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;
use std::{io, iter};

use listenfd::ListenFd;
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::net::TcpStream;

use crate::handover::Purpose;

/// Connections waiting to be accepted: enough for a burst of new clients while a worker is busy.
pub(crate) const BACKLOG: i32 = 1024;
/// Interval of TCP keep-alive probes. Connections may be quiet for hours (WebSockets, event streams). After nine
/// unanswered probes a client counts as gone; a phone in a tunnel is back before that.
const KEEP_ALIVE: Duration = Duration::from_secs(60);

/// Listening sockets that existed before this process: from its predecessor or from systemd.
#[derive(Debug, Default)]
pub(crate) struct Inherited(Vec<(Option<Purpose>, TcpListener)>);

impl Inherited {
    /// From the process that this one replaces.
    pub(crate) fn from_predecessor(sockets: Vec<(Purpose, TcpListener)>) -> Self {
        Self(sockets.into_iter().map(|(purpose, socket)| (Some(purpose), socket)).collect())
    }

    /// From systemd (`LISTEN_FDS`), if it passed any.
    pub(crate) fn from_service_manager() -> io::Result<Self> {
        let mut given = ListenFd::from_env();
        let mut sockets = Vec::new();
        for at in 0..given.len() {
            if let Some(socket) = given.take_tcp_listener(at)? {
                socket.set_nonblocking(true)?;
                sockets.push((None, socket));
            }
        }
        Ok(Self(sockets))
    }

    /// Takes the sockets on `address`. Port 0 matches any port that had the same purpose.
    pub(crate) fn take(&mut self, purpose: Purpose, address: SocketAddr) -> Vec<TcpListener> {
        let wanted = |(of, socket): &mut (Option<Purpose>, TcpListener)| {
            socket.local_addr().is_ok_and(|there| {
                let any = address.port() == 0 && *of == Some(purpose);
                there == address || any && there.ip() == address.ip()
            })
        };
        self.0.extract_if(.., wanted).map(|(_, socket)| socket).collect()
    }
}

/// Returns at least `count` listeners on `address`, including all `inherited` ones: closing a listener resets the
/// connections in its backlog. With port 0 all listeners share one free port.
pub(crate) fn listen(address: SocketAddr, count: usize, inherited: Vec<TcpListener>) -> io::Result<Vec<TcpListener>> {
    let mut listeners = inherited;
    // Sockets from systemd do not have our options yet.
    listeners.iter().try_for_each(|listener| configure(&SockRef::from(listener)))?;
    if let Some(first) = listeners.first() {
        let there = first.local_addr()?;
        while listeners.len() < count {
            // If the kernel cannot share the address, all workers accept from the same socket.
            let more = bind(there, true).or_else(|_| listeners[0].try_clone())?;
            listeners.push(more);
        }
        return Ok(listeners);
    }
    // SO_REUSEPORT would let a second balancer take half of the connections unnoticed: first check that the address is
    // free.
    drop(bind(address, false)?);
    let first = bind(address, true)?;
    let address = first.local_addr()?;
    let mut listeners = vec![first];
    for _ in 1..count {
        listeners.push(bind(address, true)?);
    }
    Ok(listeners)
}

/// Accepts the connections in the backlog of `listener`, which is about to be closed and would reset them.
pub(crate) fn accept_backlog(listener: tokio::net::TcpListener) -> impl Iterator<Item = (TcpStream, SocketAddr)> {
    let accepted = listener.into_std().into_iter().flat_map(|socket| iter::from_fn(move || socket.accept().ok()));
    accepted.filter_map(|(stream, peer)| {
        let stream = stream.set_nonblocking(true).and_then(|()| TcpStream::from_std(stream));
        Some((stream.ok()?, peer))
    })
}

/// Opens a listening socket. `share`: other sockets of the same user may use the address too.
pub(crate) fn bind(address: SocketAddr, share: bool) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // An earlier run may have left connections in TIME_WAIT.
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(share)?;
    socket.set_nonblocking(true)?;
    if address.is_ipv6() && address.ip().is_unspecified() {
        // Whatever the machine's default (`net.ipv6.bindv6only`) is: "all addresses" includes those of IPv4.
        socket.set_only_v6(false)?;
    }
    configure(&socket)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Sets the socket options for both ends of a connection. Accepted sockets inherit them from their listener.
pub(crate) fn configure(socket: &Socket) -> io::Result<()> {
    // Otherwise small responses wait until the client has acknowledged the previous one.
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEP_ALIVE).with_interval(KEEP_ALIVE))
}

/// The client disconnected before its connection was accepted.
pub(crate) fn is_aborted_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::os::fd::OwnedFd;
    use std::process::{Command, Stdio};

    #[test]
    fn workers_share_a_port_and_nobody_else_does() {
        let ours = listen("127.0.0.1:0".parse().unwrap(), 3, Vec::new()).unwrap();
        let address = ours[0].local_addr().unwrap();
        assert!(ours.iter().all(|listener| listener.local_addr().unwrap() == address));
        assert_eq!(listen(address, 1, Vec::new()).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(ours);
        listen(address, 1, Vec::new()).unwrap();
    }

    #[test]
    fn inherited_sockets_are_kept_whatever_the_number_of_workers() {
        let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
        for (before, now) in [(2, 2), (3, 1), (1, 4)] {
            let plain = listen(any, before, Vec::new()).unwrap();
            let address = plain[0].local_addr().unwrap();
            let other = bind(any, true).unwrap();
            let given =
                plain.into_iter().map(|socket| (Purpose::Plain, socket)).chain([(Purpose::Tls, other)]).collect();
            let mut inherited = Inherited::from_predecessor(given);
            assert!(inherited.take(Purpose::Admin, any).is_empty());
            let listeners = listen(address, now, inherited.take(Purpose::Plain, address)).unwrap();
            assert_eq!(listeners.len(), before.max(now));
            assert!(listeners.iter().all(|socket| socket.local_addr().unwrap() == address));
            assert_eq!(inherited.take(Purpose::Tls, any).len(), 1, "port 0 matches any port of the same purpose");
        }
    }

    #[test]
    fn a_socket_that_is_not_shared_is_accepted_by_all_workers() {
        let alone = bind("127.0.0.1:0".parse().unwrap(), false).unwrap();
        let address = alone.local_addr().unwrap();
        let listeners = listen(address, 3, vec![alone]).unwrap();
        assert!(listeners.len() == 3 && listeners.iter().all(|socket| socket.local_addr().unwrap() == address));
    }

    /// Starts itself as a second process, for which `LISTEN_FDS` is set.
    #[test]
    fn sockets_from_systemd_are_used_with_the_connections_in_their_backlog() {
        const ADDRESS: &str = "PONTOON_TEST_ADDRESS";
        if let Ok(address) = std::env::var(ADDRESS) {
            let address = address.parse().unwrap();
            let mut inherited = Inherited::from_service_manager().unwrap();
            let taken = inherited.take(Purpose::Plain, address);
            assert_eq!(taken.len(), 1);
            let listeners = listen(address, 1, taken).unwrap();
            listeners[0].set_nonblocking(false).unwrap();
            let (mut client, _) = listeners[0].accept().unwrap();
            return client.write_all(b"taken").unwrap();
        }
        // As systemd makes it.
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        let mut client = std::net::TcpStream::connect(address).unwrap();
        client.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let (_, module) = module_path!().split_once("::").unwrap();
        let mut shell = Command::new("sh");
        // File descriptors are passed from 3 on, to the process with the given id.
        shell
            .args(["-c", "exec 3<&0; LISTEN_FDS=1 LISTEN_PID=$$ exec \"$@\"", "sh"])
            .arg(std::env::current_exe().unwrap());
        shell.arg(format!("{module}::sockets_from_systemd_are_used_with_the_connections_in_their_backlog"));
        shell.args(["--exact", "--nocapture"]).env(ADDRESS, address.to_string());
        let mut process = shell.stdin(OwnedFd::from(socket)).stdout(Stdio::null()).spawn().unwrap();
        let mut received = String::new();
        let read = client.read_to_string(&mut received);
        assert!(process.wait().unwrap().success());
        assert_eq!((read.unwrap(), received.as_str()), (5, "taken"));
    }

    #[test]
    fn both_ends_of_a_connection_use_keep_alive() {
        for listener in [
            bind("127.0.0.1:0".parse().unwrap(), false).unwrap(),
            listen("127.0.0.1:0".parse().unwrap(), 1, vec![TcpListener::bind("127.0.0.1:0").unwrap()])
                .unwrap()
                .remove(0),
        ] {
            let _client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            listener.set_nonblocking(false).unwrap();
            let (accepted, _) = listener.accept().unwrap();
            let accepted = SockRef::from(&accepted);
            assert!(accepted.keepalive().unwrap() && accepted.tcp_nodelay().unwrap());
            assert_eq!(accepted.tcp_keepalive_time().unwrap(), KEEP_ALIVE);
        }
    }

    #[tokio::test]
    async fn the_backlog_of_a_closing_socket_is_accepted() {
        let listener = bind("127.0.0.1:0".parse().unwrap(), false).unwrap();
        let clients = [(); 20].map(|()| std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap());
        assert_eq!(accept_backlog(tokio::net::TcpListener::from_std(listener).unwrap()).count(), clients.len());
    }
}
