//! The gRPC service for balancers: a session registers the balancer, sends it the route and edge tables and takes its
//! acknowledgements.

use std::sync::Arc;

use pontoon_core::{State, command};
use pontoon_kit::{CancellationToken, Peer, Role, rpc};
use pontoon_model::{AppName, BalancerName, EdgeTable, MachineRole, ProcessName, RouteTable, RouteVersion};
use pontoon_proto::network::KnownHosts;
use pontoon_proto::services::Balancers;
use pontoon_proto::session;
use pontoon_proto::{BalancerDirective, BalancerHello, BalancerMessage, SourceReport};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

use super::known;
use super::requests::RequestStats;
use super::tails::{TailSource, Tails};
use super::{
    ConnectedMachines, ControllersFeed, Heartbeats, HostsFeed, LEAVE_GRACE, OUTBOX_CAPACITY, SESSION_TIMEOUT,
    TableFeed, edge, key_of, peering, push_trust, routes, sources, wait_until_leaderless,
};
use crate::sealing::SealingKeys;
use crate::trust::TrustUpdates;
use pontoon_consensus::{Leadership, Levels, Proposer, StateFeed};

type Outbox = mpsc::Sender<Result<BalancerDirective, Status>>;

/// The gRPC service for balancers.
#[derive(Clone)]
pub struct BalancersService {
    pub feed: StateFeed,
    /// Addresses of the controllers.
    pub controllers: ControllersFeed,
    pub hosts: HostsFeed,
    pub routes: TableFeed<RouteTable>,
    /// Everything besides the routes: domains, settings of apps, certificates, keys.
    pub edge: TableFeed<EdgeTable>,
    pub proposer: Proposer,
    pub levels: Levels,
    pub leadership: watch::Receiver<Leadership>,
    pub connected: ConnectedMachines,
    pub heartbeats: Heartbeats,
    /// Collects the request counts that balancers report.
    pub requests: RequestStats,
    /// Live tails of requests.
    pub tails: Tails,
    /// Decrypts the keys of certificates, cookies and session tickets.
    pub sealing: SealingKeys,
    pub shutdown: CancellationToken,
}

impl Balancers for BalancersService {
    type SessionStream = session::Directives<BalancerDirective>;

    async fn session(
        &self,
        request: Request<Streaming<BalancerMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let peer = rpc::caller(&request, Role::Balancer)?;
        let trust_updates = TrustUpdates::new(MachineRole::Balancer, &peer.id, key_of(&request));
        let level = super::level_of(&self.levels, "balancer", &peer, request.metadata())?;
        let (outbox, receiver) = mpsc::channel(OUTBOX_CAPACITY);
        let service = self.clone();
        pontoon_kit::spawn(async move {
            let ended = tokio::select! {
                ended = service.serve(&peer, trust_updates, (request, level), &outbox) => ended,
                () = service.shutdown.cancelled() => Err(Status::unavailable("this controller is stopping")),
            };
            if let Err(status) = ended {
                tracing::info!(balancer = %peer.id, reason = status.message(), "the session is closing");
                // If the outbox is full or closed, nobody reads the reason.
                let _ = outbox.try_send(Err(status));
            }
        });
        Ok(session::response(receiver, level))
    }
}

impl BalancersService {
    async fn serve(
        &self,
        peer: &Peer,
        trust_updates: TrustUpdates,
        (request, level): (Request<Streaming<BalancerMessage>>, u32),
        outbox: &Outbox,
    ) -> Result<(), Status> {
        let mut inbound = request.into_inner();
        let hello = read_hello(peer, &mut inbound).await?;
        let _connected = self.connected.register(MachineRole::Balancer, &peer.id, hello.version.clone());
        let index = self.register(&hello).await?;
        tracing::info!(balancer = %hello.name, site = %hello.site, have = %hello.have, "a balancer is connected");
        let tail_source = self.tails.add_balancer(outbox);
        self.heartbeats.note_edge_version(&hello.name, RouteVersion::default());
        let mut hosts = self.hosts.clone();
        // Before the routes: without it, the first requests would cross sites in plain text.
        send_hosts(&mut hosts, outbox).await?;
        let (sources, reported) = watch::channel(None);
        let update = |state: &State, report: &SourceReport| sources::balancer_update(state, &hello.name, report);
        let (_port, https_port) = watch::channel(Some(hello.https_port));
        let note_port = |state: &State, &port: &Option<u16>| {
            let is_new = state.balancer(&hello.name)?.https_port != port;
            is_new.then(|| command::NoteHttpsPort { balancer: hello.name.clone(), port }.into())
        };
        let ended = tokio::select! {
            () = peering::keep_recorded(&self.feed, &self.proposer, https_port, note_port) => Ok(()),
            ended = self.receive(&hello.name, &mut inbound, &tail_source, &sources) => ended,
            () = peering::keep_recorded(&self.feed, &self.proposer, reported, update) => Ok(()),
            ended = self.push_routes(&hello, index, outbox) => ended,
            ended = self.push_edge(index, level, outbox) => ended,
            ended = push_trust(self.feed.trust(), trust_updates, outbox, BalancerDirective::Trust) => ended,
            ended = self.push_controllers(outbox) => ended,
            ended = push_hosts(hosts, outbox) => ended,
            () = peering::keep_peer(self.feed.clone(), self.proposer.clone(), &hello.name, hello.reach) => Ok(()),
            () = wait_until_leaderless(self.leadership.clone()) => {
                // The session ends whether the balancer reads this or not.
                let _ = outbox.try_send(Ok(BalancerDirective::Reconnect));
                tokio::time::sleep(LEAVE_GRACE).await;
                Err(Status::unavailable("this controller has no leader"))
            }
        };
        self.heartbeats.forget_balancer(&hello.name);
        ended
    }

    async fn register(&self, hello: &BalancerHello) -> Result<u64, Status> {
        let command =
            command::RegisterBalancer { name: hello.name.clone(), site: hello.site.clone(), listen: hello.listen };
        match timeout(SESSION_TIMEOUT, self.proposer.propose(command.into())).await {
            Ok(Ok((_, index))) => Ok(index),
            Ok(Err(error)) => Err(Status::unavailable(format!("the balancer cannot be registered: {error}"))),
            Err(_) => Err(Status::unavailable("the balancer cannot be registered: no leader answered in time")),
        }
    }

    async fn receive(
        &self,
        name: &BalancerName,
        inbound: &mut Streaming<BalancerMessage>,
        tail_source: &TailSource,
        sources: &watch::Sender<Option<SourceReport>>,
    ) -> Result<(), Status> {
        while let Some(message) = inbound.message().await? {
            match message {
                BalancerMessage::Ack(ack) => self.heartbeats.note_ack(name, ack),
                BalancerMessage::Requests(report) => self.requests.record(&self.feed.snapshot(), name, report),
                BalancerMessage::Tail(chunk) => tail_source.forward(name, chunk),
                BalancerMessage::EdgeApplied(version) => self.heartbeats.note_edge_version(name, version),
                BalancerMessage::Ports(reports) => {
                    self.heartbeats.note_ports(name, reports);
                    let has_zone = self.feed.look(|state| state.edge().zone().is_some());
                    let problem = self.heartbeats.port_status(name, pontoon_model::Zone::PORT).flatten();
                    self.connected.note_dns_problem(name.as_str(), problem.filter(|_| has_zone));
                }
                BalancerMessage::Busy(servos) => self.heartbeats.note_busy_servos(name, servos),
                BalancerMessage::Sources(report) => drop(sources.send_replace(Some(report))),
                BalancerMessage::Wake { apps } => apps.into_iter().for_each(|app| self.wake(app)),
                BalancerMessage::Hello(_) => return Err(Status::invalid_argument("a second Hello in one session")),
            }
        }
        tracing::info!(balancer = %name, "the balancer closed its session");
        Ok(())
    }

    /// Starts a servo of a sleeping app.
    fn wake(&self, app: AppName) {
        let is_asleep = |state: &State| state.app(&app).is_some_and(|app| state.is_asleep(app));
        if self.feed.look(is_asleep) {
            let (process, why) = (ProcessName::web(), "a request arrived".to_owned());
            let (proposer, wake) = (self.proposer.clone(), command::ScaleByRules { app, process, to: 1, why });
            pontoon_kit::spawn(async move {
                if let Err(error) = proposer.propose(wake.into()).await {
                    tracing::warn!(%error, "could not start an app that is scaled to zero; its next request tries again");
                }
            });
        }
    }

    /// Sends the controllers' addresses, at once and at every change.
    async fn push_controllers(&self, outbox: &Outbox) -> Result<(), Status> {
        let mut feed = self.controllers.clone();
        loop {
            send(outbox, BalancerDirective::Controllers { known: known::next_list(&mut feed).await }).await?;
            if feed.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Sends the route table, unless the balancer has it already, and then every change.
    async fn push_routes(&self, hello: &BalancerHello, index: u64, outbox: &Outbox) -> Result<(), Status> {
        let mut tables = self.routes.subscribe();
        let stopping = || Status::unavailable("this controller is stopping");
        // The balancer may have its version from another controller, so first catch up with its registration.
        let known = self.feed.at(index).await.route_version();
        let mut current = tables.at_least(known).await.ok_or_else(stopping)?;
        if hello.have != current.version {
            for directive in routes::full_table(&current) {
                send(outbox, directive).await?;
            }
        }
        loop {
            let next = tables.changed().await.ok_or_else(stopping)?;
            for directive in routes::changes(&current, &next) {
                send(outbox, directive).await?;
            }
            current = next;
        }
    }

    /// Sends the edge table and then every change.
    async fn push_edge(&self, index: u64, level: u32, outbox: &Outbox) -> Result<(), Status> {
        let mut tables = self.edge.subscribe();
        let stopping = || Status::unavailable("this controller is stopping");
        // As for the routes, catch up first.
        let known = self.feed.at(index).await.edge().version();
        let readable = |table: Arc<EdgeTable>| {
            if level >= pontoon_core::level::SAFE_DEFAULTS { table } else { edge::without_redirects(&table) }
        };
        let mut current = readable(tables.at_least(known).await.ok_or_else(stopping)?);
        for directive in edge::full_table(&current) {
            send(outbox, self.unseal(directive)?).await?;
        }
        loop {
            let next = readable(tables.changed().await.ok_or_else(stopping)?);
            for directive in edge::changes(&current, &next) {
                send(outbox, self.unseal(directive)?).await?;
            }
            current = next;
        }
    }

    /// Decrypts the sealed values of a directive. If that fails, the session ends: the balancer keeps its tables and
    /// connects to another controller.
    fn unseal(&self, directive: BalancerDirective) -> Result<BalancerDirective, Status> {
        edge::unseal(directive, &self.sealing).map_err(|error| {
            tracing::error!("{error}");
            Status::unavailable(error.to_string())
        })
    }
}

async fn send_hosts(hosts: &mut HostsFeed, outbox: &Outbox) -> Result<(), Status> {
    let list = hosts.borrow_and_update().to_vec();
    send(outbox, BalancerDirective::Hosts(KnownHosts { hosts: list })).await
}

/// Sends every change of the hosts.
async fn push_hosts(mut hosts: HostsFeed, outbox: &Outbox) -> Result<(), Status> {
    while hosts.changed().await.is_ok() {
        send_hosts(&mut hosts, outbox).await?;
    }
    // The node is stopping; sessions end with it.
    std::future::pending().await
}

async fn send(outbox: &Outbox, directive: BalancerDirective) -> Result<(), Status> {
    outbox
        .send_timeout(Ok(directive), SESSION_TIMEOUT)
        .await
        .map_err(|_| Status::deadline_exceeded("the balancer does not read its directives"))
}

async fn read_hello(peer: &Peer, inbound: &mut Streaming<BalancerMessage>) -> Result<BalancerHello, Status> {
    let first =
        timeout(SESSION_TIMEOUT, inbound.message()).await.map_err(|_| Status::deadline_exceeded("no Hello in time"))?;
    let Some(BalancerMessage::Hello(hello)) = first? else {
        return Err(Status::invalid_argument("the first message of a session must be Hello"));
    };
    if peer.id != hello.name.as_str() {
        return Err(Status::permission_denied(format!(
            "the certificate belongs to {}, not to {}: a balancer may only act for itself",
            peer.id, hello.name
        )));
    }
    Ok(hello)
}
