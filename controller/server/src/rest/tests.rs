//! Tests what all endpoints have in common: errors, retries, consistency levels and overload.

mod serving;
mod versions;

use axum::body::Body;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request, StatusCode};
use http_body_util::BodyExt;
use serde_json::{Value, json};

use crate::fixture::{Fixture, TOKEN, code, create_app, header};

#[tokio::test]
async fn refusals_are_json_with_a_code() {
    let api = Fixture::start().await;
    let no_token = Request::get("/v1/status").body(Body::empty()).unwrap();
    let wrong = Request::get("/v1/status").header(AUTHORIZATION, "Bearer wrong").body(Body::empty()).unwrap();
    for request in [no_token, wrong] {
        let (status, body) = api.send(request).await;
        let body: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!((status.as_u16(), body["error"]["code"].as_str()), (401, Some("unauthorized")));
    }
    let json = |value: Value| Some(value);
    let cases = [
        (Method::GET, "/nowhere", None, 404, "not_found"),
        (Method::GET, "/v1/nowhere", None, 404, "not_found"),
        (Method::DELETE, "/v1/status", None, 405, "invalid"),
        (Method::GET, "/v1/apps/nope", None, 404, "not_found"),
        (Method::GET, "/v1/apps/Not%20A%20Name", None, 400, "invalid"),
        (Method::GET, "/v1/apps/nope/servos/s1", None, 404, "not_found"),
        (Method::POST, "/v1/apps", None, 400, "invalid"),
        (Method::POST, "/v1/apps", json(json!({"name": "Bad Name"})), 400, "invalid"),
        (Method::POST, "/v1/apps", json(json!({"name": "a", "colour": 1})), 400, "invalid"),
        (Method::PUT, "/v1/apps/nope/scale", json(json!({})), 400, "invalid"),
        (Method::PUT, "/v1/apps/nope/scale", json(json!({"count": 2})), 404, "not_found"),
        (Method::PUT, "/v1/apps/nope/scale", json(json!({"count": -2})), 400, "invalid"),
        (Method::PATCH, "/v1/apps/nope/env", json(json!({})), 400, "invalid"),
        (Method::POST, "/v1/apps/nope/restart", None, 404, "not_found"),
        (Method::GET, "/v1/status?at_index=x", None, 400, "invalid"),
    ];
    for (method, path, body, status, word) in cases {
        let answer = api.call(method.clone(), path, body).await;
        assert_eq!(code(&answer), (status, word), "{method} {path}: {}", answer.1);
        assert!(answer.1["error"]["message"].as_str().is_some_and(|text| text.len() > 10), "{path}: {}", answer.1);
    }
}

#[tokio::test]
async fn a_retry_with_the_same_key_is_applied_once() {
    let api = Fixture::start().await;
    let request = |key: &str| {
        Request::post("/v1/apps")
            .header(AUTHORIZATION, format!("Bearer {TOKEN}"))
            .header(CONTENT_TYPE, "application/json")
            .header("Idempotency-Key", key)
            .body(Body::from(r#"{"name": "once"}"#))
            .unwrap()
    };
    let key = "0189d6a4-3f00-7000-8000-0123456789ab";
    for _ in 0..2 {
        assert_eq!(api.send(request(key)).await.0, StatusCode::OK);
    }
    assert_eq!(api.send(request("0189d6a4-3f00-7000-8000-0123456789ac")).await.0, StatusCode::CONFLICT);
    assert_eq!(api.send(request("not a key")).await.0, StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn reads_return_their_index_and_support_consistency_levels() {
    let api = Fixture::start().await;
    api.run(create_app("site")).await;
    let index = api.label("blue").await;
    for path in ["/v1/apps/site/labels", "/v1/apps", "/v1/status", "/v1/hosts", "/v1/apps/nope"] {
        for query in ["", "?consistency=stale", "?consistency=linearizable"] {
            let answer = api.answer(Method::GET, &format!("{path}{query}"), &[]).await;
            let seen: u64 = header(&answer, "pontoon-index").expect(path).parse().unwrap();
            assert!(seen >= index, "{path}{query}: {seen}");
        }
    }
    let refused = api.call(Method::GET, "/v1/apps?consistency=perfect", None).await;
    let message = refused.1["error"]["message"].as_str().unwrap();
    assert!(
        code(&refused) == (400, "invalid") && message.contains("stale") && message.contains("linearizable"),
        "{message}"
    );
}

#[tokio::test]
async fn without_a_leader_only_stale_reads_work() {
    let api = Fixture::start().await;
    api.run(create_app("site")).await;
    api.api.consensus.shutdown().await;
    assert_eq!(api.answer(Method::GET, "/v1/apps/site", &[]).await.status(), StatusCode::OK);
    let refused = api.answer(Method::GET, "/v1/apps/site?consistency=linearizable", &[]).await;
    assert_eq!((refused.status().as_u16(), header(&refused, "retry-after")), (503, Some("1")));
    let body = refused.into_body().collect().await.unwrap().to_bytes();
    assert!(String::from_utf8_lossy(&body).contains("consistency=stale"), "{body:?}");
}

#[tokio::test]
async fn under_overload_changes_are_refused_at_once_and_stale_reads_work() {
    let api = Fixture::start().await;
    let all = api.api.limits.changes.clone().acquire_many_owned(2_048).await.unwrap();
    let refused = api.answer(Method::POST, "/v1/apps/site/restart", &[]).await;
    assert_eq!((refused.status().as_u16(), header(&refused, "retry-after")), (503, Some("1")));
    assert_eq!(api.answer(Method::GET, "/v1/apps", &[]).await.status(), StatusCode::OK);
    drop(all);
    assert_eq!(api.answer(Method::POST, "/v1/apps/site/restart", &[]).await.status(), StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn a_full_disk_refuses_only_changes() {
    let api = Fixture::start().await;
    api.api.consensus.health().set_disk_full(Some("the disk of /var/lib/pontoon is full".to_owned()));
    let refused = api.run(create_app("site")).await;
    assert_eq!(code(&refused), (507, "disk_full"));
    assert!(refused.1["error"]["message"].as_str().unwrap().contains("/var/lib/pontoon is full"), "{refused:?}");
    let read = api.answer(Method::GET, "/v1/apps", &[]).await;
    assert_eq!((read.status(), header(&read, "pontoon-stale")), (StatusCode::OK, Some("true")));
    api.api.consensus.health().set_disk_full(None);
    assert_eq!(api.run(create_app("site")).await.0, 200);
    assert_eq!(header(&api.answer(Method::GET, "/v1/apps", &[]).await, "pontoon-stale"), None);
}
