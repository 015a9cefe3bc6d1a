//! The edge table of balancers, in real sessions.

use std::collections::BTreeMap;
use std::sync::Arc;

use pontoon_api::call;
use pontoon_kit::{Credentials, Role, rpc};
use pontoon_model::{EdgeEntry, EdgeKey, RouteVersion};
use pontoon_proto::services::BalancersClient;
use pontoon_proto::{BalancerDirective, BalancerMessage};
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::fake_balancer::hello;
use super::nodes::{Cluster, until};
use crate::nodes::{create_app, from_json, parsed};

/// A session of a balancer that follows the edge table.
struct Session {
    _outbox: mpsc::Sender<BalancerMessage>,
    inbound: Streaming<BalancerDirective>,
    version: RouteVersion,
    entries: BTreeMap<EdgeKey, Arc<EdgeEntry>>,
}

impl Session {
    async fn open(cluster: &Cluster, node: usize) -> Self {
        Self::open_as(cluster, node, "lb1", None).await
    }

    /// Opens a session as balancer `name` with the peer address `reach`.
    async fn open_as(cluster: &Cluster, node: usize, name: &str, reach: Option<&str>) -> Self {
        let credentials = Credentials::new(cluster.authority.issue(Role::Balancer, name).unwrap()).unwrap();
        let channel = rpc::channel(cluster.grpc(node), Role::Controller, &credentials).unwrap();
        let (outbox, outbound) = mpsc::channel(4);
        let reach = reach.map(|reach| reach.parse().unwrap());
        outbox.send(BalancerMessage::Hello(pontoon_proto::BalancerHello { reach, ..hello(name, 0) })).await.unwrap();
        let request = crate::opening(ReceiverStream::new(outbound));
        let inbound = BalancersClient::new(channel).session(request).await.unwrap().into_inner();
        let mut session = Self { _outbox: outbox, inbound, version: RouteVersion(0), entries: BTreeMap::new() };
        let mut whole = false;
        while !whole {
            whole = matches!(session.next().await, BalancerDirective::Edge(_));
        }
        session
    }

    async fn next(&mut self) -> BalancerDirective {
        let bound = std::time::Duration::from_secs(20);
        let directive = tokio::time::timeout(bound, self.inbound.message()).await.expect("a directive");
        let directive = directive.unwrap().expect("the session goes on");
        let of = |entries: &[Arc<EdgeEntry>]| -> BTreeMap<_, _> {
            entries.iter().map(|entry| (entry.key(), entry.clone())).collect()
        };
        match &directive {
            BalancerDirective::Edge(table) => {
                (self.version, self.entries) = (table.version, of(&table.entries));
            }
            BalancerDirective::EdgeDelta(delta) => {
                assert_eq!(delta.from, self.version, "it follows on what was sent before");
                self.version = delta.to;
                delta.removed.iter().for_each(|key| drop(self.entries.remove(key)));
                self.entries.extend(of(&delta.changed));
            }
            _ => {}
        }
        directive
    }

    /// Reads directives until the table has an entry, or does not have it any more.
    async fn until(&mut self, key: &EdgeKey, there: bool) -> Option<Arc<EdgeEntry>> {
        while self.entries.contains_key(key) != there {
            self.next().await;
        }
        self.entries.get(key).cloned()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_balancer_gets_the_keys_at_any_controller_and_the_same_at_each() {
    let cluster = Cluster::start(3).await;
    let mut of_each = Vec::new();
    for node in 0..3 {
        let mut session = Session::open(&cluster, node).await;
        of_each.push(session.until(&EdgeKey::Keys, true).await.unwrap());
    }
    assert!(matches!(&*of_each[0], EdgeEntry::Keys(keys) if keys.len() == 1), "{of_each:?}");
    assert!(of_each.iter().all(|keys| *keys == of_each[0]), "one cluster, one key");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_reach_balancers_at_every_controller_and_new_sessions_start_with_them() {
    let cluster = Cluster::start(3).await;
    cluster.send(0, create_app("shop")).await;
    let mut session = Session::open(&cluster, 1).await;
    let domain = EdgeKey::Domain("a.example".parse().unwrap());
    let settings = EdgeKey::App("shop".parse().unwrap());
    let index =
        cluster.send(0, call::add_domain(&parsed("shop"), &from_json(json!({"domain": "a.example"})))).await["index"]
            .clone();
    let told = session.until(&domain, true).await.unwrap();
    assert!(matches!(&*told, EdgeEntry::Domain { route, .. } if route == "shop.localhost"), "{told:?}");
    assert!(!session.entries.contains_key(&settings), "the defaults need no entry");
    assert!(Some(session.version.0) >= index.as_u64());

    let mut other = Session::open(&cluster, 2).await;
    assert_eq!(other.until(&domain, true).await, Some(told));
    cluster.send(2, call::destroy_app(&parsed("shop"))).await;
    for session in [&mut session, &mut other] {
        session.until(&domain, false).await;
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn balancers_learn_of_each_other() {
    let cluster = Cluster::start(3).await;
    let first = Session::open_as(&cluster, 0, "lb1", Some("10.0.0.1:7720")).await;
    let second = Session::open_as(&cluster, 1, "lb2", Some("dials-out")).await;
    let mut third = Session::open_as(&cluster, 2, "lb3", None).await;
    let key = |name: &str| EdgeKey::Peer(name.parse().unwrap());
    let row = |entry: &EdgeEntry| match entry {
        EdgeEntry::Peer(row) => format!("{} {} {}", row.name, row.site, row.reach),
        other => panic!("{other:?}"),
    };
    assert_eq!(row(&third.until(&key("lb1"), true).await.unwrap()), "lb1 test.0 10.0.0.1:7720");
    assert_eq!(row(&third.until(&key("lb2"), true).await.unwrap()), "lb2 test.0 dials-out");
    assert!(!third.entries.contains_key(&key("lb3")));
    // One that restarts without a listener has no peer address any more.
    drop(first);
    let first = Session::open_as(&cluster, 1, "lb1", None).await;
    third.until(&key("lb1"), false).await;
    drop((first, second));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_keeps_the_base_domain_unless_the_configuration_has_a_new_one() {
    let mut cluster = Cluster::start(1).await;
    let committed = cluster.data_dir(0).join("base-domain");
    let until_configured = async |domain: &str| {
        let is_committed = || std::fs::read_to_string(&committed).is_ok_and(|text| text == domain);
        until("the configured base domain", async || is_committed().then_some(()).ok_or(String::new())).await;
    };
    until_configured("localhost").await;
    cluster.send(0, call::set_base_domain(&from_json(json!({ "base_domain": "apps.example.org" })))).await;

    cluster.stop(0).await;
    cluster.launch_as(0, |config| config.site = parsed("moved"));
    until("the controller has announced itself", async || {
        let controllers = cluster.try_send(0, call::list_controllers()).await?;
        (controllers[0]["site"] == "moved").then_some(()).ok_or(controllers.to_string())
    })
    .await;
    // The base domain would follow the announcement at once, and so come before this change.
    cluster.send(0, create_app("shop")).await;
    assert_eq!(cluster.send(0, call::show_status()).await["base_domain"], "apps.example.org");

    cluster.stop(0).await;
    cluster.launch_as(0, |config| config.base_domain = Some("edited.example.org".into()));
    until_configured("edited.example.org").await;
    assert_eq!(cluster.send(0, call::show_status()).await["base_domain"], "edited.example.org");
    cluster.stop_all().await;
}
