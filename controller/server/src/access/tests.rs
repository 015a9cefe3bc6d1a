//! Tests tokens: the scope that each endpoint needs, what each token can read, and the audit log.

mod destroyed_apps;
mod idempotency;
mod revisions;
mod roles;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use axum::body::Body;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request, StatusCode};
use http_body_util::BodyExt;
use pontoon_api::call;
use pontoon_api::query::AuditQuery;
use pontoon_core::State;
use pontoon_kit::clock;
use pontoon_model::Digest;
use serde_json::{Value, json};

use crate::fixture::{ELECTED, Fixture, HERE, TOKEN, archive, code, from_json, header, parsed};
use crate::rest::extract::state_at;

/// Counts up client addresses, so that each test has its own.
static ADDRESSES: AtomicU32 = AtomicU32::new(0x0A00_0000);

fn fresh_address() -> IpAddr {
    Ipv4Addr::from_bits(ADDRESSES.fetch_add(1, Ordering::Relaxed)).into()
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
    for (sent, redirect) in [("x-none", "location"), ("pontoon-script", "pontoon-location")].repeat(6) {
        let request = Request::get("/hosts").header("cookie", &cookie).header(sent, "true");
        let answer = api.app.answer(request.body(Body::empty()).unwrap(), office).await;
        assert_eq!(header(&answer, redirect), Some("/sign-in?ended=true&next=%2Fhosts"));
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
    assert_eq!(first["sentence"], "The token \"test\" changed the variables of shop, setting KEY.");
    assert_eq!(records[3]["sentence"], format!("Somebody at {from} tried to use the API with a wrong token."));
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
    api.api.cluster.feed.run_ahead(Duration::from_secs(30 * 86_400));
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
    api.api.cluster.feed.run_ahead(Duration::from_secs(600));
    assert_eq!(answer(secret).await, 401, "and so have ten minutes");
}

#[tokio::test]
async fn the_use_of_a_token_is_recorded_once_an_hour_without_a_write_of_its_own() {
    let api = Fixture::with_apps().await;
    // The writes of a new cluster must not be counted.
    api.until_newest_level().await;
    api.api.cluster.until(Duration::from_secs(30), |state| state.trust().sealing_key().map(drop)).await.unwrap();
    let token = api.token(&["read"], None).await;
    for _ in 0..3 {
        assert_eq!(api.ask("GET", "/v1/token", Some(&token.1), None, HERE).await.status, 200);
    }
    let index = api.state().index();
    api.api.uses.commit(&api.api.cluster.proposer).await;
    let state = state_at(&api.api.cluster.feed, index + 1).await.unwrap();
    let noted = |state: &State, token: &str| state.api_token_of(&Digest::of(token.as_bytes())).unwrap().last_used_at;
    assert!(noted(&state, &token.1).is_some());
    assert_eq!(state.index(), index + 1, "one entry for all uses");
    assert_eq!(api.ask("GET", "/v1/token", Some(&token.1), None, HERE).await.status, 200);
    api.api.uses.commit(&api.api.cluster.proposer).await;
    assert_eq!(api.state().index(), index + 1, "the next use is no news for an hour");
}
