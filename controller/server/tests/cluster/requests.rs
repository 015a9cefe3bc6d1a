//! Request statistics and live tails, read from other controllers than the ones that the balancers are connected to.

use pontoon_api::call;
use pontoon_api::query::{RoutesQuery, TailQuery};
use pontoon_kit::{Credentials, Role, rpc};
use pontoon_model::{ServoId, Timestamp};
use pontoon_proto::services::BalancersClient;
use pontoon_proto::{
    AppReport, BalancerDirective, BalancerMessage, RequestCounts, RequestLine, RequestReport, ServoLoad, TailChunk,
    TailRequest,
};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::fake_balancer::hello;
use super::nodes::{Cluster, until};
use crate::nodes::{create_app, parsed};

/// A session of a balancer that reports requests.
struct Session {
    outbox: mpsc::Sender<BalancerMessage>,
    inbound: Streaming<BalancerDirective>,
}

impl Session {
    async fn open(cluster: &Cluster, node: usize, name: &str) -> Self {
        let credentials = Credentials::new(cluster.authority.issue(Role::Balancer, name).unwrap()).unwrap();
        let channel = rpc::channel(cluster.grpc(node), Role::Controller, &credentials).unwrap();
        let (outbox, outbound) = mpsc::channel(16);
        outbox.send(BalancerMessage::Hello(hello(name, 0))).await.unwrap();
        let request = crate::opening(ReceiverStream::new(outbound));
        let opened = BalancersClient::new(channel).session(request).await.unwrap();
        Self { outbox, inbound: opened.into_inner() }
    }

    /// The next directive about a tail.
    async fn next(&mut self) -> BalancerDirective {
        loop {
            let bound = std::time::Duration::from_secs(20);
            let directive = tokio::time::timeout(bound, self.inbound.message()).await.expect("a directive");
            let directive = directive.unwrap().expect("the session goes on");
            if matches!(directive, BalancerDirective::TailWanted { .. } | BalancerDirective::TailUnwanted { .. }) {
                return directive;
            }
        }
    }

    async fn report(&self, requests: u64) {
        let mut counts = RequestCounts { requests, statuses: [0, requests, 0, 0, 0], ..RequestCounts::default() };
        counts.latency[0] = requests;
        let servos = vec![ServoLoad { servo: ServoId(1), in_flight: 2, ejected: true }];
        let app = AppReport { app: "site".parse().unwrap(), counts, in_flight: 3, servos };
        self.outbox.send(BalancerMessage::Requests(RequestReport { apps: vec![app] })).await.unwrap();
    }
}

fn line(status: u16) -> RequestLine {
    RequestLine {
        at: Timestamp(9),
        client: "10.0.0.1".into(),
        method: "GET".into(),
        host: "site.localhost".into(),
        path: "/".into(),
        protocol: "http/1.1".into(),
        status,
        bytes: 5,
        micros: 1_500,
        servo: Some(ServoId(1)),
        request_id: None,
    }
}

/// Waits until controller 0 reports this many requests.
async fn counted(cluster: &Cluster, wanted: u64, complete: bool) -> Value {
    until("the requests to be counted", async || {
        let requests: Value = cluster.send(0, call::show_requests(&parsed("site"))).await;
        // Long enough for a busy machine.
        let found = requests["windows"][1]["requests"] == wanted && requests["complete"] == complete;
        if found { Ok(requests) } else { Err(requests.to_string()) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_controller_answers_for_all_balancers() {
    let mut cluster = Cluster::start(3).await;
    cluster.send(0, create_app("site")).await;
    let (one, other) = (Session::open(&cluster, 1, "lb1").await, Session::open(&cluster, 2, "lb2").await);
    one.report(20).await;
    other.report(30).await;
    let requests = counted(&cluster, 50, true).await;
    let window = &requests["windows"][1];
    assert_eq!((&window["statuses"]["2xx"], &window["seconds"]), (&json!(50), &json!(60)));
    assert!(window["rate"].as_f64().is_some_and(|rate| (rate - 50.0 / 60.0).abs() < 1e-9), "{window}");
    assert!(window["p99_ms"].as_f64().is_some_and(|ms| ms > 0.0 && ms <= 1.0), "{window}");
    assert_eq!((&requests["in_flight"], requests["balancers"].as_array().unwrap().len()), (&json!(6), 2));
    let routes = cluster.send(0, call::list_routes(&RoutesQuery { load: true })).await;
    assert!(routes[0]["rate"].is_number() && routes[0]["in_flight"].is_number(), "{routes}");
    assert!(cluster.send(0, call::list_routes(&RoutesQuery::default())).await[0].get("rate").is_none());

    // A balancer connects to another controller: its earlier reports still count, and only once.
    drop(other);
    let other = Session::open(&cluster, 1, "lb2").await;
    other.report(5).await;
    counted(&cluster, 55, true).await;
    cluster.stop(2).await;
    let left = counted(&cluster, 25, false).await;
    assert_eq!(left["balancers"].as_array().unwrap().len(), 2, "{left}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tail_at_any_controller_gets_requests_and_balancers_send_them_only_while_it_is_open() {
    let cluster = Cluster::start(3).await;
    cluster.send(0, create_app("site")).await;
    let mut early = Session::open(&cluster, 1, "lb1").await;
    let mut tail =
        cluster.open(0, call::tail_requests(&parsed("site"), &TailQuery { status: Some("5xx".into()) })).await;
    let wanted = TailRequest { app: "site".parse().unwrap(), status_from: 500, status_to: 599 };
    let stream_of = |directive| match directive {
        BalancerDirective::TailWanted { stream, request } if request == wanted => stream,
        other => panic!("{other:?}"),
    };
    let stream = stream_of(early.next().await);
    // A balancer that connects later is asked, too.
    let mut late = Session::open(&cluster, 2, "lb2").await;
    let later = stream_of(late.next().await);

    let chunk = |stream, status, left_out| {
        BalancerMessage::Tail(TailChunk { stream, balancer: None, lines: vec![line(status)], left_out })
    };
    early.outbox.send(chunk(stream, 500, 0)).await.unwrap();
    let first: Value = serde_json::from_str(&tail.next_line().await).unwrap();
    assert_eq!(
        (&first["status"], &first["balancer"], &first["ms"]),
        (&json!(500), &json!("lb1"), &json!(1.5)),
        "{first}"
    );
    late.outbox.send(chunk(later, 503, 7)).await.unwrap();
    let second: Value = serde_json::from_str(&tail.next_line().await).unwrap();
    assert_eq!((&second["status"], &second["balancer"]), (&json!(503), &json!("lb2")), "{second}");
    let third: Value = serde_json::from_str(&tail.next_line().await).unwrap();
    assert_eq!(third, json!({"balancer": "lb2", "left_out": 7}));

    drop(tail);
    for (session, stream) in [(&mut early, stream), (&mut late, later)] {
        assert_eq!(session.next().await, BalancerDirective::TailUnwanted { stream });
    }
    let wrong = cluster
        .try_send(0, call::tail_requests(&parsed("site"), &TailQuery { status: Some("700".into()) }))
        .await
        .unwrap_err();
    assert!(wrong.contains("is not a status"), "{wrong}");
    cluster.stop_all().await;
}
