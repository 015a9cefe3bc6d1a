//! Clients of other versions.

use axum::body::Body;
use http::{Request, StatusCode};

use crate::fixture::{Fixture, HERE, TOKEN};

#[tokio::test]
async fn a_client_before_the_previous_version_is_refused_with_the_step() {
    let api = Fixture::start().await;
    for (agent, is_refused) in [
        ("pontoon/0.1.0", true),
        ("pontoon/1.0.3", true),
        ("pontoon/1.1.0", false),
        ("pontoon/10.0.0", false),
        ("pontoon/of-somebody-else", false),
        ("curl/0.9", false),
    ] {
        let request = Request::get("/v1/apps").header("authorization", format!("Bearer {TOKEN}"));
        let answer = api.app.answer(request.header("user-agent", agent).body(Body::empty()).unwrap(), HERE).await;
        assert_eq!(answer.status(), if is_refused { StatusCode::BAD_REQUEST } else { StatusCode::OK }, "{agent}");
        let body = axum::body::to_bytes(answer.into_body(), usize::MAX).await.unwrap();
        assert_eq!(String::from_utf8_lossy(&body).contains("install the client of"), is_refused, "{agent}");
    }
}
