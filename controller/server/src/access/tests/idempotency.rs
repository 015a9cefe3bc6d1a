//! An `Idempotency-Key` identifies one request of one token.

use axum::body::Body;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request};
use pontoon_api::call;
use serde_json::{Value, json};

use crate::fixture::{Fixture, TOKEN, archive, parsed};

const KEY: u128 = 7;

async fn upgraded() -> Fixture {
    let api = Fixture::with_apps().await;
    api.until_newest_level().await;
    api
}

/// Sends a request with [`KEY`]; `line` is its method and path.
async fn keyed(api: &Fixture, token: &str, line: &str, body: impl Into<Body>) -> (u16, Value) {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(path).header(AUTHORIZATION, format!("Bearer {token}"));
    let request = request.header(CONTENT_TYPE, "application/json").header("Idempotency-Key", format!("{KEY:032x}"));
    let (status, body) = api.send(request.body(body.into()).unwrap()).await;
    (status.as_u16(), serde_json::from_slice(&body).unwrap())
}

#[tokio::test]
async fn a_different_request_with_the_same_key_is_applied_and_a_retry_is_not() {
    let api = upgraded().await;
    let other = api.token(&["admin"], None).await.1;
    let (shop, body) = ("PATCH /v1/apps/shop/labels", r#"{"set": {"a": "1", "b": "2"}}"#);
    for (what, token, line, body, is_applied) in [
        ("the first request", TOKEN, shop, body, true),
        ("a retry", TOKEN, shop, body, false),
        ("a retry that is encoded again", TOKEN, shop, r#"{"set":{"b":"2","a":"1"}}"#, false),
        ("another body", TOKEN, shop, r#"{"set": {"a": "2"}}"#, true),
        ("another path", TOKEN, "PATCH /v1/apps/blog/labels", body, true),
        ("another query", TOKEN, "PATCH /v1/apps/shop/labels?x=1", body, true),
        ("another token", &other, shop, body, true),
        ("a list", TOKEN, "PATCH /v1/labels", r#"[{"app": "blog", "set": {"a": "1"}}]"#, true),
        ("its retry", TOKEN, "PATCH /v1/labels", r#"[{"app": "blog", "set": {"a": "1"}}]"#, false),
    ] {
        assert_eq!(keyed(&api, token, line, body).await.0, 200, "{what}");
        assert_eq!(api.state().apps().any(|app| app.labels != Default::default()), is_applied, "{what}");
        let unset = ["shop", "blog"].map(|app| json!({"app": app, "unset": ["a", "b"]}));
        assert_eq!(api.call(Method::PATCH, "/v1/labels", json!(unset)).await.0, 200);
    }
    assert_eq!(keyed(&api, TOKEN, "GET /v1/apps/shop", "").await.0, 200);
    for _ in 0..2 {
        assert_eq!(keyed(&api, TOKEN, "DELETE /v1/apps/shop", "").await.0, 200);
        assert_eq!(api.run(call::show_app(&parsed("shop"))).await.0, 404);
    }
}

#[tokio::test]
async fn an_upload_with_a_key_may_be_larger_than_a_json_body() {
    let api = upgraded().await;
    let random: String = std::iter::repeat_with(|| format!("{:032x}", rand::random::<u128>())).take(70_000).collect();
    let source = archive(&[("index.html", &random)]);
    assert!(source.len() > 1 << 20);
    assert_eq!(keyed(&api, TOKEN, "POST /v1/apps/shop/source", source).await.0, 200);
}

#[tokio::test]
async fn a_retry_gets_the_signing_key_that_was_stored() {
    let api = upgraded().await;
    let put = async || keyed(&api, TOKEN, "PUT /v1/webhooks/chat", r#"{"url": "http://127.0.0.1:9/"}"#).await;
    let (first, retry) = (put().await, put().await);
    assert!(first.1["key"].is_string() && first.1["key"] == retry.1["key"], "{first:?} {retry:?}");
}
