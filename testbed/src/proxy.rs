//! A TCP proxy between two processes, which can cut, delay or throttle the link in either direction.
//!
//! A cut link behaves like one that loses all packets: connections stay open but nothing arrives, and new connections
//! are not completed. After the cut ends, data in flight still arrives, late, as if TCP had sent it again.

use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Result};
use pontoon_kit::SpawnBoxed;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

/// Maximum number of bytes read at once.
const CHUNK: usize = 16 * 1024;

/// Chunks in flight in one direction of a connection: 4 MiB are enough for 100 MB/s with a delay of 40 ms.
const MAX_IN_FLIGHT: usize = 256;

/// Maximum number of connections: controllers have only a handful to each other.
const MAX_CONNECTIONS: usize = 256;

/// One direction of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Direction {
    pub cut: bool,
    pub delay: Duration,
    /// The most that each connection carries.
    pub bytes_per_second: Option<u32>,
}

/// Both directions of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Link {
    /// From the connecting side.
    pub to_target: Direction,
    /// Back to the connecting side.
    pub from_target: Direction,
}

/// Forwards connections to one address.
pub struct Proxy {
    address: SocketAddr,
    link: watch::Sender<Link>,
    accepting: JoinHandle<()>,
}

/// All proxies of the process share one thread, so that they also work in tests without a runtime.
fn runtime() -> Result<&'static Runtime> {
    static RUNTIME: OnceLock<Option<Runtime>> = OnceLock::new();
    let start =
        || tokio::runtime::Builder::new_multi_thread().worker_threads(1).thread_name("proxies").enable_all().build();
    RUNTIME.get_or_init(|| start().ok()).as_ref().context("the proxies' runtime does not start")
}

impl Proxy {
    /// Starts a proxy for `target` on a free port of the loopback interface.
    pub fn start(target: SocketAddr) -> Result<Self> {
        let runtime = runtime()?;
        let listener = runtime.block_on(TcpListener::bind(("127.0.0.1", 0)))?;
        let address = listener.local_addr()?;
        let (link, seen) = watch::channel(Link::default());
        let accepting = runtime.spawn(accept(listener, target, seen));
        Ok(Self { address, link, accepting })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Changes the link for existing and new connections.
    pub fn change(&self, change: impl FnOnce(&mut Link)) {
        self.link.send_modify(change);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn accept(listener: TcpListener, target: SocketAddr, link: watch::Receiver<Link>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => {
                if let Ok((caller, _)) = accepted {
                    connections.spawn_boxed(forward(caller, target, link.clone()));
                }
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Forwards one connection until both directions have ended or one has failed.
async fn forward(caller: TcpStream, target: SocketAddr, mut link: watch::Receiver<Link>) {
    // The TCP handshake needs both directions.
    if link.wait_for(|link| !link.to_target.cut && !link.from_target.cut).await.is_err() {
        return;
    }
    let Ok(called) = TcpStream::connect(target).await else { return };
    let _ = (caller.set_nodelay(true), called.set_nodelay(true));
    let ((from_caller, to_caller), (from_called, to_called)) = (caller.into_split(), called.into_split());
    let to_target = pump(from_caller, to_called, link.clone(), |link| link.to_target);
    let from_target = pump(from_called, to_caller, link, |link| link.from_target);
    let _ = tokio::try_join!(to_target, from_target);
}

/// Forwards one direction of a connection.
async fn pump(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    link: watch::Receiver<Link>,
    direction: fn(&Link) -> Direction,
) -> std::io::Result<()> {
    let (queue, mut arriving) = mpsc::channel::<(Instant, Vec<u8>)>(MAX_IN_FLIGHT);
    let mut sending = link.clone();
    let read = async move {
        loop {
            let mut chunk = vec![0; CHUNK];
            let length = from.read(&mut chunk).await?;
            chunk.truncate(length);
            let delay = direction(&sending.borrow_and_update()).delay;
            if length == 0 || queue.send((Instant::now() + delay, chunk)).await.is_err() {
                return Ok(());
            }
        }
    };
    let mut receiving = link;
    let write = async move {
        while let Some((due, chunk)) = arriving.recv().await {
            sleep_until(due).await;
            if receiving.wait_for(|link| !direction(link).cut).await.is_err() {
                break;
            }
            let limit = direction(&receiving.borrow()).bytes_per_second;
            if let Some(limit) = limit {
                sleep(Duration::from_secs(chunk.len() as u64) / limit).await;
            }
            to.write_all(&chunk).await?;
        }
        // The end of the stream is delayed and held back like data.
        let _ = receiving.wait_for(|link| !direction(link).cut).await;
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{ErrorKind, Read, Write};
    use std::net::TcpStream as Stream;

    /// If nothing arrives for this long, the link counts as cut. A slow machine can make the test miss a fault, but not
    /// report a false one.
    const QUIET: Duration = Duration::from_millis(100);

    /// A connection through a proxy to an echo server.
    fn echo() -> (Proxy, Stream) {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = Proxy::start(server.local_addr().unwrap()).unwrap();
        std::thread::spawn(move || {
            let (mut stream, _) = server.accept().unwrap();
            let mut byte = [0];
            while stream.read_exact(&mut byte).is_ok() && stream.write_all(&byte).is_ok() {}
        });
        let stream = Stream::connect(proxy.address()).unwrap();
        (proxy, stream)
    }

    fn is_quiet(stream: &mut Stream) -> bool {
        stream.set_read_timeout(Some(QUIET)).unwrap();
        let error = stream.read_exact(&mut [0]).err().map(|error| error.kind());
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        matches!(error, Some(ErrorKind::WouldBlock | ErrorKind::TimedOut))
    }

    fn comes_back(stream: &mut Stream) -> u8 {
        let mut byte = [0];
        stream.read_exact(&mut byte).unwrap();
        byte[0]
    }

    #[test]
    fn a_cut_in_either_direction_holds_what_is_sent_until_it_is_healed() {
        for cut in [|link: &mut Link| link.to_target.cut = true, |link: &mut Link| link.from_target.cut = true] {
            let (proxy, mut stream) = echo();
            stream.write_all(&[1]).unwrap();
            assert_eq!(comes_back(&mut stream), 1);
            proxy.change(cut);
            stream.write_all(&[2]).unwrap();
            assert!(is_quiet(&mut stream));
            proxy.change(|link| *link = Link::default());
            assert_eq!(comes_back(&mut stream), 2);
        }
    }

    #[test]
    fn a_delay_is_paid_in_each_direction() {
        let (proxy, mut stream) = echo();
        let delay = Direction { delay: Duration::from_millis(60), ..Direction::default() };
        proxy.change(|link| *link = Link { to_target: delay, from_target: delay });
        let begun = std::time::Instant::now();
        stream.write_all(&[1]).unwrap();
        comes_back(&mut stream);
        assert!(begun.elapsed() >= Duration::from_millis(120), "{:?}", begun.elapsed());
    }

    #[test]
    fn the_end_of_the_server_is_the_end_of_the_connection() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = Proxy::start(server.local_addr().unwrap()).unwrap();
        let mut stream = Stream::connect(proxy.address()).unwrap();
        drop(server.accept().unwrap());
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap_or(0), 0);
    }
}
