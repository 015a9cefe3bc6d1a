//! Accepts the connections of a gRPC server and completes their TLS handshakes.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::ReceiverStream;

use super::connection::{Caller, Secured};
use super::credentials::Credentials;
use super::direct::Stream;
use crate::source::source_of;

/// Timeout of a handshake. It needs two round trips.
const HANDSHAKE: Duration = Duration::from_secs(10);

/// Limit of concurrent handshakes. Each takes a millisecond on a slow processor, and all hosts of a site may connect at once.
pub(super) const HANDSHAKES: usize = 256;

/// Limit of concurrent handshakes per source (see [`source_of`]). All hosts of a site may share an address, and those that are
/// refused retry within a second. Even three sources that open connections and send nothing leave room for others.
const HANDSHAKES_PER_SOURCE: usize = 64;

/// Queue of connections that the server has not taken yet.
const WAITING: usize = 64;

/// Pause after `accept` failed, for example because there are no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The first byte of a TLS connection: the type of a handshake record.
const TLS_HANDSHAKE: u8 = 0x16;

/// What a server does besides accepting gRPC connections.
#[derive(Default)]
pub struct Extras {
    /// Offered through ALPN. The caller must take those connections out of the stream.
    pub protocols: &'static [&'static [u8]],
    /// Connections that this machine has opened for others, who then act as the client.
    pub callbacks: Option<mpsc::Receiver<TcpStream>>,
    /// Gets the connections that do not begin with TLS. It has the time and the permit of a handshake.
    pub not_tls: Option<NotTls>,
}

type NotTls = Arc<dyn Fn(TcpStream) -> BoxFuture<'static, ()> + Send + Sync>;

/// The connections of `listener` after their handshake, verified with the current `credentials`. Clients without a certificate
/// are accepted as anonymous. Drop the stream to stop listening.
pub fn incoming(listener: TcpListener, credentials: Credentials) -> ReceiverStream<io::Result<Stream>> {
    incoming_with(Extras::default(), Some(listener), credentials)
}

/// Like [`incoming`], with `extras`.
pub fn incoming_with(
    extras: Extras,
    listener: Option<TcpListener>,
    credentials: Credentials,
) -> ReceiverStream<io::Result<Stream>> {
    let (sender, receiver) = mpsc::channel(WAITING);
    let Extras { protocols, callbacks, not_tls } = extras;
    crate::spawn(Arc::new(Acceptor { protocols, not_tls, credentials, sender }).run(listener, callbacks));
    ReceiverStream::new(receiver)
}

struct Acceptor {
    protocols: &'static [&'static [u8]],
    not_tls: Option<NotTls>,
    credentials: Credentials,
    sender: mpsc::Sender<io::Result<Stream>>,
}

impl Acceptor {
    async fn run(self: Arc<Self>, listener: Option<TcpListener>, mut callbacks: Option<mpsc::Receiver<TcpStream>>) {
        let (permits, sources) = (Arc::new(Semaphore::new(HANDSHAKES)), Arc::new(HandshakesBySource::default()));
        loop {
            let Ok(permit) = permits.clone().acquire_owned().await else { return };
            let accepted = tokio::select! {
                () = self.sender.closed() => return,
                Some(accepted) = OptionFuture::from(listener.as_ref().map(TcpListener::accept)) => accepted,
                Some(Some(stream)) = OptionFuture::from(callbacks.as_mut().map(mpsc::Receiver::recv)) => {
                    // The other end of the socket is a relay, so the caller's address is not known.
                    crate::spawn(self.clone().serve(stream, None, (permit, None)));
                    continue;
                }
            };
            match accepted {
                Ok((stream, from)) => match sources.acquire(from.ip()) {
                    Some(source) => {
                        drop(crate::spawn(self.clone().serve(stream, Some(from.ip()), (permit, Some(source)))))
                    }
                    None => tracing::debug!(%from, "refused a connection: too many handshakes from its address"),
                },
                Err(error) => {
                    tracing::debug!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn serve(
        self: Arc<Self>,
        stream: TcpStream,
        from: Option<IpAddr>,
        _permits: (OwnedSemaphorePermit, Option<SourcePermit>),
    ) {
        match timeout(HANDSHAKE, self.handshake(stream, from)).await {
            // Fails if the server is stopping.
            Ok(Ok(Some(secured))) => drop(self.sender.send(Ok(secured)).await),
            Ok(Ok(None)) => {}
            Ok(Err(error)) => tracing::debug!(?from, %error, "a TLS handshake failed"),
            Err(_) => tracing::debug!(?from, "a TLS handshake timed out"),
        }
    }

    /// `None` if the connection went to `not_tls`.
    async fn handshake(&self, stream: TcpStream, from: Option<IpAddr>) -> io::Result<Option<Stream>> {
        // Responses are written at once, so Nagle's algorithm would only delay them.
        let _ = stream.set_nodelay(true);
        if let Some(not_tls) = &self.not_tls {
            let mut first = [TLS_HANDSHAKE];
            stream.peek(&mut first).await?;
            if first != [TLS_HANDSHAKE] {
                not_tls(stream).await;
                return Ok(None);
            }
        }
        let mut config = self.credentials.server();
        for protocol in self.protocols {
            Arc::make_mut(&mut config).alpn_protocols.insert(0, protocol.to_vec());
        }
        let stream = TlsAcceptor::from(config).accept(stream).await?;
        let caller = Caller::of(stream.get_ref().1.peer_certificates()).map_err(io::Error::other)?;
        Ok(Some(Secured::new(stream.into(), caller.at(from), Some(&self.credentials))))
    }
}

/// The number of handshakes in progress for each source. Sources without any are removed.
#[derive(Default)]
struct HandshakesBySource(Mutex<HashMap<IpAddr, usize>>);

impl HandshakesBySource {
    /// A permit for one more handshake with `address`; `None` if its source is at the limit.
    fn acquire(self: &Arc<Self>, address: IpAddr) -> Option<SourcePermit> {
        let source = source_of(address);
        let mut under_way = self.lock();
        let count = under_way.entry(source).or_default();
        if *count >= HANDSHAKES_PER_SOURCE {
            return None;
        }
        *count += 1;
        Some(SourcePermit { sources: self.clone(), source })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<IpAddr, usize>> {
        // The counts stay consistent even if a thread panics while holding the lock.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Allows one handshake. Dropping it releases the permit.
struct SourcePermit {
    sources: Arc<HandshakesBySource>,
    source: IpAddr,
}

impl Drop for SourcePermit {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.sources.lock().entry(self.source) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acquire(sources: &Arc<HandshakesBySource>, address: &str) -> Option<SourcePermit> {
        sources.acquire(address.parse().unwrap())
    }

    #[test]
    fn each_source_has_its_own_limit_and_released_permits_can_be_used_again() {
        let sources = Arc::new(HandshakesBySource::default());
        for (flooding, also_it, other) in [
            ("10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2"),
            ("2001:db8:0:1::1", "2001:db8:0:1:ffff::2", "2001:db8:0:2::1"),
        ] {
            let mut taken: Vec<_> = (0..HANDSHAKES_PER_SOURCE).map(|_| acquire(&sources, flooding).unwrap()).collect();
            assert!(acquire(&sources, flooding).is_none() && acquire(&sources, also_it).is_none(), "{flooding}");
            assert!(acquire(&sources, other).is_some(), "{other}");
            taken.pop();
            assert!(acquire(&sources, also_it).is_some(), "{flooding}");
        }
        assert!(sources.lock().is_empty(), "what has no permit takes no memory");
    }
}
