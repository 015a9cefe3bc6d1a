//! Two clients that edit the same settings.

use axum::body::Body;
use http::Request;
use pontoon_api::access::permissions::REVISION_HEADER;
use pontoon_api::{Endpoint, call};
use pontoon_core::command::RegisterHost;
use pontoon_model::{Capacity, Incarnation, RuntimeKind};
use serde_json::{Value, json};

use crate::fixture::{Fixture, TOKEN, from_json, parsed};
use crate::rest::extract::Key;

async fn send(api: &Fixture, token: &str, endpoint: Endpoint, revision: &str, body: &Value) -> u16 {
    let named = |part| match part {
        "{project}" => "team",
        "{user}" => "dev@example.org",
        _ if str::starts_with(part, '{') => "shop",
        _ => part,
    };
    let request = Request::builder()
        .method(endpoint.method())
        .uri(Vec::from_iter(endpoint.path().split('/').map(named)).join("/"))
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
    api.person("dev", json!({})).await;
    let (incarnation, capacity, runtime) = (Incarnation(1), Capacity::default(), RuntimeKind::Docker);
    let host = RegisterHost { name: parsed("shop"), site: parsed("east"), incarnation, capacity, runtime };
    api.api.cluster.propose(Key::none(), host).await.unwrap();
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
            (Endpoint::ChangeLabels, json!({"set": {"a": n.to_string()}})),
            (Endpoint::LabelHost, json!({"set": {"a": n.to_string()}})),
            (Endpoint::SetMember, json!({"role": if n == 2 { "viewer" } else { "developer" }})),
            (Endpoint::ChangeUser, json!({"admin": true})),
            (Endpoint::PutWebhook, json!({"url": format!("https://127.0.0.1:1/{n}")})),
            (Endpoint::PutLogDrain, json!({"url": format!("https://127.0.0.1:1/{n}")})),
            (
                Endpoint::SetAcme,
                json!({"directory": "https://127.0.0.1:1/dir", "email": format!("{n}@example.org"), "agree_tos": true}),
            ),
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
