//! Tests tokens: the scope that each endpoint needs, what each token can read, and the audit log.

mod destroyed_apps;
mod idempotency;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use axum::body::Body;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request, StatusCode};
use http_body_util::BodyExt;
use pontoon_api::query::AuditQuery;
use pontoon_api::{Endpoint, call};
use pontoon_core::State;
use pontoon_kit::clock;
use pontoon_model::{Digest, Timestamp};
use serde_json::{Value, json};

use crate::fixture::{ELECTED, Fixture, HERE, TOKEN, archive, code, from_json, header, parsed};
use crate::rest::extract::state_at;

/// Counts up client addresses, so that each test has its own.
static ADDRESSES: AtomicU32 = AtomicU32::new(0x0A00_0000);

fn fresh_address() -> IpAddr {
    Ipv4Addr::from_bits(ADDRESSES.fetch_add(1, Ordering::Relaxed)).into()
}

/// Written by hand: whether `admin`, `read`, `deploy:shop` and `deploy:blog` may call each endpoint. The paths are of
/// the app `shop`.
const MATRIX: &[(&str, &str, &str)] = &[
    ("GET", "/v1/status", "yes yes yes yes"),
    ("GET", "/v1/apps", "yes yes yes yes"),
    ("POST", "/v1/apps", "yes no no no"),
    ("GET", "/v1/apps/{app}", "yes yes yes no"),
    ("DELETE", "/v1/apps/{app}", "yes no no no"),
    ("POST", "/v1/apps/{app}/source", "yes no yes no"),
    ("POST", "/v1/apps/{app}/source/download", "yes no yes no"),
    ("POST", "/v1/apps/{app}/builds", "yes no yes no"),
    ("GET", "/v1/apps/{app}/builds/{build}", "yes yes yes no"),
    ("GET", "/v1/apps/{app}/deployments", "yes yes yes no"),
    ("DELETE", "/v1/apps/{app}/deployments/{deployment}", "yes no yes no"),
    ("GET", "/v1/builds", "yes yes yes yes"),
    ("GET", "/v1/apps/{app}/jobs", "yes yes yes no"),
    ("POST", "/v1/apps/{app}/jobs/{job}", "yes no yes no"),
    ("DELETE", "/v1/apps/{app}/builds/{build}", "yes no yes no"),
    ("GET", "/v1/apps/{app}/builds/{build}/log", "yes yes yes no"),
    ("POST", "/v1/apps/{app}/promote", "yes no yes no"),
    ("GET", "/v1/apps/{app}/git", "yes yes yes no"),
    ("PUT", "/v1/apps/{app}/git", "yes no yes no"),
    ("DELETE", "/v1/apps/{app}/git", "yes no yes no"),
    ("PUT", "/v1/apps/{app}/git/source", "yes no yes no"),
    ("POST", "/v1/apps/{app}/git/sync", "yes no yes no"),
    ("PUT", "/v1/apps/{app}/git/previews", "yes no no no"),
    ("DELETE", "/v1/apps/{app}/git/previews", "yes no yes no"),
    ("POST", "/v1/apps/{app}/git/approvals", "yes no yes no"),
    ("POST", "/git/{app}/events", "signature"),
    ("GET", "/git/{app}/info/refs", "yes no yes no"),
    ("POST", "/git/{app}/git-receive-pack", "yes no yes no"),
    ("POST", "/git/{app}/pull", "yes no yes no"),
    ("GET", "/v1/apps/{app}/deployments/{deployment}", "yes yes yes no"),
    ("GET", "/v1/apps/{app}/releases", "yes yes yes no"),
    ("POST", "/v1/apps/{app}/rollback", "yes no yes no"),
    ("POST", "/v1/apps/{app}/restart", "yes no yes no"),
    ("POST", "/v1/apps/{app}/servos/{servo}/restart", "yes no yes no"),
    ("PUT", "/v1/apps/{app}/scale", "yes no yes no"),
    ("GET", "/v1/apps/{app}/env", "yes no yes no"),
    ("PATCH", "/v1/apps/{app}/env", "yes no yes no"),
    ("GET", "/v1/apps/{app}/labels", "yes yes yes no"),
    ("PATCH", "/v1/apps/{app}/labels", "yes no yes no"),
    ("GET", "/v1/apps/{app}/history", "yes yes yes no"),
    ("GET", "/v1/hosts/{host}/history", "yes yes no no"),
    ("GET", "/v1/apps/{app}/limits", "yes yes yes no"),
    ("PUT", "/v1/apps/{app}/limits", "yes no no no"),
    ("PATCH", "/v1/hosts/{host}/labels", "yes no no no"),
    ("GET", "/v1/metrics", "yes yes no no"),
    ("GET", "/v1/usage", "yes yes yes yes"),
    ("GET", "/v1/openapi.json", "yes yes yes yes"),
    ("GET", "/v1/backups", "yes yes no no"),
    ("PUT", "/v1/backups", "yes no no no"),
    ("DELETE", "/v1/backups", "yes no no no"),
    ("GET", "/v1/backups/stored", "yes yes no no"),
    ("POST", "/v1/backups/stored", "yes no no no"),
    ("GET", "/v1/apps/{app}/autoscale", "yes yes yes no"),
    ("PUT", "/v1/apps/{app}/autoscale", "yes no yes no"),
    ("POST", "/v1/apps/{app}/metrics", "yes no yes no"),
    ("GET", "/v1/volumes", "yes yes no no"),
    ("DELETE", "/v1/apps/{app}/volumes/{volume}", "yes no yes no"),
    ("GET", "/v1/data", "yes yes no no"),
    ("GET", "/v1/apps/{app}/data", "yes yes yes no"),
    ("POST", "/v1/apps/{app}/data/task", "yes no yes no"),
    ("DELETE", "/v1/apps/{app}/data/task", "yes no yes no"),
    ("POST", "/v1/apps/{app}/data/prune", "yes no no no"),
    ("POST", "/v1/apps/{app}/volumes/{volume}/import", "yes no yes no"),
    ("GET", "/v1/apps/{app}/data/files", "yes no yes no"),
    ("GET", "/v1/apps/{app}/data/archive", "yes no yes no"),
    ("GET", "/v1/apps/{app}/data/repositories", "yes no yes no"),
    ("GET", "/v1/apps/{app}/links", "yes yes yes no"),
    ("PATCH", "/v1/apps/{app}/links", "yes no yes no"),
    ("GET", "/v1/services", "yes yes yes yes"),
    ("POST", "/v1/services", "yes no no no"),
    ("PUT", "/v1/apps/{app}/replicas", "yes no yes no"),
    ("POST", "/v1/apps/{app}/replicas/force", "yes no no no"),
    ("GET", "/v1/apps/{app}/service-url", "yes no yes no"),
    ("POST", "/v1/apps/{app}/service-update", "yes no yes no"),
    ("GET", "/v1/apps/{app}/service-connection", "yes no yes no"),
    ("GET", "/v1/outages", "yes yes no no"),
    ("GET", "/v1/pools", "yes yes no no"),
    ("PUT", "/v1/pools/{pool}", "yes no no no"),
    ("DELETE", "/v1/pools/{pool}", "yes no no no"),
    ("GET", "/v1/program", "yes yes yes yes"),
    ("GET", "/v1/dns/{name}", "yes yes yes yes"),
    ("GET", "/v1/log-drains", "yes yes no no"),
    ("PUT", "/v1/log-drains/{drain}", "yes no no no"),
    ("DELETE", "/v1/log-drains/{drain}", "yes no no no"),
    ("GET", "/v1/webhooks", "yes yes no no"),
    ("PUT", "/v1/webhooks/{webhook}", "yes no no no"),
    ("DELETE", "/v1/webhooks/{webhook}", "yes no no no"),
    ("POST", "/v1/webhooks/{webhook}/test", "yes no no no"),
    ("PATCH", "/v1/labels", "yes no yes no"),
    ("POST", "/v1/apps/{app}/run", "yes no yes no"),
    ("GET", "/v1/apps/{app}/servos/{servo}/terminal", "yes no yes no"),
    ("GET", "/v1/apps/{app}/servos", "yes yes yes no"),
    ("GET", "/v1/apps/{app}/servos/{servo}", "yes yes yes no"),
    ("DELETE", "/v1/apps/{app}/servos/{servo}", "yes no yes no"),
    ("GET", "/v1/apps/{app}/servos/{servo}/log", "yes yes yes no"),
    ("GET", "/v1/apps/{app}/logs", "yes yes yes no"),
    ("GET", "/v1/apps/{app}/requests", "yes yes yes no"),
    ("GET", "/v1/apps/{app}/requests/tail", "yes yes yes no"),
    ("GET", "/v1/events", "yes yes yes yes"),
    ("GET", "/v1/projects", "yes yes yes yes"),
    ("GET", "/v1/projects/{project}", "yes yes no no"),
    ("PATCH", "/v1/projects/{project}", "yes no no no"),
    ("DELETE", "/v1/projects/{project}", "yes no no no"),
    ("GET", "/v1/projects/{project}/env", "yes no yes yes"),
    ("POST", "/v1/projects/{project}/deploy", "yes no yes yes"),
    ("DELETE", "/v1/projects/{project}/deploy", "yes no no no"),
    ("POST", "/v1/projects/{project}/template", "yes no no no"),
    ("GET", "/v1/template-sources", "yes yes no no"),
    ("PUT", "/v1/template-sources/{source}", "yes no no no"),
    ("DELETE", "/v1/template-sources/{source}", "yes no no no"),
    ("GET", "/v1/templates", "yes yes no no"),
    ("GET", "/v1/templates/{source}/{template}", "yes yes no no"),
    ("GET", "/v1/domains", "yes yes yes yes"),
    ("POST", "/v1/apps/{app}/domains", "yes no yes no"),
    ("DELETE", "/v1/apps/{app}/domains", "yes no yes no"),
    ("PUT", "/v1/base-domain", "yes no no no"),
    ("GET", "/v1/apps/{app}/traffic", "yes yes yes no"),
    ("PATCH", "/v1/apps/{app}/traffic", "yes no yes no"),
    ("GET", "/v1/apps/{app}/access", "yes yes yes no"),
    ("PATCH", "/v1/apps/{app}/access", "yes no yes no"),
    ("GET", "/v1/apps/{app}/beside", "yes yes yes no"),
    ("PUT", "/v1/apps/{app}/beside/{release}", "yes no yes no"),
    ("POST", "/v1/apps/{app}/beside/{release}/promote", "yes no yes no"),
    ("DELETE", "/v1/apps/{app}/beside/{release}", "yes no yes no"),
    ("GET", "/v1/ports", "yes yes yes yes"),
    ("POST", "/v1/apps/{app}/ports", "yes no yes no"),
    ("DELETE", "/v1/apps/{app}/ports/{port}", "yes no yes no"),
    ("GET", "/v1/certificates", "yes yes no no"),
    ("POST", "/v1/certificates", "yes no no no"),
    ("DELETE", "/v1/certificates/{fingerprint}", "yes no no no"),
    ("GET", "/v1/acme", "yes yes no no"),
    ("PUT", "/v1/acme", "yes no no no"),
    ("DELETE", "/v1/acme", "yes no no no"),
    ("POST", "/v1/acme/retry", "yes no no no"),
    ("POST", "/v1/hosts/{host}/drain", "yes no no no"),
    ("DELETE", "/v1/hosts/{host}/drain", "yes no no no"),
    ("GET", "/v1/hosts", "yes yes no no"),
    ("GET", "/v1/hosts/balance", "yes yes no no"),
    ("GET", "/v1/controllers", "yes yes no no"),
    ("DELETE", "/v1/controllers/{controller}", "yes no no no"),
    ("POST", "/v1/controllers/{controller}/promote", "yes no no no"),
    ("POST", "/v1/leader", "yes no no no"),
    ("GET", "/v1/join-tokens", "yes no no no"),
    ("POST", "/v1/join-tokens", "yes no no no"),
    ("DELETE", "/v1/join-tokens/{id}", "yes no no no"),
    ("GET", "/v1/machines", "yes yes no no"),
    ("GET", "/v1/upgrade", "yes yes no no"),
    ("DELETE", "/v1/machines/{role}/{name}", "yes no no no"),
    ("GET", "/v1/ca", "yes yes no no"),
    ("POST", "/v1/ca/rotate", "yes no no no"),
    ("POST", "/v1/ca/retire", "yes no no no"),
    ("GET", "/v1/balancers", "yes yes no no"),
    ("GET", "/v1/network", "yes yes no no"),
    ("GET", "/v1/routes", "yes yes yes yes"),
    ("GET", "/v1/token", "yes yes yes yes"),
    ("GET", "/v1/tokens", "yes no no no"),
    ("POST", "/v1/tokens", "yes no no no"),
    ("DELETE", "/v1/tokens/{token}", "yes no no no"),
    ("GET", "/v1/audit", "yes no no no"),
    ("GET", "/v1/backup", "yes no no no"),
];

/// Bodies that are valid enough to reach the check of the app.
fn body(path: &str) -> Option<Value> {
    match path {
        "/v1/labels" => Some(json!([{"app": "shop", "set": {"team": "blue"}}])),
        "/v1/projects/{project}" => Some(json!({})),
        _ => None,
    }
}

#[tokio::test]
async fn every_endpoint_accepts_exactly_the_scopes_of_the_matrix() {
    let rows: std::collections::BTreeSet<_> = MATRIX.iter().map(|row| (row.0, row.1)).collect();
    let table = Endpoint::ALL.iter().map(|endpoint| (endpoint.method(), endpoint.path())).collect();
    assert_eq!(rows, table, "the matrix has a row for each endpoint, and no other");
    assert_eq!(rows.len(), MATRIX.len());

    let api = Fixture::with_apps().await;
    let (_, expired) = api.token(&["admin"], Some(Duration::from_millis(1))).await;
    let (id, revoked) = api.token(&["admin"], None).await;
    assert_eq!(api.run(call::revoke_token(parsed(id))).await.0, 200);
    let ends = api.state().api_token_of(&Digest::of(expired.as_bytes())).unwrap().expires_at.unwrap();
    while Timestamp(clock::unix_millis()) < ends {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let (read, shop) = (api.token(&["read"], None).await.1, api.token(&["deploy:shop"], None).await.1);
    let blog = api.token(&["deploy:blog"], None).await.1;
    let known = [TOKEN, &read, &shop, &blog];
    let unknown = [
        ("none", None, "no token"),
        ("wrong", Some("a token that nobody made"), "not valid"),
        ("expired", Some(expired.as_str()), "has expired"),
        ("revoked", Some(revoked.as_str()), "was revoked"),
    ];
    // Destructive endpoints come last, and `admin` after the other scopes.
    let (mut cells, mut last) = (0, Vec::new());
    for row @ (method, path, allowed) in MATRIX {
        let given = path.replace("{app}", "shop");
        let numbered = [
            "{build}",
            "{deployment}",
            "{servo}",
            "{id}",
            "{name}",
            "{controller}",
            "{fingerprint}",
            "{port}",
            "{release}",
            "{job}",
            "{webhook}",
            "{drain}",
            "{pool}",
            "{volume}",
            "{project}",
            "{source}",
            "{template}",
        ];
        let given = numbered.iter().fold(given, |path, part| path.replace(part, "7"));
        let given = given.replace("{token}", "t999").replace("{role}", "agent");
        if *allowed == "signature" {
            for token in known.map(Some).into_iter().chain(unknown.map(|(_, token, _)| token)) {
                assert_eq!(api.open(method, &given, token, None, fresh_address()).await.status(), 401, "{row:?}");
                cells += 1;
            }
            continue;
        }
        for (kind, token, part) in unknown {
            let answer = api.ask(method, &given, token, body(path), fresh_address()).await;
            let found = (answer.status, answer.code());
            assert!(
                found == (401, "unauthorized") && answer.message().contains(part),
                "{row:?} {kind}: {}",
                answer.body
            );
            cells += 1;
        }
        let allowed: Vec<&str> = allowed.split(' ').collect();
        assert_eq!(allowed.len(), known.len(), "{row:?}");
        for (at, token) in known.iter().enumerate().skip(1) {
            cell(&api, method, &given, token, body(path), allowed[at] == "yes").await;
            cells += 1;
        }
        assert_eq!(allowed[0], "yes", "an admin may do everything");
        last.push((*method == "DELETE", *method, given, body(path)));
    }
    last.sort_by_key(|row| row.0);
    for (_, method, path, body) in last {
        cell(&api, method, &path, TOKEN, body, true).await;
        cells += 1;
    }
    assert_eq!(cells, Endpoint::ALL.len() * 8);
}

/// Checks only whether the scope is accepted; the handler may refuse the request for another reason.
async fn cell(api: &Fixture, method: &str, path: &str, token: &str, body: Option<Value>, allowed: bool) {
    if allowed {
        // Some responses are streams without an end.
        let status = api.open(method, path, Some(token), body, HERE).await.status().as_u16();
        assert!(
            ![401, 403, 404, 405, 429, 500].contains(&status) || has_reached(path, status),
            "{method} {path} {token}: {status}"
        );
        return;
    }
    let answer = api.ask(method, path, Some(token), body, HERE).await;
    assert_eq!((answer.status, answer.code()), (403, "forbidden"), "{method} {path} {token}: {}", answer.body);
    assert!(answer.message().contains("this needs"), "{}", answer.body);
}

/// Whether a request has reached its handler: one with an unknown id gets a 404 there.
fn has_reached(path: &str, status: u16) -> bool {
    status == 404
        && [
            "/7",
            "/7/log",
            "/7/terminal",
            "/7/promote",
            "/7/restart",
            "/7/test",
            "/7/drain",
            "/7/import",
            "/projects/7/env",
            "/projects/7/deploy",
            "/t999",
            "/git/previews",
            "/backups/stored",
            "/service-url",
            "/service-update",
            "/service-connection",
        ]
        .iter()
        .any(|end| path.ends_with(end))
}

#[tokio::test]
async fn encoded_names_and_head_requests_do_not_bypass_scopes() {
    let api = Fixture::with_apps().await;
    let (shop, read) = (api.token(&["deploy:shop"], None).await.1, api.token(&["read"], None).await.1);
    for (method, path, token) in [
        ("GET", "/v1/apps/%62log/env", &shop),
        ("GET", "/v1/apps/%73hop/env", &shop),
        ("GET", "/v1/apps//env", &shop),
        ("GET", "/git/blog.git/info/refs", &shop),
        ("GET", "/git/%73hop.git/info/refs", &shop),
        ("HEAD", "/v1/apps/shop/env", &read),
        ("HEAD", "/v1/tokens", &read),
    ] {
        let answer = api.open(method, path, Some(token), None, HERE).await;
        assert_eq!(answer.status(), StatusCode::FORBIDDEN, "{method} {path}");
    }
    for path in ["/v1/apps/shop/../blog/env", "/v1//apps/blog/env", "/v1/apps/shop/env/"] {
        let answer = api.open("GET", path, Some(&shop), None, HERE).await;
        assert_eq!(answer.status(), StatusCode::NOT_FOUND, "{path}");
    }
    assert_eq!(api.open("HEAD", "/v1/apps/shop/env", Some(&shop), None, HERE).await.status(), StatusCode::OK);
}

#[tokio::test]
async fn the_token_of_token_file_is_committed_as_the_first_token() {
    let api = Fixture::start().await;
    let first = api.run(call::show_own_token()).await;
    assert_eq!((first.0, &first.1["name"], &first.1["scopes"]), (200, &json!("first"), &json!(["admin"])));
    assert_eq!(api.run(call::list_tokens()).await.1, json!([]));
    drop(api);

    let api = Fixture::with_apps().await;
    let tokens = api.run(call::list_tokens()).await.1;
    assert_eq!((tokens.as_array().unwrap().len(), &tokens[0]["name"]), (1, &json!("first")), "{tokens}");
    assert!(!tokens.to_string().contains(TOKEN) && tokens[0].get("hash").is_none());
    let path = format!("/v1/tokens/{}", tokens[0]["id"]);
    let kept = api.call(Method::DELETE, &path, None).await;
    assert!(code(&kept) == (409, "conflict") && kept.1.to_string().contains("the last"), "{kept:?}");

    let made = api.run(call::create_token(&from_json(json!({"name": "mine", "scopes": ["admin"]})))).await;
    let (mine, index) = (made.1["token"].as_str().expect("the token"), &made.1["index"]);
    assert!(mine.len() > 64 && index.is_u64() && made.1["expires_at"].is_null(), "{made:?}");
    assert_eq!(api.ask("DELETE", &path, Some(mine), None, HERE).await.status, 200);
    let refused = api.ask("GET", "/v1/status", Some(TOKEN), None, HERE).await;
    assert_eq!((refused.status, refused.code()), (401, "unauthorized"), "the file's token was revoked");
    assert_eq!(refused.headers.get("www-authenticate").unwrap(), "Bearer");
    assert_eq!(api.ask("GET", "/v1/token", Some(mine), None, HERE).await.body["name"], "mine");
}

#[tokio::test]
async fn a_token_is_shown_once_and_invalid_ones_are_refused_with_a_reason() {
    let api = Fixture::with_apps().await;
    let asked = json!({"scopes": ["deploy:shop", "read"], "ttl_seconds": 3600});
    let made = api.call(Method::POST, "/v1/tokens", asked).await;
    assert_eq!((&made.1["name"], &made.1["expired"]), (&json!("read deploy:shop"), &json!(false)), "{made:?}");
    let hour = made.1["expires_at"].as_u64().unwrap() - made.1["created_at"].as_u64().unwrap();
    assert_eq!(hour, 3_600_000);
    for (body, status, part) in [
        (json!({"scopes": []}), 400, "scopes"),
        (json!({"scopes": ["write"]}), 400, "not a scope"),
        (json!({"scopes": ["deploy:nope"]}), 404, "nope"),
        (json!({"scopes": ["read"], "name": " "}), 400, "token name"),
        (json!({"scopes": ["read"], "ttl_seconds": 0}), 400, "above zero"),
        (json!({"scopes": ["read"], "ttl_seconds": u64::MAX}), 400, "ten years"),
        (json!({"scopes": ["read"], "until": 1}), 400, "until"),
    ] {
        let refused = api.call(Method::POST, "/v1/tokens", body).await;
        assert!(refused.0 == status && refused.1.to_string().contains(part), "{part}: {refused:?}");
    }
    let request = || {
        Request::post("/v1/tokens")
            .header(AUTHORIZATION, format!("Bearer {TOKEN}"))
            .header(CONTENT_TYPE, "application/json")
            .header("Idempotency-Key", "0189d6a4-3f00-7000-8000-0123456789ab")
            .body(Body::from(r#"{"scopes": ["read"]}"#))
            .unwrap()
    };
    assert_eq!(api.send(request()).await.0, StatusCode::OK);
    let before = api.state().api_tokens().count();
    let (status, body) = api.send(request()).await;
    let message = String::from_utf8_lossy(&body).into_owned();
    assert!(status == StatusCode::CONFLICT && message.contains("shown only once"), "{status} {message}");
    assert_eq!(api.state().api_tokens().count(), before);
    assert_eq!(code(&api.call(http::Method::DELETE, "/v1/tokens/nothing", None).await), (400, "invalid"));
}

#[tokio::test]
async fn lists_status_and_events_show_a_deploy_token_only_its_app() {
    let api = Fixture::with_apps().await;
    let shop = api.token(&["deploy:shop"], None).await.1;
    let show = async |path: &str| api.ask("GET", path, Some(&shop), None, HERE).await.body;
    let apps = show("/v1/apps").await;
    assert_eq!((apps.as_array().unwrap().len(), &apps[0]["name"]), (1, &json!("shop")), "{apps}");
    let status = show("/v1/status").await;
    assert_eq!((&status["apps"], &status["leader"]), (&json!(1), &json!("a")), "{status}");
    assert!(!status["problems"].to_string().contains("host"), "{status}");
    let routes = show("/v1/routes").await;
    assert_eq!((routes.as_array().unwrap().len(), &routes[0]["app"]), (1, &json!("shop")), "{routes}");

    // A list of labels is accepted as a whole or not at all.
    let items = json!([{"app": "shop", "set": {"a": "1"}}, {"app": "blog", "set": {"a": "1"}}]);
    let refused = api.ask("PATCH", "/v1/labels", Some(&shop), Some(items), HERE).await;
    assert!(refused.status == 403 && refused.message().contains("deploy:blog"), "{}", refused.body);
    assert_eq!(api.run(call::show_labels(&parsed("shop"))).await.1, json!({}));

    // From the beginning: both apps, a feature level, and a build of each app, which is removed with it.
    for app in ["blog", "shop"] {
        let source = api.upload(app, archive(&[("index.html", app)])).await.1;
        let path = format!("/v1/apps/{app}/builds");
        assert_eq!(api.call(Method::POST, &path, json!({"source": source["digest"]})).await.0, 200);
    }
    api.run(call::destroy_app(&parsed("blog"))).await;
    let read = api.token(&["read"], None).await.1;
    api.run(call::change_labels(&parsed("shop"), &from_json(json!({"set": {"last": "one"}})))).await;
    let mut all = api.events(&read).await;
    assert!(all.iter().any(|change| change["key"] == "blog") && all.iter().any(|change| change["table"] == "cluster"));
    let gone: Vec<_> =
        all.iter().filter(|change| change["row"].is_null()).map(|change| change["table"].clone()).collect();
    assert_eq!(gone, ["apps", "builds"], "{all:?}");
    all.retain(|change| change["key"] == "shop" || change["row"]["app"] == "shop");
    assert_eq!(api.events(&shop).await, all);
}

#[tokio::test]
async fn streams_end_when_their_token_is_revoked() {
    let api = Fixture::with_apps().await;
    let (id, token) = api.token(&["deploy:shop"], None).await;
    let events = api.open("GET", "/v1/events", Some(&token), None, HERE).await;
    let logs = api.open("GET", "/v1/apps/shop/logs?follow=true", Some(&token), None, HERE).await;
    assert_eq!((events.status(), logs.status()), (StatusCode::OK, StatusCode::OK));
    assert_eq!(api.run(call::revoke_token(parsed(id))).await.0, 200);
    for stream in [events, logs] {
        tokio::time::timeout(ELECTED, stream.into_body().collect()).await.expect("the stream ends").unwrap();
    }
}

#[tokio::test]
async fn an_address_that_sends_wrong_tokens_is_blocked_and_others_are_not() {
    let api = Fixture::with_apps().await;
    let (bad, good) = (fresh_address(), fresh_address());
    for n in 0..10 {
        let answer = api.ask("GET", "/v1/status", Some(&format!("guess {n}")), None, bad).await;
        assert_eq!(answer.status, 401, "{n}");
    }
    for token in ["guess 11", TOKEN] {
        let answer = api.ask("GET", "/v1/status", Some(token), None, bad).await;
        assert_eq!((answer.status, answer.code()), (429, "too_many_failures"));
        let wait: u64 = answer.headers.get("retry-after").unwrap().to_str().unwrap().parse().unwrap();
        assert!((1..=60).contains(&wait), "{wait}");
    }
    let started = Instant::now();
    assert_eq!(api.ask("GET", "/v1/status", Some(TOKEN), None, good).await.status, 200);
    assert!(started.elapsed() < Duration::from_secs(1));
    let made = api.run(call::create_token(&from_json(json!({"scopes": ["read"]})))).await.1;
    let generated = api.ask("GET", "/v1/status", made["token"].as_str(), None, bad).await;
    assert_eq!(generated.status, 200, "a token that cannot be guessed is never blocked");
}

#[tokio::test]
async fn dead_tokens_lock_out_no_valid_one() {
    let (api, office) = (Fixture::with_apps().await, fresh_address());
    let status = async |token: &str| api.ask("GET", "/v1/token", Some(token), None, office).await.status;
    for _ in 0..20 {
        assert_eq!(status("the revoked token of token_file").await, 401);
    }
    for n in 0..20 {
        assert_eq!(status(&pontoon_kit::pki::new_api_token()).await, if n < 10 { 401 } else { 429 }, "{n}");
    }
    let made = api.run(call::create_token(&from_json(json!({"scopes": ["read"]})))).await.1;
    assert_eq!((status(TOKEN).await, status(made["token"].as_str().unwrap()).await), (200, 200));
}

#[tokio::test]
async fn a_browser_with_a_revoked_session_is_sent_to_sign_in_and_loses_its_cookie() {
    let (api, office) = (Fixture::with_apps().await, fresh_address());
    let made = api.run(call::create_token(&from_json(json!({"scopes": ["read"]})))).await.1;
    assert_eq!(api.run(call::revoke_token(parsed(&made["id"]))).await.0, 200);
    let cookie = format!("pontoon_session={}", made["token"].as_str().unwrap());
    // A page that is loaded, and one that updates itself.
    for (sent, redirect) in [("x-none", "location"), ("hx-request", "hx-redirect")].repeat(6) {
        let request = Request::get("/").header("cookie", &cookie).header(sent, "true");
        let answer = api.app.answer(request.body(Body::empty()).unwrap(), office).await;
        assert_eq!(header(&answer, redirect), Some("/sign-in?ended=true"));
        let set = header(&answer, "set-cookie").unwrap_or_default();
        assert!(set.starts_with("pontoon_session=;") && set.contains("Max-Age=0"), "{set}");
    }
    assert_eq!(api.ask("GET", "/v1/token", Some(TOKEN), None, office).await.status, 200);
}

#[tokio::test]
async fn every_requested_change_is_in_the_audit_log_without_secrets() {
    let api = Fixture::with_apps().await;
    let (from, since) = (fresh_address(), clock::unix_millis());
    let shop = api.token(&["deploy:shop"], None).await;
    api.ask("PATCH", "/v1/apps/shop/env", Some(&shop.1), Some(json!({"set": {"KEY": "hush"}})), from).await;
    api.ask("POST", "/v1/apps", Some(&shop.1), Some(json!({"name": "more"})), from).await;
    api.ask("POST", "/v1/apps/shop/rollback", Some(&shop.1), Some(json!({})), from).await;
    api.ask("GET", "/v1/apps/shop", Some(&shop.1), None, from).await;
    api.ask("GET", "/v1/apps/shop", Some("a wrong token"), None, from).await;
    let made = api.run(call::create_token(&from_json(json!({"scopes": ["read"]})))).await.1;

    let audit = api.run(call::show_audit(&AuditQuery { since, ..AuditQuery::default() })).await.1;
    assert_eq!(audit["missing"], json!([]));
    let words = |record: &Value| -> BTreeMap<&str, Value> {
        ["action", "app", "status", "error"].into_iter().map(|field| (field, record[field].clone())).collect()
    };
    let line = |action: &str, app: Option<&str>, status: u16, error: Option<&str>| {
        BTreeMap::from([
            ("action", json!(action)),
            ("app", json!(app)),
            ("status", json!(status)),
            ("error", json!(error)),
        ])
    };
    let records = audit["records"].as_array().unwrap();
    let found: Vec<_> = records.iter().map(words).collect();
    let expected = [
        line("ChangeEnv", Some("shop"), 200, None),
        line("CreateApp", None, 403, Some("forbidden")),
        line("Rollback", Some("shop"), 409, Some("conflict")),
        line("WrongToken", None, 401, None),
        line("CreateToken", None, 200, None),
    ];
    assert_eq!(found, expected, "{audit}");
    let first = &records[0];
    assert_eq!((&first["from"], &first["controller"]), (&json!(from.to_string()), &json!("a")));
    assert_eq!((format!("t{}", first["token"]), &first["token_name"]), (shop.0, &json!("test")));
    assert!(first["index"].is_u64() && first["method"] == "PATCH" && first["path"] == "/v1/apps/shop/env", "{first}");
    assert_eq!(records[4]["index"], made["index"]);
    let whole = std::fs::read_to_string(api.folder.path().join("audit/audit.jsonl")).unwrap();
    for secret in ["hush", "a wrong token", shop.1.as_str(), TOKEN, made["token"].as_str().unwrap()] {
        assert!(!whole.contains(secret), "{secret}: {whole}");
    }
    let last = api.run(call::show_audit(&AuditQuery { limit: Some(1), ..AuditQuery::default() })).await.1;
    assert_eq!(last["records"].as_array().unwrap().len(), 1);
    let actions = async |query: &str| -> Vec<String> {
        let audit = api.call(Method::GET, &format!("/v1/audit?since={since}&{query}"), None).await.1;
        let records = audit["records"].as_array().unwrap().iter();
        records.map(|record| record["action"].as_str().unwrap().to_owned()).collect()
    };
    assert_eq!(actions("limit=2&order=oldest").await, ["ChangeEnv", "CreateApp"]);
    assert_eq!(actions(&format!("limit=1&until={}", records[1]["at"])).await.len(), 1);
    let all_before: Vec<_> =
        records.iter().filter(|record| record["at"].as_u64() <= records[2]["at"].as_u64()).collect();
    assert_eq!(actions(&format!("until={}", records[2]["at"])).await.len(), all_before.len());
    for query in ["limit=0", "limit=1001", "since=yesterday", "order=any", "since=2&until=1"] {
        assert_eq!(api.call(Method::GET, &format!("/v1/audit?{query}"), None).await.0, 400, "{query}");
    }
}

/// Otherwise they would live thirty days longer than requested.
#[tokio::test]
async fn a_restore_from_another_app_needs_the_scopes_of_both() {
    let api = Fixture::with_apps().await;
    api.until_newest_level().await;
    for (scopes, status) in [(["deploy:shop", "read"], 403), (["deploy:shop", "deploy:blog"], 404)] {
        let (token, restore) =
            (api.token(&scopes, None).await.1, json!({"action": "restore", "snapshot": 1, "from": "blog"}));
        assert_eq!(api.ask("POST", "/v1/apps/shop/data/task", Some(&token), Some(restore), HERE).await.status, status);
    }
}

#[tokio::test]
async fn tokens_expire_on_time_after_a_clock_was_fast() {
    let api = Fixture::with_apps().await;
    let (early, made) = (json!({"scopes": ["read"], "ttl_seconds": 86_400}), clock::unix_millis());
    let early = api.call(Method::POST, "/v1/tokens", early).await.1;
    let clock_problems = async || -> Vec<String> {
        let status = api.run(call::show_status()).await.1;
        let problems = status["problems"].as_array().unwrap().iter();
        problems
            .map(|problem| problem.as_str().unwrap().to_owned())
            .filter(|message| message.contains("clock"))
            .collect()
    };
    assert_eq!(clock_problems().await, [""; 0]);
    api.api.feed.run_ahead(Duration::from_secs(30 * 86_400));
    let asked = json!({"scopes": ["read"], "ttl_seconds": 600});
    let token = api.call(Method::POST, "/v1/tokens", asked).await.1;
    let tokens = api.run(call::list_tokens()).await.1;
    let listed = tokens.as_array().unwrap().last().unwrap();
    for row in [&token, listed] {
        let left = Duration::from_millis(row["expires_at"].as_u64().unwrap().saturating_sub(made));
        assert!((590..700).contains(&left.as_secs()), "{left:?}: {row}");
    }
    let problems = clock_problems().await;
    assert!(problems.len() == 1 && problems[0].contains("720 h ahead"), "{problems:?}");
    let secret = token["token"].as_str().unwrap();
    let answer = async |secret| api.ask("GET", "/v1/apps", Some(secret), None, fresh_address()).await.status;
    assert_eq!(answer(secret).await, 200);
    assert_eq!(answer(early["token"].as_str().unwrap()).await, 401, "a day has gone by");
    api.api.feed.run_ahead(Duration::from_secs(600));
    assert_eq!(answer(secret).await, 401, "and so have ten minutes");
}

#[tokio::test]
async fn the_use_of_a_token_is_recorded_once_an_hour_without_a_write_of_its_own() {
    let api = Fixture::with_apps().await;
    let token = api.token(&["read"], None).await;
    for _ in 0..3 {
        assert_eq!(api.ask("GET", "/v1/token", Some(&token.1), None, HERE).await.status, 200);
    }
    let index = api.state().index();
    api.api.uses.commit(&api.api.proposer).await;
    let state = state_at(&api.api.feed, index + 1).await.unwrap();
    let noted = |state: &State, token: &str| state.api_token_of(&Digest::of(token.as_bytes())).unwrap().last_used_at;
    assert!(noted(&state, &token.1).is_some());
    assert_eq!(state.index(), index + 1, "one entry for all uses");
    assert_eq!(api.ask("GET", "/v1/token", Some(&token.1), None, HERE).await.status, 200);
    api.api.uses.commit(&api.api.proposer).await;
    assert_eq!(api.state().index(), index + 1, "the next use is no news for an hour");
}
