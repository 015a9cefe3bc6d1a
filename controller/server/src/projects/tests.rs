//! Tests deploys of projects up to their builds, and who may start them.

mod dialects;
mod strangers;
mod templates;
mod trash;
mod walls;

use axum::body::Body;
use http::Request;
use http::header::AUTHORIZATION;
use pontoon_api::call;
use pontoon_core::command;
use pontoon_model::Project;
use pontoon_source::compose::Settings;
use serde_json::{Value, json};

use crate::fixture::{Fixture, HERE, TOKEN, archive, code, create_app, from_json, parsed};
use crate::rest::extract::Key;

const TWO: &str = "services: { web: { image: a, ports: ['80:80'] }, db: { image: b } }";

/// With the host `nas`.
async fn cluster() -> Fixture {
    let api = Fixture::with_apps().await;
    api.until_newest_level().await;
    api.add_host("nas", "attic").await;
    api
}

/// Uploads a compose file or an archive as the project `wiki`.
async fn upload(api: &Fixture, token: &str, query: &str, body: impl Into<Body>) -> (u16, Value) {
    let request = Request::post(format!("/v1/projects/wiki/deploy{query}"));
    let request = request.header(AUTHORIZATION, format!("Bearer {token}")).body(body.into()).unwrap();
    let (status, body) = api.send(request).await;
    (status.as_u16(), serde_json::from_slice(&body).unwrap())
}

/// No host builds here, so a deploy that has begun is cancelled.
async fn deploy(api: &Fixture, token: &str, file: &str) -> (u16, Value) {
    let answer = upload(api, token, "", file.to_owned()).await;
    if answer.0 == 200 {
        assert_eq!(api.run(call::cancel_project_deploy(&parsed("wiki"))).await.0, 200);
    }
    answer
}

#[track_caller]
fn refused(answer: &(u16, Value), status: u16, part: &str) {
    let message = answer.1["error"]["message"].as_str().unwrap_or_default();
    assert!(answer.0 == status && message.contains(part), "{answer:?}");
}

/// For one app of [`TWO`], and for both.
async fn tokens(api: &Fixture) -> (String, String) {
    let both = ["deploy:wiki-web", "deploy:wiki-db"];
    (api.token(&both[..1], None).await.1, api.token(&both, None).await.1)
}

async fn change(api: &Fixture, body: Value) {
    let changed = api.run(call::change_project(&parsed("wiki"), &from_json(body))).await;
    assert_eq!(changed.0, 200, "{changed:?}");
}

async fn status(api: &Fixture, token: &str, method: &str, path: &str, body: Option<Value>) -> u16 {
    api.open(method, path, Some(token), body, HERE).await.status().as_u16()
}

#[tokio::test]
async fn a_service_that_has_never_run_is_known_as_part_of_the_compose_file() {
    let api = cluster().await;
    assert_eq!(deploy(&api, TOKEN, TWO).await.0, 200);
    api.ok(TOKEN, call::create_app(&from_json(json!({"name": "plain", "project": "wiki"})))).await;
    let services = api.ok(TOKEN, call::show_project(&parsed("wiki"))).await.services;
    let shown = Vec::from_iter(services.iter().map(|one| (one.app.as_str(), one.composed, one.image.is_some())));
    assert_eq!(shown, [("wiki-db", true, false), ("wiki-web", true, false), ("plain", false, false)]);
}

#[tokio::test]
async fn a_dry_run_and_a_refused_deploy_leave_nothing() {
    let api = cluster().await;
    let (status, plan) = upload(&api, TOKEN, "?dry_run=true", TWO).await;
    assert_eq!((status, &plan["services"][1]["url"]), (200, &json!("http://wiki-web.localhost/")), "{plan}");

    let bomb = (1..12).fold("a0: &a0 [x, x]\n".to_owned(), |text, at| {
        format!("{text}a{at}: &a{at} [{}]\n", vec![format!("*a{}", at - 1); 9].join(", "))
    });
    for (file, status, part) in [
        (bomb.as_str(), 422, "too large"),
        ("services: { a: { image: a, depends_on: [b] }, b: { image: b, depends_on: [a] } }", 422, "cycle"),
        ("services: { a: { image: a, volumes: ['/:/host'] } }", 409, "project grant wiki a --host nas path:/ "),
        ("services: { a: { image: a, env_file: /etc/passwd } }", 422, "/etc/passwd"),
        ("services: { a: { image: a, secrets: [s] } }\nsecrets: { s: { file: ../../etc/passwd } }", 422, "passwd"),
        ("services: { a: { image: a, environment: { A: '${A:?set it}' } } }", 422, "set it"),
        ("services: { a: { image: a }, b: { image: b, scale: 100000 } }", 400, "b: "),
    ] {
        refused(&deploy(&api, TOKEN, file).await, status, part);
    }
    let state = api.state();
    assert_eq!((state.projects().count(), state.apps().count(), state.builds().count()), (0, 2, 0));
}

#[tokio::test]
async fn the_variables_of_a_project_are_sealed_and_come_before_its_env_file() {
    let api = cluster().await;
    change(&api, json!({"set": {"TAG": "stored"}})).await;
    let files = [("wiki/compose.yaml", "services: { a: { image: '${NAME}:${TAG}' } }"), ("wiki/.env", "NAME=a\nTAG=1")];
    let (_, plan) = upload(&api, TOKEN, "", archive(&files)).await;
    assert_eq!(plan["services"][0]["changes"], json!(["new: a:stored"]), "{plan}");
    assert!(api.state().project(&parsed("wiki")).unwrap().variables["TAG"].is_sealed());
    refused(&upload(&api, TOKEN, "", TWO).await, 409, "is being deployed");
}

#[tokio::test]
async fn only_with_pull_do_builds_ask_the_registry_for_a_newer_image() {
    let api = cluster().await;
    for (query, pulls) in [("", false), ("?pull=true", true)] {
        assert_eq!(upload(&api, TOKEN, query, TWO).await.0, 200);
        let build = api.state().builds().last().unwrap().clone();
        let runtime = build.settings.builder_of(build.language);
        assert_eq!((runtime.name(), runtime.refresh().is_some()), ("dockerfile", pulls));
        api.run(call::cancel_project_deploy(&parsed("wiki"))).await;
    }
    assert_eq!(api.run(call::show_project(&parsed("wiki"))).await.1["deploy"]["state"], "cancelled");
}

#[tokio::test]
async fn a_push_does_not_replace_a_value_of_the_users_machine_with_a_default() {
    let (api, file) = (cluster().await, "services: { a: { image: '${NAME:-a}:${TAG:-1}', user: '${WHO:-root}' } }");
    let settings = json!({"file": "/wiki/compose.yaml", "variables": {"NAME": "b"}, "ignored": {}}).to_string();
    let of_cli = archive(&[(Settings::FILE, &settings), ("wiki/compose.yaml", file), ("wiki/.env", "TAG=2")]);
    assert_eq!(upload(&api, TOKEN, "", of_cli).await.0, 200);
    api.run(call::cancel_project_deploy(&parsed("wiki"))).await;
    refused(&deploy(&api, TOKEN, file).await, 409, "no value for NAME, TAG, which");
    change(&api, json!({"set": {"NAME": "b", "TAG": ""}})).await;
    assert_eq!(deploy(&api, TOKEN, file).await.1["services"][0]["changes"], json!(["new: b:1"]));
}

#[tokio::test]
async fn an_app_of_something_else_is_not_taken_over() {
    let api = cluster().await;
    let other = Request::post("/v1/projects/wiki-web/deploy").header(AUTHORIZATION, format!("Bearer {TOKEN}"));
    let (status, _) = api.send(other.body("services: { wiki-web: { image: a } }".into()).unwrap()).await;
    assert_eq!(status, 200);
    refused(&deploy(&api, TOKEN, TWO).await, 409, "belongs to another");
    assert!(api.state().app(&parsed("wiki-db")).is_none());
}

#[tokio::test]
async fn a_token_must_cover_all_apps_of_a_project_and_adds_none() {
    let api = cluster().await;
    refused(&deploy(&api, &api.token(&["deploy:shop"], None).await.1, TWO).await, 403, "is a new service");
    assert_eq!(deploy(&api, TOKEN, TWO).await.0, 200);
    let (one, both) = tokens(&api).await;

    assert_eq!(deploy(&api, &both, TWO).await.0, 200);
    refused(&deploy(&api, &one, "services: { web: { image: a } }").await, 403, "deploy:wiki-db");
    refused(&deploy(&api, &both, "services: { more: { image: a } }").await, 403, "more is a new service");
    let set = Some(json!({"set": {"A": "1"}}));
    for (method, path, body) in [
        ("GET", "/v1/projects/wiki", None),
        ("GET", "/v1/projects/wiki/env", None),
        ("PATCH", "/v1/projects/wiki", set),
        ("GET", "/git/wiki.git/info/refs?service=git-receive-pack", None),
    ] {
        assert_eq!(status(&api, &one, method, path, body.clone()).await, 403, "{method} {path}");
        assert_eq!(status(&api, &both, method, path, body).await, 200, "{method} {path}");
    }
    let grant = json!({"grant": {"web": {"host": "nas", "privileges": ["gpu"]}}});
    assert_eq!(status(&api, &both, "PATCH", "/v1/projects/wiki", Some(grant)).await, 403);
    let listed = api.ask("GET", "/v1/projects", Some(&one), None, HERE).await.body;
    assert!(!listed.to_string().contains("wiki"), "{listed}");
}

#[tokio::test]
async fn the_tokens_that_deployed_a_file_with_an_earlier_version_still_do() {
    let api = cluster().await;
    for app in ["wiki-web", "wiki-db"] {
        api.run(create_app(app)).await;
        api.run(call::change_labels(&parsed(app), &from_json(json!({"set": {Project::LABEL: "wiki"}})))).await;
    }
    let (one, both) = tokens(&api).await;
    refused(&deploy(&api, &one, TWO).await, 403, "deploy:wiki-db");
    // The CLI asks for them first.
    assert_eq!(status(&api, &both, "GET", "/v1/projects/wiki/env", None).await, 404);

    // What an admin has prepared is not for whoever deploys first.
    change(&api, json!({"set": {"PASSWORD": "secret"}})).await;
    refused(&deploy(&api, &both, TWO).await, 403, "admin");
    assert_eq!(status(&api, &both, "GET", "/v1/projects/wiki/env", None).await, 403);
    assert_eq!(api.call(http::Method::DELETE, "/v1/projects/wiki", None).await.0, 200);
    assert_eq!(deploy(&api, &both, TWO).await.0, 200);
}

#[tokio::test]
async fn apps_with_volumes_of_their_own_are_not_held_to_the_rules_of_groups() {
    let api = cluster().await;
    let file = "services: { web: { image: a, volumes: ['./all:/all:ro'] }, db: { image: b, volumes: ['a_b:/1'] },
                            other: { image: b, volumes: ['a-b:/2'] } }";
    let files = archive(&[("compose.yaml", file), ("all/file", "")]);
    refused(&upload(&api, TOKEN, "?dry_run=true", files.clone()).await, 422, "would both be the volume");
    let app: pontoon_model::AppName = parsed("wiki-db");
    api.run(create_app(&app)).await;
    api.run(call::change_labels(&app, &from_json(json!({"set": {Project::LABEL: "wiki"}})))).await;
    api.api.cluster.propose(Key::none(), command::PlaceVolumes { app, host: parsed("nas") }).await.unwrap();
    assert_eq!(code(&upload(&api, TOKEN, "", files).await), (200, "no error"));
    assert_eq!(api.state().project(&parsed("wiki")).unwrap().group, None);
}

#[tokio::test]
async fn a_grant_that_amounts_to_root_leaves_every_change_to_admins() {
    let api = cluster().await;
    let mounting = |path: &str| TWO.replace("image: b", &format!("image: b, volumes: ['{path}:/host']"));
    let grant = |path: &str| json!({"grant": {"db": {"host": "nas", "privileges": [format!("path:{path}")]}}});
    change(&api, grant("/srv/films")).await;
    assert_eq!(deploy(&api, TOKEN, TWO).await.0, 200);
    let (_, token) = tokens(&api).await;
    assert_eq!(deploy(&api, &token, &mounting("/srv/films")).await.0, 200);
    for path in ["/srv", "/srv/films/old", "/srv/films/../../etc"] {
        assert_ne!(deploy(&api, &token, &mounting(path)).await.0, 200, "{path}");
    }

    change(&api, grant("/var/run/docker.sock")).await;
    refused(&deploy(&api, &token, TWO).await, 403, "amounts to root");
    for (method, path) in [
        ("PATCH", "/v1/apps/wiki-web/env"),
        ("POST", "/v1/apps/wiki-web/source"),
        ("POST", "/v1/apps/wiki-db/builds"),
        ("POST", "/v1/apps/wiki-db/rollback"),
        ("GET", "/v1/apps/wiki-db/servos/1/terminal"),
        ("GET", "/git/wiki.git/info/refs?service=git-receive-pack"),
        ("GET", "/git/wiki-web.git/info/refs?service=git-receive-pack"),
    ] {
        assert_eq!(status(&api, &token, method, path, Some(json!({}))).await, 403, "{method} {path}");
    }
    assert_eq!(status(&api, &token, "GET", "/v1/apps/wiki-db", None).await, 200);
    assert_eq!(deploy(&api, TOKEN, &mounting("/var/run/docker.sock")).await.0, 200);
}
