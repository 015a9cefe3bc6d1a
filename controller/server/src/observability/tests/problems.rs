//! Tests that `status` and the metrics show the same problems.

use axum::body::Body;
use http::Request;
use http::header::AUTHORIZATION;
use pontoon_api::call;
use pontoon_core::command;
use pontoon_model::{Capacity, Incarnation, RuntimeKind};
use serde_json::json;

use crate::fixture::{Fixture, TOKEN};
use crate::rest::extract::Key;

#[tokio::test]
async fn a_problem_is_shown_as_text_as_a_structure_and_as_a_metric() {
    let api = Fixture::start().await;
    let status = async || api.run(call::show_status()).await.1;
    assert_eq!(status().await["problem_details"][0]["kind"], "no_hosts");
    let host = command::RegisterHost {
        name: "pi1".parse().unwrap(),
        site: "attic".parse().unwrap(),
        incarnation: Incarnation(1),
        // What an agent offers when its disk is full.
        capacity: Capacity::default(),
        runtime: RuntimeKind::Docker,
    };
    api.api.cluster.propose(Key::none(), host).await.unwrap();
    let status = status().await;
    let message = "host pi1 in attic has almost no disk space left: it gets no new servos or builds";
    let next_step = "free some space in the agent's or Docker's data folder";
    let expected = json!({
        "kind": "host_disk_low", "subject": "pi1", "app": null, "severity": "warning",
        "message": message, "next_step": next_step, "since": status["problems_since"][0],
    });
    assert_eq!(status["problem_details"], json!([expected]));
    assert_eq!(status["problems"], json!([format!("{message}; {next_step}")]));
    let request = Request::get("/v1/metrics").header(AUTHORIZATION, format!("Bearer {TOKEN}"));
    let metrics = String::from_utf8(api.send(request.body(Body::empty()).unwrap()).await.1.into()).unwrap();
    assert!(
        metrics.contains(r#"pontoon_problem{kind="host_disk_low",subject="pi1",severity="warning"} 1"#),
        "{metrics}"
    );

    api.api
        .cluster
        .propose(Key::none(), command::DrainHost { host: "pi1".parse().unwrap(), drain: true })
        .await
        .unwrap();
    let first = api.run(call::show_status()).await.1["problem_details"][0].clone();
    assert_eq!(first["next_step"], "run `pontoon host undrain pi1`", "{first}");
}
