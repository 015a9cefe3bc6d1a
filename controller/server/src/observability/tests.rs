//! Tests logs and events.

mod advice;
mod problems;
mod webhooks;

use axum::body::Body;
use http::header::AUTHORIZATION;
use http::{Method, Request, StatusCode};
use http_body_util::BodyExt;
use pontoon_api::call;
use serde_json::json;

use crate::fixture::{ELECTED, Events, Fixture, HERE, TOKEN, archive, create_app, from_json, header, parsed};

#[tokio::test]
async fn the_log_of_a_queued_build_can_be_followed_until_the_controller_stops() {
    let api = Fixture::start().await;
    api.run(create_app("site")).await;
    let source = api.upload("site", archive(&[("index.html", "")])).await.1;
    let build = api.run(call::start_build(&parsed("site"), &from_json(json!({"source": source["digest"]})))).await.1;
    let log = |query: &str| {
        let path = format!("/v1/apps/site/builds/{}/log{query}", build["id"]);
        Request::get(path).header(AUTHORIZATION, format!("Bearer {TOKEN}")).body(Body::empty()).unwrap()
    };
    let now = api.send(log("")).await;
    assert_eq!((now.0, now.1.len()), (StatusCode::OK, 0));
    let followed = api.app.answer(log("?follow=true"), HERE).await;
    assert_eq!(followed.status(), StatusCode::OK, "before the build begins");
    api.shutdown.cancel();
    assert_eq!(followed.into_body().collect().await.unwrap().to_bytes().len(), 0);
}

#[tokio::test]
async fn an_app_without_servos_has_an_empty_log() {
    let api = Fixture::start().await;
    api.run(create_app("site")).await;
    let (status, body) = api
        .send(
            Request::get("/v1/apps/site/logs")
                .header(AUTHORIZATION, format!("Bearer {TOKEN}"))
                .body(Body::empty())
                .unwrap(),
        )
        .await;
    assert_eq!((status, body.len()), (StatusCode::OK, 0));
}

#[tokio::test]
async fn events_have_every_change_in_order_and_resume_after_an_index() {
    let api = Fixture::start().await;
    // Its rise is an event, too.
    api.until_newest_level().await;
    api.run(create_app("site")).await;
    api.run(call::change_env(&parsed("site"), &from_json(json!({"set": {"SECRET": "hush"}})))).await;
    let first = api.label("a").await;

    let mut now = Events::open(&api, "", &[]).await;
    let (id, name, data) = now.next().await;
    assert_eq!((id, name.as_str(), &data["index"]), (Some(first), "start", &json!(first)));
    let second = api.label("b").await;
    let (id, name, data) = now.next().await;
    assert_eq!((id, name.as_str()), (Some(second), "change"));
    assert_eq!((&data["index"], data["time"].is_u64()), (&json!(second), true));
    let row = &data["changes"][0]["row"];
    assert_eq!((&data["changes"][0]["table"], &data["changes"][0]["key"]), (&json!("apps"), &json!("site")));
    assert_eq!((&row["name"], &row["labels"]), (&json!("site"), &json!({"team": "b"})));
    assert!(!data.to_string().contains("hush"), "never an environment value: {data}");

    // A list of labels is one log entry, and so one event.
    api.run(create_app("other")).await;
    let items = json!([{"app": "other", "set": {"x": "1"}}, {"app": "site", "set": {"x": "1"}}]);
    let third = api.run(call::change_many_labels(&from_json(items))).await.1[0]["index"].as_u64().unwrap();
    api.run(call::destroy_app(&parsed("other"))).await;
    let mut resumed = Events::open(&api, "?from=1", &[("Last-Event-ID", &second.to_string())]).await;
    assert_eq!(resumed.next().await.2["changes"][0]["key"], "other");
    let (id, _, data) = resumed.next().await;
    assert_eq!((id, data["changes"].as_array().unwrap().len()), (Some(third), 2), "{data}");
    assert_eq!(resumed.next().await.2["changes"], json!([{"table": "apps", "key": "other", "row": null}]));

    // From the very beginning: indexes rise, and all earlier events are there.
    let mut whole = Events::open(&api, "?from=0", &[]).await;
    let mut indexes = Vec::new();
    while indexes.last() != Some(&third) {
        indexes.push(whole.next().await.0.unwrap());
    }
    assert!(indexes.is_sorted_by(|a, b| a < b) && indexes.contains(&first) && indexes.contains(&second), "{indexes:?}");

    // The stream waits for an index that is not reached yet.
    let ahead = third + 3;
    let mut later = Events::open(&api, &format!("?from={ahead}"), &[]).await;
    let mut last = 0;
    while last <= ahead {
        last = api.label(&format!("later-{last}")).await;
    }
    assert!(later.next().await.0.unwrap() > ahead);

    assert_eq!(
        api.answer(Method::GET, "/v1/events", &[("Last-Event-ID", "x")]).await.status(),
        StatusCode::BAD_REQUEST
    );
    api.shutdown.cancel();
    assert!(
        tokio::time::timeout(ELECTED, now.body.collect()).await.is_ok(),
        "a controller that stops ends its streams"
    );
}

#[tokio::test]
async fn compacted_events_are_reported_as_such() {
    let api = Fixture::start().await;
    api.run(create_app("site")).await;
    let first = api.label("first").await;
    let second = api.label("second").await;
    let mut slow = Events::open(&api, &format!("?from={first}"), &[]).await;
    api.api.consensus.events().forget_before_now();
    let (id, name, data) = slow.next().await;
    assert_eq!((id, name.as_str()), (None, "compacted"));
    let oldest = data["oldest"].as_u64().unwrap();
    // The controller may write entries of its own at any time.
    assert!(oldest >= second, "{oldest} is before {second}");
    let refused = api.answer(Method::GET, &format!("/v1/events?from={first}"), &[]).await;
    assert_eq!((refused.status(), header(&refused, "pontoon-oldest")), (StatusCode::GONE, Some(&*oldest.to_string())));
    let next = api.label("next").await;
    let mut again = Events::open(&api, &format!("?from={oldest}"), &[]).await;
    let mut index = again.next().await.0.unwrap();
    while index < next {
        index = again.next().await.0.unwrap();
    }
    assert_eq!(index, next);
}
