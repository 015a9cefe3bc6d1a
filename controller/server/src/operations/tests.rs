//! Starts, lists and cancels operations through the API. No leader task runs, and no host builds.

use axum::body::Body;
use http::Request;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use pontoon_api::call;
use pontoon_core::command::RegisterBalancer;
use serde_json::{Value, json};

use crate::fixture::{Fixture, HERE, TOKEN, from_json, parsed};
use crate::rest::caller::Caller;
use crate::rest::extract::Key;

async fn cluster() -> Fixture {
    let api = Fixture::with_apps().await;
    api.until_newest_level().await;
    api.add_host("nas", "attic").await;
    api
}

fn database() -> Value {
    json!({"name": "db", "kind": "postgres", "remove_if_failed": true})
}

async fn create(api: &Fixture, key: u128, body: Value) -> (u16, Value) {
    let request = Request::post("/v1/services").header(AUTHORIZATION, format!("Bearer {TOKEN}"));
    let request = request.header(CONTENT_TYPE, "application/json").header("idempotency-key", format!("{key:032x}"));
    let (status, answer) = api.send(request.body(Body::from(body.to_string())).unwrap()).await;
    (status.as_u16(), serde_json::from_slice(&answer).unwrap())
}

#[tokio::test]
async fn a_repeated_request_gets_the_operation_of_the_first() {
    let api = cluster().await;
    let (first, again) = (create(&api, 1, database()).await, create(&api, 1, database()).await);
    assert_eq!((first.0, again.0), (200, 200), "{again:?}");
    assert_eq!((&first.1["operation"], &again.1["operation"]), (&json!(1), &json!(1)));
    assert_eq!(api.state().builds().count(), 1);
    api.add_host("later", "attic").await;
    let later = from_json(json!({"index": api.state().index(), "operation": 1}));
    let begun = api.state().operations().next().unwrap().begun[0].index;
    assert_eq!(api.api.cluster.id_of_first_step(&later).await.ok(), Some(begun));
    assert_eq!(create(&api, 2, database()).await.0, 409);
}

#[tokio::test]
async fn a_service_that_is_refused_leaves_nothing() {
    let api = cluster().await;
    let attach = json!({"app": "shop", "variable": "not a name"});
    for (field, value, part) in
        [("memory", json!(1), "memory"), ("host", json!("none"), "none"), ("attach", attach, "not a name")]
    {
        let mut body = database();
        body[field] = value;
        let refused = create(&api, 1, body).await;
        assert!(refused.1["error"]["message"].as_str().is_some_and(|message| message.contains(part)), "{refused:?}");
        let state = api.state();
        assert!(state.app(&parsed("db")).is_none() && state.operations().next().is_none(), "{refused:?}");
    }
}

#[tokio::test]
async fn only_those_who_may_see_its_app_see_an_operation_and_only_admins_undo_a_new_service() {
    let api = cluster().await;
    assert_eq!(create(&api, 1, database()).await.0, 200);
    for (scope, listed, shown, cancelled) in
        [("deploy:shop", 0, 404, 404), ("deploy:db", 1, 200, 403), ("admin", 1, 200, 200)]
    {
        let token = api.token(&[scope], None).await.1;
        let ask = async |method, path| api.ask(method, path, Some(&token), None, HERE).await;
        assert_eq!(ask("GET", "/v1/operations/recent").await.body.as_array().unwrap().len(), listed, "{scope}");
        assert_eq!(ask("GET", "/v1/operations/op1").await.status, shown, "{scope}");
        assert_eq!(ask("DELETE", "/v1/operations/op1").await.status, cancelled, "{scope}");
    }
    let ended = api.run(call::show_operation(parsed("op1"))).await.1;
    assert_eq!((&ended["state"], &ended["left"]), (&json!("cancelled"), &json!("db was removed again")));
    assert!(api.state().app(&parsed("db")).is_none());
}

#[tokio::test]
async fn an_operation_loses_its_authority_with_the_token_that_started_it() {
    let api = cluster().await;
    let (id, token) = api.token(&["admin"], None).await;
    assert_eq!(api.ask("POST", "/v1/services", Some(&token), Some(database()), HERE).await.status, 200);
    let author = || {
        let state = api.state();
        Caller::author_of(&state.operations().next().unwrap().plan, &state).map(drop)
    };
    assert!(author().is_ok());
    assert_eq!(api.ask("DELETE", &format!("/v1/tokens/{id}"), Some(TOKEN), None, HERE).await.status, 200);
    assert!(author().is_err_and(|error| !error.is_transient()));
}

#[tokio::test]
async fn a_drill_is_refused_with_all_that_stands_in_its_way() {
    let api = cluster().await;
    let (status, unknown) = api.run(call::preview_drill(&parsed("cellar"))).await;
    assert!(status == 404 && unknown.to_string().contains("the sites are attic"), "{unknown}");
    let balancer = RegisterBalancer { name: parsed("gate"), site: parsed("attic"), listen: parsed("0.0.0.0:80") };
    api.api.cluster.propose(Key::none(), balancer).await.unwrap();
    let (status, refused) = api.run(call::start_drill(&parsed("attic"))).await;
    for part in ["the prediction is critical: no balancer is left", "gate cannot be isolated"] {
        assert!(status == 409 && refused.to_string().contains(part), "{refused}");
    }
    assert!(api.state().operations().next().is_none());
}
