//! Which requests raise the feature level of a cluster that is being upgraded, and how far.

use pontoon_api::call;
use pontoon_api::machines::early_raise::RAISED_HEADER;
use pontoon_model::MachineRole;
use serde_json::{Value, json};

use crate::fixture::{Answered, Fixture, HERE, TOKEN, archive, create_app};

const SERVICES: &str = "/v1/services";
const COMPOSE: &str = "/v1/projects/wiki/deploy";

async fn upgraded_from(level: u32) -> Fixture {
    let api = Fixture::upgraded_from(level).await;
    api.add_host("nas", "attic").await;
    api
}

fn database() -> Value {
    json!({"name": "db", "kind": "postgres"})
}

fn compose_file() -> Value {
    json!({"services": {"web": {"image": "a"}}})
}

/// Checks the status, the level afterwards, and that the response reports a raise if and only if there was one.
async fn post(api: &Fixture, path: &str, body: Value, (status, level): (u16, u32)) -> Answered {
    let before = api.state().feature_level();
    let answer = api.ask("POST", path, Some(TOKEN), Some(body), HERE).await;
    assert_eq!((answer.status, api.state().feature_level()), (status, level), "{path}: {}", answer.body);
    let reported = answer.headers.get(RAISED_HEADER).map(|level| level.to_str().unwrap().parse::<u32>().unwrap());
    assert_eq!(reported, (level > before).then_some(level), "{path}");
    answer
}

#[tokio::test]
async fn a_command_raises_the_level_only_as_far_as_it_needs() {
    let api = upgraded_from(4).await;
    let warnings = api.run(call::check_upgrade()).await.1["warnings"].to_string();
    assert!(warnings.contains("a compose deploy"), "{warnings}");
    post(&api, &format!("{COMPOSE}?dry_run=true"), compose_file(), (200, 4)).await;
    post(&api, COMPOSE, compose_file(), (200, 5)).await;
    post(&api, SERVICES, database(), (200, 6)).await;
}

#[tokio::test]
async fn commands_of_0_3_reach_level_6_and_stay_there() {
    for level in [5, 6] {
        for (path, body) in [
            (SERVICES, json!({"name": "db", "kind": "postgres", "project": "team"})),
            ("/v1/projects/team/clone", json!({"to": "staging", "detach": true})),
            ("/v1/users", json!({"email": "ann@example.org", "replace": true})),
        ] {
            let api = upgraded_from(level).await;
            post(&api, "/v1/projects", json!({"project": "team"}), (200, level)).await;
            post(&api, "/v1/users", json!({"email": "ann@example.org", "roles": {"admin": true}}), (200, level)).await;
            post(&api, COMPOSE, compose_file(), (200, level)).await;
            post(&api, path, body, (200, 6)).await;
        }
    }
}

#[tokio::test]
async fn a_deploy_of_0_1_raises_the_level_only_for_another_runtime() {
    let api = Fixture::upgraded_from(3).await;
    api.run(create_app("shop")).await;
    for (file, level) in [("README", 3), ("requirements.txt", 4)] {
        let (_, source) = api.upload("shop", archive(&[("Procfile", "web: sleep 9"), (file, "")])).await;
        post(&api, "/v1/apps/shop/builds", json!({"source": source["digest"]}), (200, level)).await;
    }
}

#[tokio::test]
async fn a_refused_request_leaves_the_level() {
    let api = upgraded_from(5).await;
    post(&api, SERVICES, json!({"name": "db", "kind": "abacus"}), (400, 5)).await;
    for action in ["update", "password"] {
        post(&api, &format!("/v1/apps/none/service-{action}"), json!({}), (404, 5)).await;
    }
    // Only the state knows that the name is taken.
    post(&api, "/v1/projects", json!({"project": "team"}), (200, 5)).await;
    post(&api, "/v1/projects/team/clone", json!({"to": "team", "detach": true}), (409, 5)).await;

    api.token(&["admin"], None).await;
    let (_, reader) = api.token(&["read"], None).await;
    let refused = api.ask("POST", SERVICES, Some(&reader), Some(database()), HERE).await;
    assert_eq!((refused.status, api.state().feature_level()), (403, 5));
}

#[tokio::test]
async fn machines_that_are_not_upgraded_are_named() {
    let api = upgraded_from(5).await;
    let connect = |role, name, version: &str| api.api.connected.register(role, name, Some(version.to_owned()), 5);
    let old = [connect(MachineRole::Agent, "nas", "0.1.0"), connect(MachineRole::Balancer, "edge", "0.1.0")];
    let _new = connect(MachineRole::Balancer, "gate", "1.0.0");
    let refused = post(&api, SERVICES, database(), (409, 5)).await;
    let named = ["agent nas", "balancer edge", "gate"].map(|name| refused.message().contains(name));
    assert_eq!(named, [true, true, false], "{}", refused.message());
    drop(old);
    post(&api, SERVICES, database(), (200, 6)).await;
}

#[tokio::test]
async fn a_command_is_refused_if_a_connected_host_does_not_register_at_the_new_level() {
    let api = upgraded_from(5).await;
    let _agent = api.api.connected.register(MachineRole::Agent, "nas", Some("1.0.0".to_owned()), 6);
    let refused = post(&api, SERVICES, database(), (409, 6)).await;
    assert!(refused.message().contains("have not registered for it within 8 s: nas"), "{}", refused.message());
    assert_eq!(api.state().apps().count(), 0);
}

#[tokio::test]
async fn what_the_previous_version_lacked_waits() {
    let waits = async |level, path, body| {
        let refused = post(&Fixture::upgraded_from(level).await, path, body, (409, level)).await;
        assert!(refused.message().contains("upgrade --finalize"), "{path}: {}", refused.message());
    };
    tokio::join!(
        waits(3, SERVICES, database()),
        waits(3, COMPOSE, compose_file()),
        waits(4, SERVICES, json!({"name": "db", "kind": "postgres", "replicas": 3})),
        waits(5, SERVICES, json!({"name": "db", "kind": "postgres", "replicas": 2})),
    );
}
