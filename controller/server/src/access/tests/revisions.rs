//! Two clients that edit the same settings.

use axum::body::Body;
use http::Request;
use pontoon_api::operations::REVISION_HEADER;
use pontoon_api::{Endpoint, call};
use serde_json::{Value, json};

use crate::fixture::{Fixture, TOKEN, from_json};

async fn send(api: &Fixture, token: &str, endpoint: Endpoint, revision: &str, body: &Value) -> u16 {
    let request = Request::builder()
        .method(endpoint.method())
        .uri(endpoint.path().replace("{app}", "shop").replace("{project}", "team"))
        .header("authorization", format!("Bearer {token}"))
        .header("content-type", "application/json")
        .header("idempotency-key", "7".repeat(32))
        .header(REVISION_HEADER, revision);
    api.send(request.body(Body::from(body.to_string())).unwrap()).await.0.as_u16()
}

#[tokio::test]
async fn of_two_changes_with_one_revision_exactly_one_is_applied_and_may_be_retried() {
    let api = Fixture::with_apps().await;
    let person = api.person("root", json!({"admin": true})).await;
    api.ok(TOKEN, call::create_project(&from_json(json!({"project": "team"})))).await;
    let read = async |token| {
        api.ok(token, call::show_operations(&from_json(json!({"app": "shop", "project": "team"})))).await.revisions
    };
    assert_eq!(read(TOKEN).await.len(), Endpoint::WITH_REVISION.len());
    let (reader, folder) = (api.token(&["read"], None).await.1, tempfile::tempdir().unwrap());
    assert_eq!(read(&reader).await, [].into());
    let changes = |n: u32| {
        [
            (Endpoint::ChangeEnv, json!({"set": {"A": n.to_string()}})),
            (Endpoint::SetScale, json!({"count": n})),
            (Endpoint::SetAutoscale, json!({"web": {"min": 1, "max": n, "cpu": 50}})),
            (Endpoint::SetLimits, json!({"servos": 10 * n})),
            (Endpoint::ChangeProject, json!({"set": {"A": n.to_string()}})),
            (Endpoint::SetQuota, json!({"apps": n})),
            (Endpoint::SetBackups, json!({"url": folder.path(), "every_s": 3_600 * n})),
        ]
    };
    for ((endpoint, one), (_, other)) in changes(2).into_iter().zip(changes(3)) {
        let revision = read(TOKEN).await[endpoint.name()].to_string();
        let both = async || {
            tokio::join!(send(&api, TOKEN, endpoint, &revision, &one), send(&api, &person, endpoint, &revision, &other))
        };
        let first = both().await;
        assert!(matches!(first, (200, 409) | (409, 200)), "{endpoint:?}: {first:?}");
        assert_eq!(both().await, first, "{endpoint:?}");
        assert_eq!(send(&api, TOKEN, Endpoint::DestroyApp, &revision, &one).await, 400);
    }
}
