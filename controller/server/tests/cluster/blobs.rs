//! Which hosts may read which sources and bundles, and which may store one.

use bytes::Bytes;
use pontoon_api::call;
use pontoon_kit::{Credentials, Role, rpc};
use pontoon_model::{BlobRef, Digest, MemoryBytes};
use pontoon_proto::services::AgentsClient;
use pontoon_proto::{BlobPart, BlobRequest, headers};
use serde_json::json;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::fake_agent::{FakeAgent, blobs_at};
use super::nodes::{Cluster, archive, until};
use crate::nodes::{create_app, from_json, parsed};

async fn get(client: &AgentsClient<Channel>, digest: &str) -> Result<usize, Status> {
    let request = BlobRequest { digest: digest.parse().unwrap() };
    let mut parts = client.clone().get_blob(request).await?.into_inner();
    let mut bytes = 0;
    while let Some(part) = parts.message().await? {
        if let BlobPart::Data(data) = part {
            bytes += data.len();
        }
    }
    Ok(bytes)
}

async fn put(client: &AgentsClient<Channel>, bytes: &'static [u8]) -> Result<(), Status> {
    let blob = BlobRef { digest: Digest::of(bytes), size: MemoryBytes(bytes.len() as u64) };
    let parts = [BlobPart::Begin(blob), BlobPart::Data(Bytes::from_static(bytes))];
    client.clone().put_blob(Request::new(tokio_stream::iter(parts))).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_gets_what_it_runs_and_stores_what_it_builds_and_nothing_else() {
    let cluster = Cluster::start(3).await;
    let agent = FakeAgent::start(&cluster, "h1", 1).await;
    cluster.send(0, create_app("site")).await;
    let source = cluster.upload(0, "site", archive(&[("index.html", "hello")])).await;
    let source = source["digest"].as_str().unwrap().to_owned();
    // The agent fetches the source and stores the bundle, each while the build is placed there.
    let build = cluster.send(0, call::start_build(&parsed("site"), &from_json(json!({"source": source})))).await;
    let show = call::show_build(&parsed("site"), parsed(&build["id"])).into_request();
    until("the build to succeed", async || {
        let build = cluster.send(0, show.clone()).await;
        if build["state"] == "succeeded" { Ok(()) } else { Err(build.to_string()) }
    })
    .await;
    until("its servo to run", async || {
        let servos = cluster.send(0, call::list_servos(&parsed("site"))).await;
        if servos[0]["state"] == "ready" { Ok(()) } else { Err(servos.to_string()) }
    })
    .await;
    // What the agent has built is the name of the source's first file.
    let bundle = Digest::of(&agent.built_from()).to_string();
    for node in 0..3 {
        let client = |host| {
            let credentials = Credentials::new(cluster.authority.issue(Role::Agent, host).unwrap()).unwrap();
            AgentsClient::new(rpc::channel(cluster.grpc(node), Role::Controller, &credentials).unwrap())
        };
        let (h1, h2) = (client("h1"), client("h2"));
        // Also at controllers that have not applied that state yet.
        assert_eq!(get(&h1, &bundle).await.unwrap(), agent.built_from().len());
        for digest in [&source, &bundle] {
            let refused = get(&h2, digest).await.expect_err("nothing of it runs there");
            assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
        }
        let refused = get(&h1, &source).await.expect_err("it is built");
        assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
        for (host, client) in [("h1", &h1), ("h2", &h2)] {
            let refused = put(client, b"anything").await.expect_err("nothing is built there");
            assert!(refused.code() == Code::PermissionDenied && refused.message().contains(host), "{refused}");
        }
        assert!(!cluster.has_blob(node, &Digest::of(b"anything").to_string()));
    }
    agent.stop();
    cluster.stop_all().await;
}

/// Asks a question about a blob, which is answered without its content.
async fn ask(
    client: &AgentsClient<Channel>,
    digest: &str,
    header: &'static str,
    value: &str,
) -> Result<String, Status> {
    let mut request = Request::new(BlobRequest { digest: digest.parse().unwrap() });
    request.metadata_mut().insert(header, value.parse().unwrap());
    let answer = client.clone().get_blob(request).await?;
    let said = answer.metadata().get(header).unwrap().to_str().unwrap().to_owned();
    assert_eq!(answer.into_inner().message().await?, None);
    Ok(said)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hosts_learn_which_neighbours_have_a_blob_and_may_have_it() {
    let cluster = Cluster::start(3).await;
    let mut agents = Vec::new();
    for host in ["h1", "h2", "h3"] {
        agents.push(FakeAgent::start(&cluster, host, 0).await);
    }
    cluster.send(0, create_app("site")).await;
    cluster.send(0, call::set_scale(&parsed("site"), &from_json(json!({"count": 2})))).await;
    let source = cluster.upload(0, "site", archive(&[("index.html", "hello")])).await;
    cluster.send(0, call::start_build(&parsed("site"), &from_json(json!({"source": source["digest"]})))).await;
    let hosts = until("two servos to run", async || {
        let servos = cluster.send(0, call::list_servos(&parsed("site"))).await;
        let ready = servos.as_array().unwrap().iter().filter(|servo| servo["state"] == "ready");
        let hosts: Vec<String> = ready.map(|servo| servo["host"].as_str().unwrap().to_owned()).collect();
        if hosts.len() == 2 { Ok(hosts) } else { Err(servos.to_string()) }
    })
    .await;
    let other = ["h1", "h2", "h3"].into_iter().find(|host| !hosts.iter().any(|known| known == host)).unwrap();
    let client = |host: &str| {
        let credentials = Credentials::new(cluster.authority.issue(Role::Agent, host).unwrap()).unwrap();
        AgentsClient::new(rpc::channel(cluster.grpc(0), Role::Controller, &credentials).unwrap())
    };
    let bundle = Digest::of(b"index.html").to_string();
    // A new cluster knows where hosts serve blobs once its feature level is high enough.
    let neighbours = until("a neighbour with the blob", async || {
        let neighbours = ask(&client(&hosts[0]), &bundle, headers::NEIGHBOURS, "any").await.unwrap();
        let found = neighbours.split(',').any(|address| address == blobs_at(&hosts[1]));
        if found { Ok(neighbours) } else { Err(neighbours) }
    })
    .await;
    assert!(!neighbours.contains(&blobs_at(&hosts[0])), "{neighbours}");
    let refused = ask(&client(other), &bundle, headers::NEIGHBOURS, "any").await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
    let may_have = async |host| ask(&client(&hosts[0]), &bundle, headers::FOR_HOST, host).await;
    assert_eq!(may_have(&hosts[1]).await.unwrap(), hosts[1]);
    assert_eq!(may_have(other).await.unwrap_err().code(), Code::PermissionDenied);
    agents.iter().for_each(FakeAgent::stop);
    cluster.stop_all().await;
}
