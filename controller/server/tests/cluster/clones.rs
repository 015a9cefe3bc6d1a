//! A new start of an agent, while the state says that its host is up.

use std::time::Duration;

use pontoon_api::call;
use pontoon_kit::{Credentials, Identity, Role, rpc};
use pontoon_model::{Incarnation, MemoryBytes};
use pontoon_proto::services::{AgentsClient, PeersClient};
use pontoon_proto::{AgentHello, AgentMessage, Heartbeat, RelayBatch};
use tokio_stream::StreamExt;
use tonic::Code;

use crate::fake_agent::{FakeAgent, hello};
use crate::nodes::{Cluster, parsed, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_is_only_a_clone_while_its_namesake_is_connected() {
    let cluster = Cluster::start(1).await;
    let (rebooted, cloned) = (FakeAgent::start(&cluster, "h1", 0).await, FakeAgent::start(&cluster, "h2", 0).await);
    until("both hosts", async || {
        let status = cluster.try_send(0, call::show_status()).await?;
        (status["hosts_up"] == 2).then_some(()).ok_or(status.to_string())
    })
    .await;
    rebooted.stop();
    let refusals = tokio::select! {
        refusals = async { tokio::join!(refusal_of(&cluster, "h1"), refusal_of(&cluster, "h2")) } => refusals,
        never = keep_up(&cluster, "h1") => never,
    };
    assert_eq!(refusals, (Code::Unavailable, Code::AlreadyExists));
    cloned.stop();
    cluster.stop_all().await;
}

async fn refusal_of(cluster: &Cluster, host: &str) -> Code {
    let credentials = Credentials::new(cluster.authority.issue(Role::Agent, host).unwrap()).unwrap();
    let mut client = AgentsClient::new(rpc::channel(cluster.grpc(0), Role::Controller, &credentials).unwrap());
    let hello = AgentMessage::Hello(AgentHello { incarnation: Incarnation(2), ..hello(host) });
    let opening = crate::opening(tokio_stream::once(hello).chain(tokio_stream::pending()));
    let mut answers = client.session(opening).await.unwrap().into_inner();
    let answer = tokio::time::timeout(Duration::from_secs(60), answers.message()).await.expect("a verdict");
    answer.expect_err("the host is up").code()
}

/// Keeps a host without an agent up, as an overloaded leader does.
async fn keep_up(cluster: &Cluster, host: &str) -> ! {
    let controllers = cluster.send(0, call::list_controllers()).await;
    let from = parsed(controllers[0]["id"].as_str().expect("an id"));
    let credentials = Credentials::new(Identity::load(&cluster.tls(0)).unwrap()).unwrap();
    let mut client = PeersClient::new(rpc::channel(cluster.grpc(0), Role::Controller, &credentials).unwrap());
    let mut sequence = 1000;
    loop {
        sequence += 1;
        let hosts = vec![(parsed(host), Incarnation(1), Heartbeat { sequence, free_memory: MemoryBytes::mib(8192) })];
        client.relay(RelayBatch { from, hosts, balancers: Vec::new() }).await.unwrap();
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
