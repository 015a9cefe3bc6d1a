//! Replaces a balancer's process without refusing a connection (docs/decisions/0021).
//!
//! The running process listens on a socket in the data folder ([`socket`]). A process that starts on the same folder
//! ([`takeover`]) receives copies of the listening sockets and of the folder's lock, loads its tables and takes over.
//! From then on the old process accepts no connections and finishes its requests in flight. Until it has ended, the
//! successor includes it in its acknowledgements ([`predecessor`]), so that no servo is stopped that still gets
//! requests from it. Only one of them has a session with the controllers.

mod channel;
mod link;
mod message;
mod predecessor;
mod reload;
mod socket;
mod takeover;

pub(crate) use link::Link;
pub(crate) use message::Purpose;
pub(crate) use predecessor::{Predecessor, Progress};
pub use reload::{ReloadError, Respawn, reload};
pub(crate) use socket::{HandoverSocket, Offer};
pub(crate) use takeover::Takeover;

use std::time::Duration;

/// Name of the socket in the data folder.
const SOCKET: &str = "handover.sock";
/// Timeout for messages that need neither the disk nor another machine.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the new process to become ready: loading a table of a million servos takes seconds.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::path::Path;

    use pontoon_kit::FolderLock;
    use pontoon_model::{BalancerName, RouteVersion};
    use pontoon_proto::BalancerAck;
    use tempfile::TempDir;

    use super::*;
    use crate::listen::bind;

    const ACK: BalancerAck = BalancerAck { applied: RouteVersion(1), drained: RouteVersion(1) };

    fn name() -> BalancerName {
        "b1".parse().unwrap()
    }

    fn socket() -> std::net::TcpListener {
        bind("127.0.0.1:0".parse().unwrap(), true).unwrap()
    }

    fn handover_socket(folder: &Path) -> (HandoverSocket, FolderLock) {
        let lock = FolderLock::try_take(folder).unwrap();
        let sockets = vec![(Purpose::Plain, socket())];
        (
            HandoverSocket::open(folder, Offer { name: name(), lock: lock.file().try_clone().unwrap(), sockets }, None),
            lock,
        )
    }

    #[tokio::test]
    async fn the_sockets_of_all_ports_are_handed_over_last() {
        let folder = TempDir::new().unwrap();
        let (mut handover_socket, _lock) = handover_socket(folder.path());
        // More than fit into one message.
        let ports: Vec<_> = (0..channel::MAX_DESCRIPTORS + 1).map(|_| socket()).collect();
        let wanted: Vec<_> = ports.iter().map(|socket| socket.local_addr().unwrap()).collect();
        let giving = async {
            let successor = handover_socket.successor().await;
            successor.hand_over(ACK, ports).await.unwrap()
        };
        let takeover = async {
            let (mut takeover, given) = Takeover::begin(folder.path(), &name()).await.unwrap().unwrap();
            assert_eq!(given.sockets.len(), 1);
            let (ack, ports) = takeover.prepared().await.unwrap();
            takeover.serving().await.unwrap();
            (ack, ports)
        };
        let (_, (ack, ports)) = tokio::join!(giving, takeover);
        assert_eq!(ack, ACK);
        assert!(ports.iter().all(|(purpose, _)| *purpose == Purpose::Port));
        let got: Vec<_> = ports.iter().map(|(_, socket)| socket.local_addr().unwrap()).collect();
        assert_eq!(got, wanted);
    }
}
