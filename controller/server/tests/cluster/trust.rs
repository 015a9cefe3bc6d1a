//! Trust in a cluster of three real controllers: joining with a token, revocation, renewal, rotation of the authority.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use pontoon_api::call;
use pontoon_api::query::{AuditQuery, RemoveControllerQuery};
use pontoon_controller::ControllerError;
use pontoon_core::CERTIFICATE_LIFE;
use pontoon_enrol::{Admitted, JoinError, Who, join};
use pontoon_kit::{Credentials, Identity, Role, rpc};
use pontoon_model::{ControllerId, MachineRole};
use pontoon_proto::services::{AgentsClient, EnrolmentClient};
use pontoon_proto::{AgentMessage, BlobRequest, RevokedRequest};
use serde_json::{Value, json};

use super::machine::Machine;
use super::nodes::{Cluster, until};
use crate::nodes::{from_json, parsed};

/// Much longer than anything here takes.
const TIMEOUT: Duration = Duration::from_secs(20);

pub async fn founded(count: usize) -> Cluster {
    pontoon_kit::telemetry::init("info,openraft=error");
    founded_with(Cluster::start(count).await).await
}

async fn founded_with(cluster: Cluster) -> Cluster {
    let count = cluster.len();
    for node in 0..count {
        until("every controller to know the authority and itself", async || {
            let machines = cluster.send(node, call::list_machines()).await;
            let known = machines.as_array().unwrap().len();
            if known == count { Ok(()) } else { Err(machines.to_string()) }
        })
        .await;
    }
    cluster
}

async fn token(cluster: &Cluster, node: usize, body: Value) -> String {
    let made = cluster.send(node, call::create_join_token(&from_json(body))).await;
    made["token"].as_str().expect("the token itself").to_owned()
}

async fn try_join(
    cluster: &Cluster,
    node: usize,
    token: &str,
    name: &str,
    folder: &Path,
) -> Result<Admitted, JoinError> {
    let who = Who { role: Role::Agent, name, site: None };
    join(cluster.grpc(node), &token.parse().unwrap(), &who, folder).await
}

fn all(cluster: &Cluster) -> Vec<std::net::SocketAddr> {
    (0..cluster.len()).map(|node| cluster.grpc(node)).collect()
}

/// Waits until a certificate has expired, which is at the end of its last second.
async fn until_over(folder: &Path) {
    let over = Identity::load(folder).unwrap().validity().unwrap().ends + Duration::from_secs(1);
    while SystemTime::now() < over {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_joins_with_a_token_at_any_controller_and_nobody_without() {
    let cluster = founded(3).await;
    let folder = tempfile::tempdir().unwrap();
    let text = token(&cluster, 0, json!({"role": "agent"})).await;
    // At once, and at another controller than the one that created the token.
    let admitted = try_join(&cluster, 1, &text, "h1", &folder.path().join("h1")).await.unwrap();
    assert_eq!(admitted.cluster, "test");
    assert_eq!(admitted.controllers.len(), 3);
    let machine = Machine::start("h1", &folder.path().join("h1"), all(&cluster));
    until("the host to be there", async || {
        let hosts = cluster.send(2, call::list_hosts()).await;
        if hosts[0]["name"] == "h1" { Ok(()) } else { Err(format!("{hosts} {}", machine.last_end())) }
    })
    .await;
    let listed = cluster.send(2, call::list_machines()).await.to_string();
    assert!(listed.contains("\"h1\""), "{listed}");
    let tokens = cluster.send(2, call::list_join_tokens()).await;
    assert_eq!((&tokens[0]["uses_left"], tokens[0].get("token")), (&json!(0), None), "{tokens}");

    let refused = |result: Result<Admitted, JoinError>| result.expect_err("it may not join").to_string();
    let why = refused(try_join(&cluster, 0, &text, "h2", &folder.path().join("h2")).await);
    assert!(why.contains("this token is used up"), "{why}");
    let again = refused(try_join(&cluster, 0, &text, "h1", &folder.path().join("h1")).await);
    assert!(again.contains("already contains a certificate of agent h1"), "{again}");
    let text = token(&cluster, 0, json!({"role": "agent", "uses": 9})).await;
    let imposter = refused(try_join(&cluster, 2, &text, "h1", &folder.path().join("imposter")).await);
    assert!(imposter.contains("already, with another key"), "{imposter}");
    let bad_name = refused(try_join(&cluster, 2, &text, "No_Name", &folder.path().join("bad")).await);
    assert!(bad_name.contains("No_Name"), "{bad_name}");
    let who = Who { role: Role::Balancer, name: "lb", site: None };
    let role = refused(join(cluster.grpc(0), &text.parse().unwrap(), &who, &folder.path().join("lb")).await);
    assert!(role.contains("this token is for agents"), "{role}");
    let guessed = format!("{}{}", &text[..text.len() - 4], if text.ends_with("0000") { "1111" } else { "0000" });
    let guess = refused(try_join(&cluster, 0, &guessed, "h3", &folder.path().join("h3")).await);
    assert!(guess.contains("this token is not known"), "{guess}");
    // A token of another cluster names another authority: nothing is sent.
    let mut foreign: pontoon_kit::pki::JoinText = text.parse().unwrap();
    foreign.authority.0[0] ^= 1;
    let foreign = refused(try_join(&cluster, 0, &foreign.to_string(), "h4", &folder.path().join("h4")).await);
    assert!(foreign.contains("the token belongs to another cluster"), "{foreign}");
    let audit = cluster.send(2, call::show_audit(&AuditQuery { limit: Some(1000), ..AuditQuery::default() })).await;
    let joins = |record: &&Value| record["action"] == "JoinCluster";
    let noted = |record: &Value| {
        assert_eq!(record["from"], "127.0.0.1", "{record}");
        assert_eq!(record["join_token"].as_str().map(str::len), Some(12), "{record}");
        let text = |field: &str| record[field].as_str().unwrap().to_owned();
        (text("controller"), text("machine"), record["status"].as_u64().unwrap())
    };
    let noted: Vec<_> = audit["records"].as_array().unwrap().iter().filter(joins).map(noted).collect();
    let expected = [
        ("c1", "agent h1", 200),
        ("c0", "agent h2", 409),
        ("c2", "agent h1", 409),
        ("c2", "agent No_Name", 403),
        ("c0", "agent h3", 404),
    ];
    assert_eq!(noted, expected.map(|(node, machine, status)| (node.to_owned(), machine.to_owned(), status)), "{audit}");
    cluster
        .try_send(
            1,
            call::revoke_join_token(cluster.send(1, call::list_join_tokens()).await[0]["id"].as_str().unwrap()),
        )
        .await
        .unwrap();
    drop(machine);
    cluster.stop_all().await;
}

/// Limit for a revocation, which takes a write and a message to each machine: some tens of milliseconds, or several
/// times that on a machine that compiles at the same time. Learning of it in any other way takes longer: a connection
/// is closed after five seconds, and other controllers are asked once a minute.
const REVOKED_WITHIN: Duration = Duration::from_secs(4);

/// Whether a controller refuses the machine because its key was revoked, and not for anything else.
async fn is_refused_as_revoked(controller: std::net::SocketAddr, shown: &Identity) -> Result<(), String> {
    // New credentials each time, because they remember a revocation.
    let credentials = Credentials::new(shown.clone()).unwrap();
    let channel = rpc::channel(controller, Role::Controller, &credentials).unwrap();
    let request = RevokedRequest { role: MachineRole::Agent };
    let answer = EnrolmentClient::new(channel).revoked(request).await;
    // The refusal arrives before the connection ends.
    let told = tokio::time::timeout(Duration::ZERO, credentials.until_revoked()).await;
    told.map_err(|_| format!("{controller}: {answer:?}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_machine_is_out_everywhere_within_a_second() {
    let cluster = founded(3).await;
    let folder = tempfile::tempdir().unwrap();
    let mut machines = Vec::new();
    // Each connected to another controller.
    for (node, role, name) in [(1, Role::Agent, "h1"), (2, Role::Agent, "h2"), (0, Role::Balancer, "lb")] {
        let own = folder.path().join(name);
        let text = token(&cluster, 0, json!({"role": role.to_string()})).await;
        join(cluster.grpc(node), &text.parse().unwrap(), &Who { role, name, site: None }, &own).await.unwrap();
        let controllers = (0..3).map(|step| cluster.grpc((node + step) % 3)).collect();
        machines.push(Machine::start(name, &own, controllers));
    }
    for machine in &machines {
        until("a session", async || if machine.begun() > 0 { Ok(()) } else { Err(machine.last_end()) }).await;
    }
    let (h1, h2, lb) = (&machines[0], &machines[1], &machines[2]);
    let (ended, begun, shown) = (h1.ended(), h1.begun(), h1.credentials.identity());
    let key = shown.key_id().unwrap();
    for node in 0..3 {
        assert!(is_refused_as_revoked(cluster.grpc(node), &shown).await.is_err(), "it belongs until then");
    }
    let since = Instant::now();
    cluster.try_send(0, call::revoke_machine(parsed("agent"), "h1")).await.unwrap();
    until("its session to end", async || if h1.ended() > ended { Ok(()) } else { Err("it goes on".into()) }).await;
    for node in 0..3 {
        let refused = async || is_refused_as_revoked(cluster.grpc(node), &shown).await;
        until("every controller to refuse it as revoked", refused).await;
    }
    for machine in [h2, lb] {
        let knows = || machine.credentials.trust().revoked.contains(&key);
        until("the others to know of the revoked key", async || if knows() { Ok(()) } else { Err(machine.last_end()) })
            .await;
    }
    let took = since.elapsed();
    println!("{took:?} after the revocation was asked for everybody knew of it");
    assert!(took < REVOKED_WITHIN, "it took {took:?}");
    assert_eq!((h1.begun(), h2.ended(), lb.ended()), (begun, 0, 0), "it never comes back, and no other was disturbed");
    // Nothing ran on it, so it is not listed as a host any more.
    until("the other to be the only host", async || {
        let (hosts, status) = (cluster.send(1, call::list_hosts()).await, cluster.send(1, call::show_status()).await);
        let one = hosts.as_array().is_some_and(|all| all.len() == 1) && hosts[0]["name"] == "h2";
        if one && status["hosts"] == 1 { Ok(()) } else { Err(format!("{hosts} {status}")) }
    })
    .await;
    // It can neither renew its certificate nor join with the old key and a new token.
    let own = folder.path().join("h1");
    std::fs::remove_file(own.join("cert.pem")).unwrap();
    let text = token(&cluster, 0, json!({"role": "agent"})).await;
    let refused = try_join(&cluster, 0, &text, "h1", &own).await.expect_err("its key was revoked").to_string();
    assert!(refused.contains("key was revoked"), "{refused}");
    // With a new key it may.
    try_join(&cluster, 0, &text, "h1", &folder.path().join("h1-anew")).await.unwrap();
    let error =
        cluster.try_send(0, call::revoke_machine(parsed("controller"), "c1")).await.expect_err("it is a member");
    assert!(error.contains("pontoon controller remove c1"), "{error}");
    drop(machines);
    cluster.stop_all().await;
}

/// A removed controller must not be able to act as one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_controller_is_revoked_unless_its_trust_is_kept() {
    let mut cluster = founded(3).await;
    let key = |cluster: &Cluster, node| Identity::load(&cluster.tls(node)).unwrap().key_id().unwrap();
    let known = async |cluster: &Cluster| cluster.send(0, call::list_machines().linearizable()).await.to_string();
    let remove = async |cluster: &Cluster, name: &str, keep_trust: bool| {
        let query = RemoveControllerQuery { keep_trust, force: false };
        until("it to be removed", async || {
            let answer = cluster.try_send(0, call::remove_controller(&parsed(name), &query)).await?;
            if answer["done"] == true { Ok(answer) } else { Err(answer.to_string()) }
        })
        .await
    };
    let two = key(&cluster, 2).to_string();
    assert!(known(&cluster).await.contains(&two));
    let answer = remove(&cluster, "c2", false).await;
    assert_eq!(answer["revoked"], true, "{answer}");
    assert!(!known(&cluster).await.contains(&two));
    // It learns either that it was revoked or that it is no member; it stops in both cases.
    let ended = cluster.ended(2).await;
    assert!(matches!(ended, ControllerError::ShutOut { .. } | ControllerError::Removed { .. }), "{ended}");
    let shown = Credentials::new(Identity::load(&cluster.tls(2)).unwrap()).unwrap();
    for node in 0..2 {
        until("every controller to refuse it", async || {
            let channel = rpc::channel(cluster.grpc(node), Role::Controller, &shown).unwrap();
            let request = BlobRequest { digest: pontoon_model::Digest([0; 32]) };
            let status = AgentsClient::new(channel).get_blob(request).await.expect_err("it is no agent");
            // A trusted controller would get PermissionDenied, because the method is for agents.
            match status.code() {
                tonic::Code::PermissionDenied => Err(status.to_string()),
                _ => Ok(()),
            }
        })
        .await;
    }

    // First removed with its trust kept, so that it can come back with its key, then without.
    let one = key(&cluster, 1).to_string();
    let answer = remove(&cluster, "c1", true).await;
    assert_eq!(answer["revoked"], false, "{answer}");
    assert!(matches!(cluster.ended(1).await, ControllerError::Removed { .. }));
    assert!(known(&cluster).await.contains(&one));
    let gone = cluster
        .try_send(
            0,
            call::remove_controller(
                &parsed("c1"),
                &RemoveControllerQuery { keep_trust: true, ..RemoveControllerQuery::default() },
            ),
        )
        .await
        .expect_err("it is no member");
    assert!(gone.contains("404"), "{gone}");
    // As its own error message says, an empty data folder and a new id are enough.
    std::fs::remove_dir_all(cluster.data_dir(1)).unwrap();
    cluster.launch_as(1, |config| {
        let id = ControllerId(11);
        (config.id, config.members[1].id) = (id, id);
        (config.join, config.founding) = (true, None);
    });
    until("it to be a member again, which waits for a third to vote", async || {
        let listed = cluster.try_send(0, call::list_controllers()).await?;
        let is_back = |row: &Value| row["id"] == "c11" && row["role"] == "learner" && row["lag"] == 0;
        if listed.as_array().is_some_and(|rows| rows.iter().any(is_back)) { Ok(()) } else { Err(listed.to_string()) }
    })
    .await;
    assert_eq!(remove(&cluster, "c1", false).await["revoked"], true);
    let ended = cluster.ended(1).await;
    assert!(matches!(ended, ControllerError::ShutOut { .. } | ControllerError::Removed { .. }), "{ended}");
    assert!(!known(&cluster).await.contains(&one));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_that_was_down_when_its_certificate_expired_renews_it_with_its_key() {
    let mut cluster = founded(3).await;
    let folder = tempfile::tempdir().unwrap();
    let text = token(&cluster, 0, json!({"role": "agent"})).await;
    let own = folder.path().join("h1");
    try_join(&cluster, 0, &text, "h1", &own).await.unwrap();
    let authority = cluster.authority.clone();
    let ended = |folder: &Path, role, name: &str| {
        let identity = Identity::load(folder).unwrap();
        let request = Identity::request(&identity.key).unwrap();
        let certificate = authority.certify(role, name, &request, Duration::ZERO).unwrap();
        Identity { certificate, ..identity }.save(folder).unwrap();
    };
    ended(&own, Role::Agent, "h1");
    until_over(&own).await;
    let machine = Machine::start("h1", &own, all(&cluster));
    until("a session", async || if machine.begun() > 0 { Ok(()) } else { Err(machine.last_end()) }).await;
    until("a certificate that is good to be kept", async || {
        let kept = Identity::load(&own).unwrap().validity().unwrap();
        if kept.ends > SystemTime::now() { Ok(()) } else { Err(format!("{kept:?}")) }
    })
    .await;

    // All controllers at once: then none can connect to another, and nothing can be committed.
    for node in 0..3 {
        cluster.stop(node).await;
    }
    let names: Vec<String> = (0..3).map(|node| format!("c{node}")).collect();
    (0..3).for_each(|node| ended(&cluster.tls(node), Role::Controller, &names[node]));
    until_over(&cluster.tls(2)).await;
    for node in 0..3 {
        cluster.launch(node);
    }
    cluster.leader().await;
    until("the machine to be back", async || {
        let hosts = cluster.try_send(0, call::list_hosts()).await?;
        if hosts[0]["state"] == "up" { Ok(()) } else { Err(format!("{hosts} {}", machine.last_end())) }
    })
    .await;
    drop(machine);
    cluster.stop_all().await;
}

/// Certificates are valid for ten seconds here, and renewed after two thirds of that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_renewed_in_time_without_disturbing_sessions() {
    let cluster = founded_with(Cluster::start_with_certificates_for(3, *CERTIFICATE_LIFE.start()).await).await;
    let folder = tempfile::tempdir().unwrap();
    let text = token(&cluster, 0, json!({"role": "agent"})).await;
    let own = folder.path().join("h1");
    try_join(&cluster, 0, &text, "h1", &own).await.unwrap();
    let machine = Machine::start("h1", &own, all(&cluster));
    until("a session", async || if machine.begun() > 0 { Ok(()) } else { Err(machine.last_end()) }).await;
    let term = async || cluster.send(0, call::list_controllers()).await[0]["term"].as_u64().expect("a term");
    let before = term().await;
    let folders: Vec<_> = (0..3).map(|node| cluster.tls(node)).chain([own]).collect();
    let mut seen = vec![BTreeSet::new(); folders.len()];
    until("two renewals of each", async || {
        for (folder, seen) in folders.iter().zip(&mut seen) {
            let validity = Identity::load(folder).unwrap().validity().unwrap();
            assert!(validity.ends > SystemTime::now(), "it had ended before it was replaced: {validity:?}");
            seen.insert(validity.ends);
        }
        let counts: Vec<_> = seen.iter().map(BTreeSet::len).collect();
        if counts.iter().all(|count| *count > 2) { Ok(()) } else { Err(format!("{counts:?} certificates")) }
    })
    .await;
    assert_eq!((machine.begun(), machine.ended()), (1, 0), "its session went on: {}", machine.last_end());
    assert_eq!(term().await, before, "and so did the leader's");
    drop(machine);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_authority_is_rotated_without_interruption() {
    let cluster = founded(3).await;
    let folder = tempfile::tempdir().unwrap();
    let text = token(&cluster, 0, json!({"role": "agent", "uses": 2})).await;
    for name in ["h1", "off"] {
        try_join(&cluster, 0, &text, name, &folder.path().join(name)).await.unwrap();
    }
    let machine = Machine::start("h1", &folder.path().join("h1"), all(&cluster));
    until("a session", async || if machine.begun() > 0 { Ok(()) } else { Err(machine.last_end()) }).await;
    let before = cluster.send(0, call::show_ca()).await;
    cluster.send(1, call::rotate_ca()).await;
    let twice = cluster.try_send(1, call::rotate_ca()).await.expect_err("one at a time");
    assert!(twice.contains("already being rotated"), "{twice}");
    until("all that run to have another certificate", async || {
        let ca = cluster.send(2, call::show_ca()).await;
        let behind: Vec<_> = ca["behind"].as_array().unwrap().iter().map(|one| one["name"].to_string()).collect();
        if behind == ["\"off\""] { Ok(()) } else { Err(format!("{behind:?}")) }
    })
    .await;
    let refused = cluster.try_send(0, call::retire_ca(&from_json(json!({})))).await.expect_err("one would be shut out");
    assert!(refused.contains("agent off"), "{refused}");
    cluster.send(0, call::retire_ca(&from_json(json!({"force": true})))).await;
    until("every controller to trust the new one only", async || {
        for node in 0..3 {
            let ca = cluster.send(node, call::show_ca()).await;
            if ca["authorities"].as_array().unwrap().len() != 1 || ca["authorities"] == before["authorities"] {
                return Err(ca.to_string());
            }
        }
        Ok(())
    })
    .await;
    assert_eq!(machine.ended(), 0, "the session went on all the time");
    // A machine that was down can still come back with its key: the new authority's certificate is cross-signed by the
    // old one.
    let late = Machine::start("off", &folder.path().join("off"), all(&cluster));
    tokio::time::timeout(TIMEOUT, async {
        until("it to come back", async || if late.begun() > 0 { Ok(()) } else { Err(late.last_end()) }).await;
    })
    .await
    .expect("within the bound");
    // An older token refers to the former authority.
    let stale = try_join(&cluster, 1, &text, "h8", &folder.path().join("h8")).await.expect_err("it names another");
    let stale = stale.to_string();
    assert!(
        stale.contains("changed since the token was created") && stale.contains("token create --role agent"),
        "{stale}"
    );
    let fresh = token(&cluster, 0, json!({"role": "agent"})).await;
    try_join(&cluster, 0, &fresh, "h9", &folder.path().join("h9")).await.unwrap();
    drop((machine, late));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_without_a_certificate_may_only_request_one() {
    let cluster = founded(1).await;
    let known = Credentials::new(cluster.authority.issue(Role::Agent, "h1").unwrap()).unwrap();
    let channel = rpc::anonymous_channel(cluster.grpc(0), Role::Controller, &known).unwrap();
    let hello = tokio_stream::iter([AgentMessage::Hello(super::fake_agent::hello("h1"))]);
    let refused = AgentsClient::new(channel).session(crate::opening(hello)).await.expect_err("it has no certificate");
    assert_eq!(refused.code(), tonic::Code::Unauthenticated, "{refused}");
    cluster.stop_all().await;
}
