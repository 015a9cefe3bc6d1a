//! Tests with real controllers on loopback, and with agents and balancers that speak the protocol but run nothing.

mod blobs;
mod clones;
mod edge;
mod fake_agent;
mod fake_balancer;
mod machine;
mod members;
mod nodes;
mod older_state;
mod requests;
mod rpc_matrix;
mod sealing;
mod trust;

use crate::nodes::{create_app, from_json, parsed};

use fake_agent::FakeAgent;
use fake_balancer::FakeBalancer;
use nodes::{Cluster, archive, until};
use pontoon_api::call;
use pontoon_api::endpoint::client::Request as ApiRequest;
use pontoon_api::query::{AuditQuery, EventQuery, LogQuery};
use pontoon_controller::ControllerError;
use pontoon_kit::{CancellationToken, LockError, Role};
use pontoon_model::{Capacity, ServoReport, ServoStatus};
use pontoon_proto::{AgentHello, AgentMessage, BalancerMessage, services};
use serde_json::{Value, json};
use tokio_stream::StreamExt;
use tonic::Request;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_becomes_a_routed_app_and_survives_the_loss_of_the_leader() {
    let mut cluster = Cluster::start(3).await;
    // Neither is connected to the controller that takes the upload.
    let agent = FakeAgent::start(&cluster, "h1", 1).await;
    let balancer = FakeBalancer::start(&cluster, "lb1", 2).await;
    let created = cluster.send(0, create_app("site")).await;
    assert_eq!(created["domains"], json!(["site.localhost"]), "{created}");
    let manifest = "[cron.leap]\nschedule = '0 0 29 2 *'\ncommand = 'echo hush'";
    let files = [("index.html", "<h1>hello</h1>"), ("pontoon.toml", manifest)];
    let source = cluster.upload(0, "site", archive(&files)).await;
    let digest = source["digest"].as_str().expect("a digest").to_owned();
    let copies = (0..3).filter(|node| cluster.has_blob(*node, &digest)).count();
    assert!(copies >= 2, "a majority has it before the answer: {copies}");

    let build = cluster.send(0, call::start_build(&parsed("site"), &from_json(json!({"source": digest})))).await;
    let show = call::show_build(&parsed("site"), parsed(&build["id"])).into_request();
    let built = until("the build to succeed", async || {
        let build = cluster.send(0, show.clone()).await;
        if build["state"] == "succeeded" { Ok(build) } else { Err(build.to_string()) }
    })
    .await;
    assert_eq!(agent.built_from(), b"index.html", "the agent got the source through its controller");
    let show = call::show_deployment(&parsed("site"), parsed(&built["deployment"])).linearizable().into_request();
    until("the deployment to end", async || {
        let deployment = cluster.send(2, show.clone()).await;
        if deployment["state"] == "done" { Ok(()) } else { Err(deployment.to_string()) }
    })
    .await;
    until("the balancer to route to the servo", async || match balancer.servos_of("site.localhost") {
        servos if servos == vec![fake_agent::ADDRESS.parse().unwrap()] => Ok(()),
        servos => Err(format!("{servos:?}")),
    })
    .await;

    let log =
        cluster.text(0, call::app_logs(&parsed("site"), &LogQuery { tail: Some(5), ..LogQuery::default() })).await;
    assert!(log.contains("hello from the fake agent"), "through another controller: {log}");

    let index =
        cluster.send(0, call::set_scale(&parsed("site"), &from_json(json!({"count": 2})))).await["index"].clone();
    let app = cluster.send(1, call::show_app(&parsed("site")).at_index(parsed(&index))).await;
    assert_eq!(app["scale"]["web"]["count"], 2, "a read elsewhere sees the change it asks for");

    let leader = cluster.leader().await;
    cluster.stop(leader).await;
    let other = (leader + 1) % 3;
    until("both servos to be routed by those who are left", async || {
        match balancer.servos_of("site.localhost").len() {
            2 => Ok(()),
            count => Err(format!("{count} routed; {}", cluster.send(other, call::show_status()).await["problems"])),
        }
    })
    .await;
    cluster.send(other, call::set_scale(&parsed("site"), &from_json(json!({"count": 1})))).await;
    until("the surplus servo to be drained and gone", async || {
        let servos = cluster.send(other, call::list_servos(&parsed("site"))).await;
        match servos.as_array().map(Vec::len) {
            Some(1) => Ok(()),
            _ => Err(format!("{servos}; the balancer is at {:?}", balancer.version())),
        }
    })
    .await;
    read_tokens_see_no_command_lines(&cluster, other).await;
    agent.stop();
    balancer.stop();
    cluster.stop_all().await;
}

async fn read_tokens_see_no_command_lines(cluster: &Cluster, node: usize) {
    let before = cluster.send(node, call::change_labels(&parsed("site"), &from_json(json!({"set": {"a": "b"}})))).await
        ["index"]
        .clone();
    let servo =
        cluster.send(node, call::run_one_off(&parsed("site"), &from_json(json!({"command": "echo hush"})))).await["id"]
            .clone();
    for (scope, command) in [("read", r#""(hidden)""#), ("deploy:site", r#""echo hush""#)] {
        let made = cluster.send(node, call::create_token(&from_json(json!({"scopes": [scope]})))).await;
        let token = made["token"].as_str().unwrap();
        let mut shown = Vec::new();
        let site = parsed("site");
        let reads = [
            call::list_servos(&site).into_request(),
            call::show_servo(&site, parsed(&servo)).into_request(),
            call::list_jobs(&site).into_request(),
        ];
        for read in reads {
            shown.push(cluster.send_as(token, node, read).await.unwrap().to_string());
        }
        let mut events =
            cluster.open_as(token, node, call::follow_events(&EventQuery { from: Some(parsed(&before)) })).await;
        shown.push(loop {
            let line = events.next_line().await;
            if line.contains(r#""process":"run""#) {
                break line;
            }
        });
        for text in shown {
            assert!(text.contains(command) && text.contains("hush") == (scope != "read"), "{scope}: {text}");
        }
    }
}

/// The request of a machine of this version.
fn opening<S>(messages: S) -> Request<S> {
    pontoon_proto::session::request_at(pontoon_model::NEWEST_LEVEL, messages)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_before_the_previous_version_is_refused_with_the_step() {
    let cluster = Cluster::start(1).await;
    let credentials = pontoon_kit::Credentials::new(cluster.authority.issue(Role::Agent, "old").unwrap()).unwrap();
    let channel = pontoon_kit::rpc::channel(cluster.grpc(0), Role::Controller, &credentials).unwrap();
    let hello = tokio_stream::iter([AgentMessage::Hello(fake_agent::hello("old"))]);
    let request = pontoon_proto::session::request_at(pontoon_model::OLDEST_LEVEL - 1, hello);
    let refusal = services::AgentsClient::new(channel).session(request).await.expect_err("it is too old");
    assert!(refusal.message().starts_with("host old runs a Pontoon older than 1.1"), "{refusal}");
    assert!(!refusal.message().contains(pontoon_model::version::VERSION), "{refusal}");
    assert_eq!(cluster.send(0, call::list_hosts()).await, json!([]));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_that_cannot_limit_memory_says_so_before_it_runs_anything() {
    let cluster = Cluster::start(1).await;
    let credentials = pontoon_kit::Credentials::new(cluster.authority.issue(Role::Agent, "pi").unwrap()).unwrap();
    let channel = pontoon_kit::rpc::channel(cluster.grpc(0), Role::Controller, &credentials).unwrap();
    let hello = tokio_stream::iter([AgentMessage::Hello(pontoon_proto::AgentHello {
        no_memory_limits: true,
        ..fake_agent::hello("pi")
    })])
    .chain(tokio_stream::pending());
    let _session = services::AgentsClient::new(channel).session(opening(hello)).await.unwrap();
    until("the host to be known as one without limits", async || {
        let host = cluster.send(0, call::list_hosts()).await[0].clone();
        let found = (&host["runtime"], &host["limits_enforced"], &host["servos"]);
        if found == (&json!("docker"), &json!(false), &json!(0)) { Ok(()) } else { Err(host.to_string()) }
    })
    .await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_former_session_of_an_agent_commits_late_does_not_stay() {
    let cluster = Cluster::start(3).await;
    let _agent = FakeAgent::start(&cluster, "h1", 0).await;
    cluster.send(0, create_app("site")).await;
    let source = cluster.upload(0, "site", archive(&[("index.html", "x")])).await;
    cluster.send(0, call::start_build(&parsed("site"), &from_json(json!({"source": source["digest"]})))).await;
    let until_first_has = async |list: ApiRequest, field: &str, value: Value| {
        until(&format!("{field} to be {value}"), async || match cluster.send(1, list.clone()).await[0].clone() {
            first if first[field] == value => Ok(first),
            first => Err(first.to_string()),
        })
        .await
    };
    let (hosts, servos) = (call::list_hosts().into_request(), call::list_servos(&parsed("site")).into_request());
    let servo = until_first_has(servos.clone(), "state", json!("ready")).await;
    let credentials = pontoon_kit::Credentials::new(cluster.authority.issue(Role::Agent, "h1").unwrap()).unwrap();
    let former_session = async |messages: Vec<AgentMessage>| {
        let channel = pontoon_kit::rpc::channel(cluster.grpc(2), Role::Controller, &credentials).unwrap();
        let messages = tokio_stream::iter(messages).chain(tokio_stream::pending());
        services::AgentsClient::new(channel).session(opening(messages)).await.unwrap()
    };

    let report = ServoReport {
        servo: parsed(&servo["id"]),
        status: ServoStatus::Starting,
        address: None,
        restarts: 0,
        limits_enforced: true,
        waits_for: None,
        other_ports: 0,
    };
    let late = vec![AgentMessage::Hello(fake_agent::hello("h1")), AgentMessage::Servos(vec![report])];
    let session = former_session(late).await;
    until_first_has(servos.clone(), "state", json!("starting")).await;
    drop(session);
    until_first_has(servos, "state", json!("ready")).await;

    let with_full_disk = AgentHello { capacity: Capacity::default(), ..fake_agent::hello("h1") };
    let session = former_session(vec![AgentMessage::Hello(with_full_disk)]).await;
    until_first_has(hosts.clone(), "state", json!("low-disk")).await;
    drop(session);
    until_first_has(hosts, "state", json!("up")).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_machine_can_act_as_another() {
    let cluster = Cluster::start(1).await;
    let channel = |role, name: &str| {
        let credentials = pontoon_kit::Credentials::new(cluster.authority.issue(role, name).unwrap()).unwrap();
        pontoon_kit::rpc::channel(cluster.grpc(0), Role::Controller, &credentials).unwrap()
    };
    let agents = |role, name| services::AgentsClient::new(channel(role, name));
    let hello = || tokio_stream::iter([AgentMessage::Hello(fake_agent::hello("h1"))]);

    // The certificate's role.
    for role in [Role::Balancer, Role::Controller] {
        let refused = agents(role, "h1").session(opening(hello())).await.expect_err("the wrong role");
        assert_eq!(refused.code(), tonic::Code::PermissionDenied);
    }
    // The certificate's name.
    let mut session = agents(Role::Agent, "h2").session(opening(hello())).await.unwrap().into_inner();
    let refused = session.message().await.expect_err("another host");
    assert_eq!(refused.code(), tonic::Code::PermissionDenied);

    let mut balancers = services::BalancersClient::new(channel(Role::Balancer, "other"));
    let hello = tokio_stream::iter([BalancerMessage::Hello(fake_balancer::hello("lb1", 0))]);
    let mut session = balancers.session(opening(hello)).await.unwrap().into_inner();
    assert_eq!(session.message().await.expect_err("another balancer").code(), tonic::Code::PermissionDenied);

    let mut peers = services::PeersClient::new(channel(Role::Agent, "h1"));
    let request = pontoon_proto::ProposeRequest { commands: Vec::new() };
    let refused = peers.propose(Request::new(request)).await.expect_err("an agent proposes nothing");
    assert_eq!(refused.code(), tonic::Code::PermissionDenied);
    assert_eq!(cluster.send(0, call::list_hosts()).await, json!([]), "no host was registered");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_and_blobs_survive_a_restart() {
    let mut cluster = Cluster::start(3).await;
    cluster.send(0, create_app("kept")).await;
    until("the app to reach another controller", async || cluster.try_send(1, call::show_app(&parsed("kept"))).await)
        .await;
    let source = cluster.upload(1, "kept", archive(&[("index.html", "x")])).await;
    for node in 0..3 {
        cluster.stop(node).await;
    }
    for node in 0..3 {
        cluster.launch(node);
    }
    let names =
        |apps: &Value| apps.as_array().map(|apps| apps.iter().map(|app| app["name"].clone()).collect::<Vec<_>>());
    for node in 0..3 {
        until("the app to be there again", async || {
            let apps = cluster.try_send(node, call::list_apps()).await?;
            if names(&apps) == Some(vec![json!("kept")]) { Ok(()) } else { Err(apps.to_string()) }
        })
        .await;
    }
    let build =
        cluster.send(2, call::start_build(&parsed("kept"), &from_json(json!({"source": source["digest"]})))).await;
    assert_eq!(build["state"], "queued", "{build}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_works_at_every_controller_at_once_and_the_audit_covers_all() {
    let mut cluster = Cluster::start(3).await;
    until("the first token", async || {
        let tokens = cluster.send(0, call::list_tokens()).await;
        if tokens[0]["name"] == "first" { Ok(()) } else { Err(tokens.to_string()) }
    })
    .await;
    cluster.send(0, create_app("site")).await;
    // Each is used at once, also at controllers that have not applied its creation yet.
    for made in 0..3 {
        let token = cluster.send(made, call::create_token(&from_json(json!({"scopes": ["deploy:site"]})))).await;
        let secret = token["token"].as_str().unwrap();
        for used in 0..3 {
            cluster.send_as(secret, used, call::show_app(&parsed("site"))).await.unwrap();
            assert!(cluster.send_as(secret, used, call::list_hosts()).await.unwrap_err().starts_with("403"));
        }
        let index = cluster.send(made, call::revoke_token(parsed(&token["id"]))).await["index"].clone();
        for used in 0..3 {
            // A controller that has applied the revocation refuses the token.
            cluster.send(used, call::list_apps().at_index(parsed(&index))).await;
            assert!(
                cluster.send_as(secret, used, call::show_app(&parsed("site"))).await.unwrap_err().starts_with("401")
            );
        }
    }
    let audit = cluster.send(1, call::show_audit(&AuditQuery { limit: Some(1000), ..AuditQuery::default() })).await;
    assert_eq!(audit["missing"], json!([]), "{audit}");
    let records = audit["records"].as_array().unwrap();
    for node in ["c0", "c1", "c2"] {
        let of_node = |action: &str| {
            records.iter().filter(|record| record["controller"] == node && record["action"] == action).count()
        };
        assert_eq!(
            (of_node("CreateToken"), of_node("RevokeToken"), of_node("WrongToken")),
            (1, 1, 3),
            "{node}: {audit}"
        );
    }
    assert!(records.is_sorted_by_key(|record| record["at"].as_u64()));

    // Whoever has a controller's key gets an admin token, from the leader and from followers.
    for node in 0..3 {
        let token = pontoon_kit::pki::new_api_token();
        let id =
            pontoon_controller::access::admin_token::create_admin_token(&cluster.config(node), &token).await.unwrap();
        let audit = cluster.send_as(&token, (node + 1) % 3, call::show_audit(&AuditQuery::default())).await.unwrap();
        let record = audit["records"].as_array().unwrap().iter().find(|record| record["token"] == id.0).unwrap();
        assert_eq!(
            (&record["action"], &record["controller"]),
            (&json!("RecoverAdminToken"), &json!(format!("c{node}")))
        );
    }

    cluster.stop(2).await;
    let stopped =
        pontoon_controller::access::admin_token::create_admin_token(&cluster.config(2), "a token").await.unwrap_err();
    assert!(stopped.to_string().contains("Check that it runs"), "{stopped}");
    let audit = cluster.send(0, call::show_audit(&AuditQuery::default())).await;
    assert!(audit["missing"].to_string().contains("c2"), "{audit}");
    cluster.launch(2);
    until("the records of before", async || {
        let audit = cluster.try_send(2, call::show_audit(&AuditQuery::default())).await?;
        let found = audit["missing"] == json!([]) && audit["records"].to_string().contains("c2");
        if found { Ok(()) } else { Err(audit.to_string()) }
    })
    .await;
    cluster.stop_all().await;
}

#[tokio::test]
async fn a_second_controller_on_the_same_folder_is_refused() {
    let cluster = Cluster::start(1).await;
    let error = pontoon_controller::run(cluster.config(0), CancellationToken::new()).await.unwrap_err();
    assert!(matches!(error, ControllerError::Lock(LockError::Held { holder: Some(_), .. })), "{error}");
    cluster.stop_all().await;
}
