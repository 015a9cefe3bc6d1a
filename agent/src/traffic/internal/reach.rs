//! Opens tunnels to other agents: directly if possible, or else through a controller.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use pontoon_kit::{Role, rpc, tls};
use pontoon_model::{AppName, CollectMap, HostName, InternalRoutes, InternalTarget, MachineRole};
use pontoon_proto::network::{Callee, Path};
use pontoon_proto::{Tunnel, TunnelPart};
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Internal;
use crate::host::frames;

/// How long a direct attempt runs alone before the controllers are asked, too. It takes three round trips.
const HEAD_START: Duration = Duration::from_millis(500);
/// Pause between two probes of an agent that could not be reached directly.
const PROBE_PAUSE: Duration = Duration::from_secs(1);
/// Between two measurements for `pontoon machine network`, each of which costs a TLS handshake with every linked host.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// Allows for one lost SYN.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Direct,
    Relayed,
}

impl Internal {
    /// Always tries the direct way, so that an earlier failure never makes a connection depend on a controller.
    pub(super) async fn reach(
        &self,
        host: &HostName,
        agent: Option<SocketAddr>,
        request: TunnelPart,
    ) -> io::Result<(Tunnel, Way)> {
        let has_failed = CancellationToken::new();
        let direct = async {
            loop {
                match self.direct(host, agent, request.clone()).await {
                    Ok(tunnel) => return tunnel,
                    Err(error) => tracing::debug!(%host, %error, "cannot reach another agent directly"),
                }
                self.set_reachable(host, false);
                has_failed.cancel();
                // Controllers that are down may take longer to fail than the agent takes to return.
                self.until_reachable(host).await;
            }
        };
        let relayed = async {
            let _ = timeout(HEAD_START, self.unreachable.subscribe().wait_for(|all| all.contains(host))).await;
            let tunnel = self.relayed(host, request.clone()).await;
            if tunnel.is_none() {
                has_failed.cancelled().await;
            }
            tunnel
        };
        let (tunnel, way) = tokio::select! {
            biased;
            tunnel = direct => (Some(tunnel), Way::Direct),
            tunnel = relayed => (tunnel, Way::Relayed),
        };
        self.set_reachable(host, way == Way::Direct);
        let why = || io::Error::other(format!("host {host} cannot be reached, directly or through a controller"));
        Ok((tunnel.ok_or_else(why)?, way))
    }

    /// Like [`Self::reach`]. What it returns with the tunnel ends if that is relayed, and the direct way works again.
    pub(crate) async fn reach_agent(
        &self,
        host: &HostName,
        agent: Option<SocketAddr>,
        request: TunnelPart,
    ) -> io::Result<(Tunnel, impl Future<Output = ()>)> {
        let (tunnel, way) = self.reach(host, agent, request).await?;
        let until_direct = async move {
            if way == Way::Direct {
                std::future::pending().await
            }
            while !self.answers(host, agent).await {
                sleep(REPORT_INTERVAL).await;
            }
        };
        Ok((tunnel, until_direct))
    }

    pub(crate) async fn direct(
        &self,
        host: &HostName,
        agent: Option<SocketAddr>,
        request: TunnelPart,
    ) -> io::Result<Tunnel> {
        let agent = agent.ok_or_else(|| io::Error::other("it does not listen for other agents"))?;
        let credentials = &self.controllers.credentials;
        let dialling = tls::dial_with(frames::PROTOCOL, agent, Role::Agent, host.as_str(), credentials);
        let stream = timeout(rpc::CONNECT_TIMEOUT, dialling).await??;
        frames::call(stream.ok_or_else(|| io::Error::other("it takes no tunnels"))?, request).await
    }

    async fn relayed(&self, host: &HostName, request: TunnelPart) -> Option<Tunnel> {
        let end_to_end = async {
            let (stream, _) =
                self.controllers.relays.relayed(&Callee::Agent(host.clone()), Some(frames::PROTOCOL)).await?;
            frames::call(stream, request).await
        };
        timeout(PROBE_TIMEOUT, end_to_end).await.ok()?.ok()
    }

    fn set_reachable(&self, host: &HostName, is_reachable: bool) {
        self.unreachable.send_if_modified(|all| if is_reachable { all.remove(host) } else { all.insert(host.clone()) });
    }

    pub(super) async fn until_reachable(&self, host: &HostName) {
        let _ = self.unreachable.subscribe().wait_for(|all| !all.contains(host)).await;
    }

    /// Notices when agents can be reached directly again. Never returns.
    pub(super) async fn probe_unreachable(&self) {
        loop {
            sleep(PROBE_PAUSE).await;
            if self.unreachable.borrow().is_empty() {
                continue;
            }
            let mut agents = self.agents(self.table.borrow().apps.values(), |_| true);
            self.unreachable.send_modify(|all| all.retain(|host| agents.contains_key(host)));
            agents.retain(|host, _| self.unreachable.borrow().contains(host));
            let probes = agents.into_iter().map(|(host, agent)| async move {
                if self.answers(&host, agent).await {
                    self.set_reachable(&host, true);
                }
            });
            join_all(probes).await;
        }
    }

    /// Tells the controllers how this agent reaches the hosts that its apps have links to. Never returns.
    pub(super) async fn report_paths(&self) {
        loop {
            sleep(REPORT_INTERVAL).await;
            let agents = self.agents(self.table.borrow().apps.values(), |_| true);
            let paths = agents.into_iter().map(|(host, agent)| async move {
                let measuring = async {
                    let (mut stream, way) =
                        self.controllers.relays.dial(&Callee::Agent(host.clone()), agent, None).await?;
                    let started = Instant::now();
                    stream.read_u8().await.map(|_| (way, started.elapsed()))
                };
                let (way, round_trip) = timeout(PROBE_TIMEOUT, measuring).await.ok().and_then(Result::ok).unzip();
                Path { role: MachineRole::Agent, name: host.to_string(), way, round_trip }
            });
            self.controllers.relays.report(MachineRole::Agent, join_all(paths).await);
        }
    }

    /// The other hosts with members of `app` whose agents cannot be reached directly now. Takes at most [`PROBE_TIMEOUT`].
    pub(crate) async fn unreachable_hosts(&self, app: &AppName) -> BTreeSet<HostName> {
        let agents = self.agents(self.table.borrow().apps.get(app), |target| target.member.is_some());
        let probes = agents.into_iter().map(|(host, agent)| async move {
            let answers = self.answers(&host, agent).await;
            (!answers).then_some(host)
        });
        join_all(probes).await.into_iter().flatten().collect()
    }

    /// The other hosts that `routes` lead to, with the addresses of their agents.
    fn agents<'a>(
        &self,
        routes: impl IntoIterator<Item = &'a InternalRoutes>,
        is_wanted: impl Fn(&InternalTarget) -> bool,
    ) -> BTreeMap<HostName, Option<SocketAddr>> {
        let targets = routes.into_iter().flat_map(|routes| routes.names.values().flatten());
        let others = targets.filter(|target| target.host != self.host && is_wanted(target));
        others.map(|target| (target.host.clone(), target.agent)).collect_map()
    }

    /// Checks the name, too: hosts in different sites may have the same private address.
    async fn answers(&self, host: &HostName, agent: Option<SocketAddr>) -> bool {
        let Some(agent) = agent else { return false };
        // An HTTP/2 server sends its settings once it has accepted the certificate.
        let greeting = async {
            tls::dial(agent, Role::Agent, host.as_str(), &self.controllers.credentials).await?.read_u8().await
        };
        matches!(timeout(PROBE_TIMEOUT, greeting).await, Ok(Ok(_)))
    }
}
