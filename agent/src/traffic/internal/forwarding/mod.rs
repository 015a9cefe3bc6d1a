//! Keeps the iptables rules for internal names, and lets the kernel forward connections between the servos of this host. That is nearly
//! as fast as a direct connection, and goes on while the agent restarts. Whatever has no rule goes to the agent's listener.

mod namespace;
mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::next_tick;
use pontoon_model::{CollectMap, ServoId};
use tokio::time::{Instant, sleep, timeout};

use super::in_flight::Forwarded;
use super::{Internal, LOCAL_TIMEOUT};
use crate::runtime::Endpoint;
use crate::traffic::firewall::redirect::{BridgePort, Forwarding, Pair, Redirect, Route};
use plan::{Plan, Stage, Wanted};

pub(super) use namespace::Namespace;

/// How often to look whether the network was created again, and whether connections have lingered long enough.
const POLL: Duration = Duration::from_secs(1);
/// How often to write the rules again: reloading a firewall may delete them.
const CHECK_RULES: Duration = Duration::from_secs(30);
/// Pause after iptables has failed.
const RETRY: Duration = Duration::from_secs(5);

struct Container {
    port: BridgePort,
    namespace: Namespace,
}

pub(super) struct Rules<'a> {
    internal: &'a Internal,
    redirect: Redirect,
    /// Why the kernel cannot forward.
    obstacle: Option<String>,
    endpoints: Arc<[Endpoint]>,
    /// False if containers have started or stopped since `endpoints` were listed.
    is_current: bool,
    /// `None` if it could not be inspected.
    containers: BTreeMap<ServoId, Option<Container>>,
    pairs: BTreeMap<Pair, Stage>,
    applied: Option<Forwarding>,
}

impl<'a> Rules<'a> {
    pub(super) async fn new(internal: &'a Internal, redirect: Redirect) -> Self {
        let pairs = redirect.pairs().await.into_iter().map(|pair| (pair, Stage::Adopted)).collect_map();
        let (endpoints, containers) = (Arc::default(), BTreeMap::new());
        Self { internal, redirect, obstacle: None, endpoints, is_current: false, containers, pairs, applied: None }
    }

    /// Returns when there is another bridge.
    pub(super) async fn keep(mut self) {
        let Internal { runtime, table, gates, .. } = self.internal;
        let (mut tables, mut gates, mut endpoints) = (table.subscribe(), gates.subscribe(), runtime.endpoints());
        let mut next_check = Instant::now();
        while runtime.bridge().as_ref() == Some(&self.redirect.bridge) {
            if Instant::now() >= next_check {
                self.check().await;
                next_check = Instant::now() + CHECK_RULES;
            }
            self.update().await;
            tokio::select! {
                biased;
                Ok(()) = endpoints.changed() => self.is_current = false,
                Ok(()) = tables.changed() => {}
                Ok(()) = gates.changed() => {}
                () = next_tick(POLL) => {}
            }
        }
    }

    async fn check(&mut self) {
        // The rules from before may still work, so the listener stays.
        if let Err(why) = self.redirect.hook().await {
            tracing::warn!(why, "cannot set the iptables rules for internal names; retrying");
        }
        let mut checked = self.redirect.hook_forwarding().await;
        if checked.is_ok() && (self.applied.is_none() || self.obstacle.is_some()) {
            checked = Namespace::check().await;
        }
        self.set_obstacle(checked.err());
        self.containers.retain(|_, container| container.is_some());
        (self.is_current, self.applied) = (false, None);
    }

    fn set_obstacle(&mut self, why: Option<String>) {
        if why.is_some() && why != self.obstacle {
            tracing::warn!(why, "connections between the servos of this host go through the agent, which is slower");
        }
        self.obstacle = why;
    }

    async fn update(&mut self) {
        let Internal { host, runtime, table, .. } = self.internal;
        let may_forward =
            self.obstacle.is_none() && Plan { host, table: &table.borrow(), endpoints: &[] }.may_forward();
        if !self.is_current
            && (may_forward || !self.pairs.is_empty())
            && let Ok(Ok(_)) = timeout(LOCAL_TIMEOUT, runtime.list()).await
        {
            (self.endpoints, self.is_current) = (Arc::clone(&runtime.endpoints().borrow()), true);
        }
        let (table, endpoints) = (table.borrow().clone(), Arc::clone(&self.endpoints));
        let plan = Plan { host, table: &table, endpoints: &endpoints };
        let wanted = if may_forward { plan.routes() } else { Vec::new() };
        self.inspect(&plan, &wanted).await;
        self.close_unlinked(&plan).await;
        let routes: Vec<_> = wanted.iter().filter_map(|wanted| self.route(wanted)).collect();
        self.pairs.extend(routes.iter().flat_map(Route::pairs).map(|pair| (pair, Stage::Linked)));
        let holds_others = may_forward && self.is_current && plan.has_local_link();
        let known = holds_others.then(|| endpoints.iter().map(|endpoint| endpoint.ip).collect());
        self.apply(Forwarding { routes, pairs: self.pairs.keys().cloned().collect(), known }).await;
    }

    /// Finds the interfaces and namespaces that are needed and not known yet.
    async fn inspect(&mut self, plan: &Plan<'_>, wanted: &[Wanted<'_>]) {
        let redirect = &self.redirect;
        self.containers.retain(|_, found| found.as_ref().is_none_or(|found| redirect.has_port(&found.port.interface)));
        let routed = wanted.iter().flat_map(|wanted| wanted.servers.iter().chain([&wanted.client])).copied();
        let servers = self.pairs.keys().filter_map(|pair| plan.at(pair.server.ip));
        let mut missing: BTreeSet<_> = routed.chain(servers).map(|endpoint| endpoint.servo).collect();
        missing.retain(|servo| self.is_current && !self.containers.contains_key(servo));
        for servo in missing {
            // A container that has just stopped has no namespace.
            let Ok(Some((path, ip))) = timeout(LOCAL_TIMEOUT, self.internal.runtime.network_namespace(servo)).await
            else {
                continue;
            };
            let namespace = Namespace(path);
            let interface = namespace.interface(redirect).await.inspect_err(|why| {
                tracing::info!(%servo, why, "the connections of a servo go through the agent, which is slower");
            });
            let container = interface.ok().map(|interface| Container { port: BridgePort { ip, interface }, namespace });
            self.containers.insert(servo, container);
        }
    }

    fn route(&self, Wanted { client, address, servers, except }: &Wanted) -> Option<Route> {
        let port = |endpoint: &Endpoint| Some(self.containers.get(&endpoint.servo)?.as_ref()?.port.clone());
        let servers = servers.iter().copied().map(port).collect::<Option<_>>()?;
        Some(Route { client: port(client)?, address: *address, servers, except: except.clone() })
    }

    fn container(&self, port: &BridgePort) -> Option<(ServoId, &Namespace)> {
        let mut all = self.containers.iter().filter_map(|(servo, container)| Some((*servo, container.as_ref()?)));
        all.find(|(_, container)| container.port == *port).map(|(servo, container)| (servo, &container.namespace))
    }

    /// Forgets the pairs that are no longer allowed. Their rules still exist, so the resets reach the clients.
    async fn close_unlinked(&mut self, plan: &Plan<'_>) {
        for (pair, stage) in std::mem::take(&mut self.pairs) {
            if ![&pair.client, &pair.server].iter().all(|port| self.redirect.has_port(&port.interface)) {
                continue;
            }
            let target = plan.target(&pair);
            let gate = target.and_then(|target| self.internal.gates.subscribe().borrow().get(&target.servo).copied());
            // Until Docker has answered, nothing is known about the servos of an earlier run.
            let is_unknown = stage == Stage::Adopted && !self.is_current;
            if let Some(next) = if is_unknown { Some(stage) } else { stage.next(target, gate, Instant::now()) } {
                self.pairs.insert(pair, next);
            } else if let Some((servo, namespace)) = self.container(&pair.server)
                && let Err(why) = namespace.close(pair.client.ip).await
            {
                tracing::warn!(%servo, why, "cannot close the connections of a removed link; their packets are dropped");
            }
        }
    }

    async fn apply(&mut self, mut forwarding: Forwarding) {
        if self.applied.as_ref() != Some(&forwarding) {
            let mut result = self.redirect.apply(&forwarding).await;
            if let Err(why) = &result
                && !forwarding.routes.is_empty()
            {
                // The kernel may lack a module that only forwarding needs.
                self.set_obstacle(Some(why.clone()));
                let in_force = self.redirect.pairs().await;
                self.pairs.retain(|pair, _| in_force.contains(pair));
                forwarding = Forwarding { pairs: self.pairs.keys().cloned().collect(), ..Forwarding::default() };
                result = self.redirect.apply(&forwarding).await;
            }
            if let Err(why) = result {
                tracing::warn!(why, "cannot set the iptables rules for internal names; retrying");
                self.applied = None;
                return sleep(RETRY).await;
            }
        }
        let mut forwarded = BTreeMap::new();
        for pair in &forwarding.pairs {
            let Some((servo, namespace)) = self.container(&pair.server) else { continue };
            let new = || {
                let is_routed = forwarding.routes.iter().any(|route| route.servers.contains(&pair.server));
                Forwarded { namespace: namespace.clone(), clients: Vec::new(), is_routed }
            };
            forwarded.entry(servo).or_insert_with(new).clients.push(pair.client.ip);
        }
        self.internal.in_flight.set_forwarded(forwarded);
        self.applied = Some(forwarding);
    }
}
