//! Membership requests between controllers.

use std::net::SocketAddr;

use pontoon_api::call;
use pontoon_api::query::RemoveControllerQuery;
use pontoon_kit::{Credentials, Identity, Role, rpc};
use pontoon_model::ControllerId;
use pontoon_proto::services::PeersClient;
use pontoon_proto::{MembershipReply, MembershipRequest};
use serde_json::json;
use tonic::Status;
use tonic::transport::Channel;

use super::nodes::{Cluster, archive, until};
use super::trust::founded;
use crate::nodes::{create_app, from_json, parsed};

/// An address where nothing listens.
const NOWHERE: ([u8; 4], u16) = ([127, 0, 0, 1], 1);

/// Number of promotion requests while the learner must not vote: many more than the queue would need for a promotion.
const ASKS: usize = 40;

fn client(cluster: &Cluster, identity: Identity) -> PeersClient<Channel> {
    let credentials = Credentials::new(identity).unwrap();
    PeersClient::new(rpc::channel(cluster.grpc(0), Role::Controller, &credentials).unwrap())
}

async fn ask(client: &PeersClient<Channel>, request: &MembershipRequest) -> Result<MembershipReply, Status> {
    client.clone().change_members(request.clone()).await.map(tonic::Response::into_inner)
}

fn join(id: u64) -> MembershipRequest {
    MembershipRequest::Join { id: ControllerId(id), grpc: SocketAddr::from(NOWHERE), voter: false, empty: true }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_with_an_externally_issued_certificate_can_be_revoked() {
    let cluster = founded(1).await;
    let issue = || cluster.authority.issue(Role::Controller, "c9").unwrap();
    let (identity, imposter) = (issue(), issue());
    let own_key = pontoon_model::Digest(identity.key_id().unwrap().0);
    let (c9, imposter) = (client(&cluster, identity), client(&cluster, imposter));
    until("it to follow", async || match ask(&c9, &join(9)).await {
        Ok(MembershipReply::Done) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
    // It only sends requests, so only the controller that admitted it has recorded its key.
    let machines = cluster.send(0, call::list_machines()).await;
    let row = machines.as_array().unwrap().iter().find(|row| row["name"] == "c9").expect("a row").clone();
    assert_eq!((&row["role"], &row["key"]), (&json!("controller"), &json!(own_key)), "{row}");
    match ask(&imposter, &join(10)).await.unwrap() {
        MembershipReply::Refused { why } => assert!(why.contains("with another key"), "{why}"),
        other => panic!("{other:?}"),
    }
    let removed = cluster.send(0, call::remove_controller(&parsed("c9"), &RemoveControllerQuery::default())).await;
    assert_eq!(removed["done"], true, "{removed}");
    // It is no member any more, and its recorded key is revoked.
    until("it to be shut out", async || match ask(&c9, &join(9)).await {
        Err(_) => Ok(()),
        answered => Err(format!("{answered:?}")),
    })
    .await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_that_lacks_a_bundle_cannot_become_a_voter() {
    let mut cluster = founded(1).await;
    cluster.send(0, create_app("site")).await;
    let source = cluster.upload(0, "site", archive(&[("index.html", "hello")])).await;
    let digest = source["digest"].as_str().expect("a digest").to_owned();
    cluster.send(0, call::start_build(&parsed("site"), &from_json(json!({"source": digest})))).await;
    // Hide the only copy that it could fetch.
    let (blob, aside) = (cluster.blob(0, &digest), cluster.blob(0, &digest).with_extension("aside"));
    std::fs::rename(&blob, &aside).unwrap();
    let node = cluster.join_one();
    let name = format!("c{node}");
    until("it to follow", async || {
        let listed = cluster.send(0, call::list_controllers()).await;
        let row = listed.as_array().unwrap().iter().find(|row| row["name"] == name.as_str());
        match row.is_some_and(|row| row["role"] == "learner" && row["missing_blobs"] == 1) {
            true => Ok(()),
            false => Err(listed.to_string()),
        }
    })
    .await;
    let c0 = client(&cluster, Identity::load(&cluster.tls(0)).unwrap());
    let promote = MembershipRequest::Promote { name: name.parse().unwrap() };
    let id = ControllerId(node as u64 + 1);
    let newcomer = client(&cluster, Identity::load(&cluster.tls(node)).unwrap());
    let vote = MembershipRequest::Join { id, grpc: cluster.grpc(node), voter: true, empty: false };
    for _ in 0..ASKS {
        for reply in [ask(&c0, &promote).await.unwrap(), ask(&newcomer, &vote).await.unwrap()] {
            match reply {
                MembershipReply::Wait { why } => assert!(why.contains("bundles"), "{why}"),
                other => panic!("{other:?}"),
            }
        }
    }
    std::fs::rename(&aside, &blob).unwrap();
    until("it to vote", async || match ask(&c0, &promote).await.unwrap() {
        MembershipReply::Done => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
    assert!(cluster.has_blob(node, &digest), "it has what it lacked");
    cluster.stop_all().await;
}

/// Waits until `node` lists these roles, in the order of the names. `waiting` is a learner that wants to vote.
async fn until_roles(cluster: &Cluster, node: usize, expected: &str) {
    until(expected, async || {
        let listed = cluster.try_send(node, call::list_controllers()).await?;
        let role = |row: &serde_json::Value| match (row["role"].as_str(), row["wants_vote"] == true) {
            (Some("leader" | "voter"), _) => format!("{} votes", row["name"].as_str().unwrap()),
            (_, true) => format!("{} waits", row["name"].as_str().unwrap()),
            _ => row.to_string(),
        };
        let mut roles: Vec<String> = listed.as_array().into_iter().flatten().map(role).collect();
        roles.sort();
        if roles.join(", ") == expected { Ok(()) } else { Err(listed.to_string()) }
    })
    .await;
}

async fn at_newest_level(count: usize) -> Cluster {
    let cluster = founded(count).await;
    until("the newest feature level", async || {
        let status = cluster.try_send(0, call::show_status()).await?;
        if status["feature_level"] == pontoon_model::NEWEST_LEVEL { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_second_controller_votes_only_together_with_a_third() {
    let mut cluster = at_newest_level(1).await;
    let second = cluster.join_as(true);
    until_roles(&cluster, 0, "c0 votes, c1 waits").await;
    // It asks to vote as soon as it has the state, and that has been answered once it has a later change.
    for app in ["one", "two", "three"] {
        until("a change through the second", async || cluster.try_send(second, create_app(app)).await).await;
    }
    cluster.stop(second).await;
    cluster.try_send(0, create_app("alone")).await.unwrap();

    cluster.launch_as(second, |config| (config.join, config.founding) = (true, None));
    until_roles(&cluster, 0, "c0 votes, c1 waits").await;
    cluster.join_as(true);
    until_roles(&cluster, 0, "c0 votes, c1 votes, c2 votes").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_controller_takes_the_place_of_the_only_voter() {
    let mut cluster = at_newest_level(1).await;
    let second = cluster.join_as(true);
    until_roles(&cluster, 0, "c0 votes, c1 waits").await;
    until("the first to be removed", async || {
        let query = RemoveControllerQuery { force: false, keep_trust: false };
        let answer = cluster.try_send(second, call::remove_controller(&parsed("c0"), &query)).await?;
        if answer["done"] == true { Ok(()) } else { Err(answer.to_string()) }
    })
    .await;
    until_roles(&cluster, second, "c1 votes").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_voters_is_demoted_even_if_it_leads_and_votes_again_with_a_third() {
    let mut cluster = at_newest_level(2).await;
    let leader = cluster.try_send(0, call::show_status()).await.unwrap()["leader"].as_str().unwrap().to_owned();
    until("the demotion", async || {
        let answer = cluster.try_send(0, call::demote_controller(&parsed(&leader))).await?;
        if answer["done"] == true { Ok(()) } else { Err(answer.to_string()) }
    })
    .await;
    until_roles(&cluster, 0, if leader == "c0" { "c0 waits, c1 votes" } else { "c0 votes, c1 waits" }).await;
    cluster.join_as(true);
    until_roles(&cluster, 0, "c0 votes, c1 votes, c2 votes").await;
}
