//! A controller that has gone back in time, and a host that has not.

use std::time::Duration;

use pontoon_api::call;
use pontoon_kit::{Credentials, Role, rpc};
use pontoon_model::NEWEST_LEVEL;
use pontoon_proto::services::AgentsClient;
use pontoon_proto::{AgentDirective, AgentHello, AgentMessage};
use tokio::time::timeout;
use tokio_stream::StreamExt as _;

use super::fake_agent::hello;
use super::nodes::{Cluster, until};

/// Connects as a host whose assignment has this generation. Returns that of the first one that it gets.
async fn next_generation(cluster: &Cluster, generation: u64) -> u64 {
    let credentials = Credentials::new(cluster.authority.issue(Role::Agent, "h1").unwrap()).unwrap();
    let mut client = AgentsClient::new(rpc::channel(cluster.grpc(0), Role::Controller, &credentials).unwrap());
    let hello = tokio_stream::once(AgentMessage::Hello(AgentHello { generation, ..hello("h1") }));
    let mut directives =
        client.session(crate::opening(hello.chain(tokio_stream::pending()))).await.unwrap().into_inner();
    loop {
        if let AgentDirective::Assignment(assignment) = directives.message().await.unwrap().unwrap() {
            return assignment.generation;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_with_newer_orders_keeps_them() {
    let cluster = Cluster::start(1).await;
    until("the newest level", async || {
        let status = cluster.try_send(0, call::show_status()).await?;
        if status["feature_level"] == NEWEST_LEVEL { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    let first = next_generation(&cluster, 0).await;
    let known = next_generation(&cluster, first).await;
    // The second is as after the state has overtaken the host's number.
    for generation in [known + 1_000, known] {
        assert!(timeout(Duration::from_secs(2), next_generation(&cluster, generation)).await.is_err());
    }
    let problems = cluster.send(0, call::show_status()).await["problems"].to_string();
    assert!(problems.contains("is older than host h1"), "{problems}");
    cluster.stop_all().await;
}
