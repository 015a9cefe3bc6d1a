//! Stored settings, and first builds that wait for their databases.

use pontoon_api::call;
use pontoon_model::{Build, SettingKey};
use serde_json::{Value, json};

use crate::fixture::{Fixture, TOKEN, archive, create_app, from_json, parsed};

async fn new_app() -> Fixture {
    let api = Fixture::start().await;
    api.until_newest_level().await;
    api.run(create_app("site")).await;
    api
}

async fn change(api: &Fixture, app: &str, body: Value) -> (u16, String) {
    let (status, answer) = api.run(call::change_settings(&parsed(app), &from_json(body))).await;
    (status, answer.to_string())
}

async fn deploy(api: &Fixture, files: &[(&str, &str)]) -> pontoon_api::Build {
    let (_, source) = api.upload("site", archive(files)).await;
    api.ok(TOKEN, call::start_build(&parsed("site"), &from_json(json!({"source": source["digest"]})))).await
}

fn newest(api: &Fixture) -> Build {
    Build::clone(api.state().builds().last().unwrap())
}

#[tokio::test]
async fn settings_work_before_the_first_deploy_and_a_change_repeats_an_unfinished_one() {
    let api = new_app().await;
    assert_eq!(change(&api, "site", json!({"set": {"start": "one"}})).await.0, 200);
    deploy(&api, &[("requirements.txt", ""), ("pontoon.toml", "[health]\npath = '/own'")]).await;
    let first = newest(&api);
    assert_eq!(first.settings.effective[&SettingKey::Start].value, "one");

    for (body, status, why) in [
        (json!({"set": {"health": "/up"}}), 409, "pontoon.toml"),
        (json!({"set": {"port": "0"}}), 400, "1 to 65535"),
        (json!({"set": {"volume.a": "/a", "volume.b": "/a"}}), 400, "the same path"),
        (json!({}), 400, "nothing to change"),
    ] {
        let answer = change(&api, "site", body).await;
        assert!(answer.0 == status && answer.1.contains(why), "{answer:?}");
    }
    assert_eq!(api.ok(TOKEN, call::show_settings(&parsed("site"))).await.stored.len(), 1);

    assert_eq!(change(&api, "site", json!({"set": {"start": "two"}})).await.0, 200);
    let second = newest(&api);
    assert_eq!((second.source, &*second.processes[&parsed("web")].command), (first.source, "two"));
}

#[tokio::test]
async fn a_first_build_waits_for_its_database_and_fails_without_it() {
    let api = new_app().await;
    api.add_host("a", "east").await;
    let database = json!({"name": "db", "kind": "postgres", "attach": {"app": "site", "variable": "DB"}});
    let operation = api.ok(TOKEN, call::create_service(&from_json(database))).await.operation.unwrap();
    assert!(change(&api, "db", json!({"set": {"start": "a"}})).await.1.contains("is a database"));

    let build = deploy(&api, &[("Procfile", "web: a"), ("pontoon.toml", "[env]\nDB.service = 'postgres'")]).await;
    assert_eq!(build.reason.as_deref(), Some("the database for DB is being created"));
    api.ok(TOKEN, call::cancel_operation(operation)).await;
    let state = api.state();
    let input = pontoon_core::PlanInput { now: state.time(), leader_since: state.time() };
    let planned = format!("{:?} {:?}", pontoon_core::plan(&state, &Default::default(), &input).ops, newest(&api).state);
    assert!(planned.contains("the database for DB was not created"), "{planned}");
}

#[tokio::test]
async fn no_note_asks_for_a_secret_that_the_plan_generates() {
    let api = new_app().await;
    let files = archive(&[("requirements.txt", ""), (".env.example", "SECRET_KEY=\nMAIL=")]);
    let request =
        http::Request::post("/v1/inspections/source?start=serve").header("authorization", format!("Bearer {TOKEN}"));
    let source: pontoon_api::Source =
        serde_json::from_slice(&api.send(request.body(files.into()).unwrap()).await.1).unwrap();
    assert!(source.proposal.unwrap().secrets.contains_key("SECRET_KEY"));
    assert!(source.notes.concat().contains("not set: MAIL."), "{:?}", source.notes);
}
