//! Accepts the connections of a gRPC server and completes their TLS handshakes.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::ReceiverStream;

use super::connection::{Caller, Secured};
use super::credentials::Credentials;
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

/// The connections of `listener` after their handshake, verified with the current `credentials`. Clients without a certificate
/// are accepted as anonymous. Drop the stream to stop listening.
pub fn incoming(listener: TcpListener, credentials: Credentials) -> ReceiverStream<Accepted> {
    incoming_with(None, listener, credentials)
}

/// Like [`incoming`], and also offers `protocol` through ALPN. The caller must take those connections out of the stream.
pub fn incoming_with(
    protocol: Option<&'static [u8]>,
    listener: TcpListener,
    credentials: Credentials,
) -> ReceiverStream<Accepted> {
    let (sender, receiver) = mpsc::channel(WAITING);
    tokio::spawn(accept(protocol, listener, credentials, sender));
    ReceiverStream::new(receiver)
}

type Accepted = io::Result<Secured<TlsStream<TcpStream>>>;
type Sender = mpsc::Sender<Accepted>;

async fn accept(protocol: Option<&'static [u8]>, listener: TcpListener, credentials: Credentials, sender: Sender) {
    let (permits, sources) = (Arc::new(Semaphore::new(HANDSHAKES)), Arc::new(HandshakesBySource::default()));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let accepted = tokio::select! {
            () = sender.closed() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, from)) => match sources.acquire(from.ip()) {
                Some(source_permit) => {
                    let permits = (permit, source_permit);
                    tokio::spawn(handshake(protocol, stream, credentials.clone(), sender.clone(), permits));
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

async fn handshake(
    protocol: Option<&'static [u8]>,
    stream: TcpStream,
    credentials: Credentials,
    sender: Sender,
    _permits: (OwnedSemaphorePermit, SourcePermit),
) {
    // Responses are written at once, so Nagle's algorithm would only delay them.
    let _ = stream.set_nodelay(true);
    let from = stream.peer_addr().ok();
    let mut config = credentials.server();
    if let Some(protocol) = protocol {
        Arc::make_mut(&mut config).alpn_protocols.insert(0, protocol.to_vec());
    }
    let secured = match timeout(HANDSHAKE, TlsAcceptor::from(config).accept(stream)).await {
        Ok(Ok(stream)) => match Caller::of(stream.get_ref().1.peer_certificates()) {
            Ok(caller) => Secured::new(stream, caller.at(from.map(|from| from.ip())), Some(&credentials)),
            Err(error) => return tracing::debug!(?from, %error, "refused a connection"),
        },
        Ok(Err(error)) => return tracing::debug!(?from, %error, "a TLS handshake failed"),
        Err(_) => return tracing::debug!(?from, "a TLS handshake timed out"),
    };
    // Fails if the server is stopping.
    let _ = sender.send(Ok(secured)).await;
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
