//! Opens a tunnel to a servo behind a name.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use pontoon_kit::{Backoff, Role, rpc};
use pontoon_model::{AppName, InternalTable, InternalTarget, ServoId};
use pontoon_proto::services::neighbours_client::NeighboursClient;
use pontoon_proto::{Purpose, Tunnel, TunnelPart, TunnelRequest};
use rand::seq::SliceRandom;
use tokio::time::{Instant, sleep, timeout};

use super::Internal;

/// How long a new connection waits for a servo: enough for a database to restart.
const HOLD: Duration = Duration::from_secs(30);
const RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(500));
/// For this long, an agent that could not be reached directly is reached through the controllers first.
const RELAY_FOR: Duration = Duration::from_secs(10 * 60);

/// `None` if the app has no such name.
pub(super) fn targets<'a>(
    table: &'a InternalTable,
    app: &AppName,
    name: &str,
    port: u16,
) -> Option<&'a Vec<InternalTarget>> {
    table.apps.get(app)?.targets(name, port)
}

impl Internal {
    /// Tries all servos again and again, the best first, until one accepts or the time is up.
    pub(super) async fn dial(self: &Arc<Self>, app: &AppName, name: &str, port: u16) -> io::Result<(ServoId, Tunnel)> {
        let mut last = io::Error::other("no servo is ready, or the link was removed");
        let trying = async {
            let mut backoff = Backoff::new(RETRY.0, RETRY.1);
            loop {
                let mut ready = targets(&self.table.borrow(), app, name, port).cloned().unwrap_or_default();
                ready.retain(|target| target.rank.is_some());
                ready.shuffle(&mut rand::rng());
                ready.sort_by_key(|target| target.rank);
                for target in ready {
                    match async { self.open(&target, port).await?.accepted().await }.await {
                        Ok(tunnel) => return (target.servo, tunnel),
                        Err(error) => last = error,
                    }
                }
                sleep(backoff.wait()).await;
            }
        };
        timeout(HOLD, trying).await.map_err(|_| io::Error::other(format!("{app} cannot reach {name}:{port}: {last}")))
    }

    async fn open(self: &Arc<Self>, target: &InternalTarget, port: u16) -> io::Result<Tunnel> {
        let (from, servo, member) = (self.host.clone(), target.servo, target.member);
        let port = target.port.unwrap_or(port);
        if target.host == self.host {
            let (near, far) = Tunnel::pair();
            tokio::spawn(Arc::clone(self).serve(from, servo, port, member, far));
            return Ok(near);
        }
        let request = TunnelPart::Request(TunnelRequest {
            host: target.host.clone(),
            purpose: Purpose::Connect { from, servo, port, member },
        });
        let unreachable = || self.unreachable.lock().unwrap_or_else(PoisonError::into_inner);
        unreachable().retain(|_, since| since.elapsed() < RELAY_FOR);
        if let Some(agent) = target.agent.filter(|agent| !unreachable().contains_key(agent)) {
            match self.direct(agent, request.clone()).await {
                Ok(tunnel) => return Ok(tunnel),
                Err(error) => tracing::debug!(%agent, %error, "cannot reach another agent directly"),
            }
            unreachable().insert(agent, Instant::now());
        }
        self.relayed(request).await.ok_or_else(|| {
            // The host or the controllers are down, so the direct way may be the first to work again.
            unreachable().retain(|agent, _| Some(*agent) != target.agent);
            io::Error::other(format!("host {} cannot be reached, directly or through a controller", target.host))
        })
    }

    async fn direct(&self, agent: SocketAddr, request: TunnelPart) -> io::Result<Tunnel> {
        let channel = rpc::channel(agent, Role::Agent, &self.controllers.credentials).map_err(io::Error::other)?;
        let mut client = NeighboursClient::new(channel);
        Tunnel::call(request, |parts| client.tunnel(parts)).await.map_err(io::Error::other)
    }

    /// Asks all controllers; the one that has the session of the other host answers.
    async fn relayed(&self, request: TunnelPart) -> Option<Tunnel> {
        let mut calls = FuturesUnordered::new();
        for address in self.controllers.list.addresses() {
            let (mut client, request) = (self.controllers.dedicated_client(address).ok()?, request.clone());
            calls.push(async move { Tunnel::call(request, |parts| client.tunnel(parts)).await });
        }
        loop {
            if let Ok(tunnel) = calls.next().await? {
                return Some(tunnel);
            }
        }
    }
}
