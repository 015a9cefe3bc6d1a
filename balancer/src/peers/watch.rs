//! Probes all peers continuously for health and round trip, so that requests need not find out.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Empty;
use hyper_util::rt::{TokioExecutor, TokioIo};
use pontoon_kit::{Backoff, SpawnBoxed, next_tick};
use pontoon_model::MachineRole;
use pontoon_proto::network::Way;
use pontoon_relay::Relays;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

use super::hello::Hello;
use super::offer::{self, WorkerSenders};
use super::{Peer, Peers, links};

/// Interval between two probes of a peer. Together with the probe's timeout it determines how long a vanished site is
/// still considered healthy.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Backoff between two attempts to connect: a restarted peer is back within a second.
const FIRST_PAUSE: Duration = Duration::from_millis(200);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// How often the address of a peer is tried that is reached in another way.
const DIRECT_RETRY: Duration = Duration::from_secs(10);
/// How often the controllers learn how the peers are reached.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Probes all peers, and opens connections on which they can send requests, as [`crate::Config::dial_out`] says. Never returns.
pub(crate) async fn keep(peers: Arc<Peers>, relays: Relays, worker_senders: WorkerSenders, dials_out: Option<bool>) {
    let (mut changes, mut reports) = (peers.watch(), interval(REPORT_INTERVAL));
    let mut watched: Vec<Arc<Peer>> = Vec::new();
    // Aborted with this task.
    let mut tasks = JoinSet::new();
    loop {
        watched.retain(|peer| !peer.gone.is_cancelled());
        for peer in peers.all() {
            if watched.iter().any(|known| Arc::ptr_eq(known, &peer)) {
                continue;
            }
            watched.push(peer.clone());
            let probing = probe(peer.clone(), relays.clone());
            let until_gone = peer.gone.clone().run_until_cancelled_owned(probing);
            tasks.spawn_boxed(async { until_gone.await.unwrap_or_default() });
            if dials_out == Some(true) {
                peer.needs_offers.cancel();
            }
            if dials_out != Some(false) && peer.address().is_some() {
                tasks.spawn_boxed(offer::keep(peer, relays.credentials().clone(), worker_senders.clone()));
            }
        }
        tokio::select! {
            _ = changes.changed() => {}
            Some(_) = tasks.join_next() => {}
            _ = reports.tick() => relays.report(MachineRole::Balancer, watched.iter().filter_map(|peer| peer.path()).collect()),
        }
    }
}

/// Probes one peer, except while it offers connections: the workers probe those. Never returns.
async fn probe(peer: Arc<Peer>, relays: Relays) {
    let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
    loop {
        tokio::select! {
            biased;
            () = peer.until_offering(false) => {}
            () = try_address(&peer, &relays) => {}
        }
        let ended = tokio::select! {
            ended = probe_over_one_connection(&peer, &relays, &mut backoff) => ended,
            () = peer.until_offering(true) => Ok(()),
        };
        match ended {
            Ok(()) => peer.outdate_connections(),
            Err(error) => {
                peer.failed(&error);
                let _ = timeout(backoff.wait(), peer.until_offering(true)).await;
            }
        }
    }
}

/// A peer goes on offering after a firewall has opened again, but only one that can be dialled is a name server or gets
/// DNS records. Never returns.
async fn try_address(peer: &Peer, relays: &Relays) {
    peer.set_way(Way::Reverse);
    loop {
        let can_be_dialled = links::dial_directly(peer, Hello::Ask, relays.credentials()).await.is_ok();
        peer.set_way(if can_be_dialled { Way::Direct } else { Way::Reverse });
        sleep(DIRECT_RETRY).await;
    }
}

/// Returns without an error when the connection is relayed, and the peer's address works again.
async fn probe_over_one_connection(peer: &Peer, relays: &Relays, backoff: &mut Backoff) -> io::Result<()> {
    let (stream, way) = links::dial(peer, relays).await?;
    let handshake = links::client_builder(TokioExecutor::new()).handshake(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.map_err(io::Error::other)?;
    // Aborted with this function.
    let mut connections = JoinSet::new();
    connections.spawn_boxed(async move { drop(connection.await) });
    let is_detour = way != Way::Direct && peer.address().is_some();
    peer.set_way(way);
    let probing = async {
        loop {
            let probed = links::probe(&mut sender, Empty::<Bytes>::new()).await;
            peer.answered(probed.inspect_err(|error| peer.note_silence(error))?);
            backoff.reset();
            next_tick(PROBE_INTERVAL).await;
        }
    };
    let until_direct = async {
        loop {
            sleep(DIRECT_RETRY).await;
            if links::dial_directly(peer, Hello::Ask, relays.credentials()).await.is_ok() {
                return Ok(());
            }
        }
    };
    tokio::select! {
        ended = probing => ended,
        ended = until_direct, if is_detour => ended,
    }
}
