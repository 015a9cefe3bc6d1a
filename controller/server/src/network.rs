//! This controller as a relay for other machines, and as a user of the others' relays (decision 0043).

use std::time::Duration;

use futures_util::future::join_all;
use pontoon_consensus::{Peer, Peers};
use pontoon_kit::{CancellationToken, Credentials};
use pontoon_model::{ControllerId, ControllerName, MachineRole};
use pontoon_proto::DescribeRequest;
use pontoon_proto::network::{NetworkReply, Path, PresentMachine};
use pontoon_relay::{RelayServer, Relays};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

/// Between two measurements of the paths to the other controllers.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// Enough for a new connection through a relay.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// A controller that is no voter after this long is reported. It may only be fetching bundles over a slow link.
const JOIN_PATIENCE: Duration = Duration::from_secs(60);

/// Clones share the connections.
#[derive(Clone)]
pub struct Network {
    name: ControllerName,
    pub(crate) server: RelayServer,
    pub(crate) relays: Relays,
}

impl Network {
    /// Also returns this controller's callbacks. The relay stops at `shutdown`.
    pub(crate) fn new(
        name: ControllerName,
        credentials: &Credentials,
        shutdown: CancellationToken,
    ) -> (Self, mpsc::Receiver<TcpStream>) {
        let server = RelayServer::new(shutdown);
        let (relays, callbacks) = Relays::new(credentials, Some(server.clone()));
        (Self { name, server, relays }, callbacks)
    }

    /// What this controller knows about itself and the machines that dial it.
    pub(crate) fn reply(&self) -> NetworkReply {
        let (name, presence) = (self.name.to_string(), self.relays.presence());
        let own = PresentMachine { role: MachineRole::Controller, name: name.clone(), round_trip: None, presence };
        let machines = [own].into_iter().chain(self.server.machines()).collect();
        NetworkReply { controller: name, machines, ..NetworkReply::default() }
    }

    /// Measures the paths to the other controllers. Never returns.
    pub(crate) async fn report_paths(self, from: ControllerId, peers: Peers) {
        loop {
            sleep(REPORT_INTERVAL).await;
            let paths = join_all(peers.others().into_iter().map(|peer| self.measure(from, peer))).await;
            self.relays.report(MachineRole::Controller, paths);
        }
    }

    async fn measure(&self, from: ControllerId, peer: Peer) -> Path {
        let (started, mut client) = (Instant::now(), peer.client());
        let answer = timeout(PROBE_TIMEOUT, client.describe(DescribeRequest { from })).await;
        let round_trip = matches!(answer, Ok(Ok(_))).then(|| started.elapsed());
        let way = round_trip.map(|_| self.relays.way_to_controller(peer.address()));
        Path { role: MachineRole::Controller, name: peer.name().to_string(), way, round_trip }
    }

    /// Runs `joining`, and tells the other controllers if it takes too long.
    pub(crate) async fn report_if_slow<T>(&self, joining: impl Future<Output = T>) -> T {
        let mut joining = std::pin::pin!(joining);
        if let Ok(joined) = timeout(JOIN_PATIENCE, &mut joining).await {
            return joined;
        }
        self.relays.set_stuck_joining(true);
        let joined = joining.await;
        self.relays.set_stuck_joining(false);
        joined
    }
}

#[cfg(test)]
mod tests {
    use pontoon_kit::{Authority, Role};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_controller_says_that_it_is_stuck_only_while_its_joining_is_overdue() {
        let credentials = Credentials::new(Authority::create().unwrap().issue(Role::Controller, "c").unwrap()).unwrap();
        let (network, _) = Network::new("c".parse().unwrap(), &credentials, CancellationToken::new());
        let is_stuck = || network.reply().machines[0].presence.is_stuck_joining;
        let joining = async {
            sleep(JOIN_PATIENCE / 2).await;
            let early = is_stuck();
            sleep(JOIN_PATIENCE).await;
            [early, is_stuck()]
        };
        assert_eq!((network.report_if_slow(joining).await, is_stuck()), ([false, true], false));
    }
}
