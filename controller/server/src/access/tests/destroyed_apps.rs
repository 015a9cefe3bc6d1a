//! An app gets nothing of a destroyed app with the same name, and that one's tokens get nothing of it.

use std::time::Duration;

use http_body_util::BodyExt;
use pontoon_api::call;
use pontoon_proto::{AppReport, RequestCounts, RequestReport};
use serde_json::json;

use crate::fixture::{ELECTED, Fixture, HERE, create_app, from_json, parsed};

impl Fixture {
    /// Destroys an app and creates another with its name, a millisecond of the cluster's time later.
    pub(crate) async fn recreate(&self, app: &str) {
        assert_eq!(self.run(call::destroy_app(&parsed(app))).await.0, 200);
        self.api.cluster.feed.run_ahead(Duration::from_millis(1));
        assert_eq!(self.run(create_app(app)).await.0, 200);
    }
}

#[tokio::test]
async fn each_token_gets_only_the_events_of_its_own_app() {
    let api = Fixture::with_apps().await;
    let label = async |app: &str, name: &str| {
        let labelled = api.run(call::change_labels(&parsed(app), &from_json(json!({"set": {name: "one"}})))).await;
        assert_eq!(labelled.0, 200);
    };
    let old = api.token(&["deploy:shop", "deploy:blog"], None).await.1;
    let stream = api.open("GET", "/v1/events?from=0", Some(&old), None, HERE).await;
    label("shop", "old").await;
    api.recreate("shop").await;
    label("shop", "new").await;
    label("blog", "end").await;
    // The stream ends when its token is checked again, which has lost a scope.
    let sent = tokio::time::timeout(ELECTED, stream.into_body().collect()).await.unwrap().unwrap().to_bytes();
    let sent = String::from_utf8_lossy(&sent);
    assert!(sent.contains(r#""old":"one""#) && sent.contains(r#""end":"one""#), "{sent}");
    assert!(sent.contains(r#""row":null"#) && !sent.contains(r#""new":"one""#), "{sent}");

    label("shop", "last").await;
    let seen = json!(api.events(&api.token(&["deploy:shop"], None).await.1).await).to_string();
    assert!(seen.contains(r#""new":"one""#) && !seen.contains(r#""old":"one""#), "{seen}");
}

#[tokio::test]
async fn request_counts_start_at_zero() {
    let api = Fixture::with_apps().await;
    let report = |requests| {
        let counts = RequestCounts { requests, ..RequestCounts::default() };
        let apps = vec![AppReport { app: "shop".parse().unwrap(), counts, in_flight: 0, servos: Vec::new() }];
        api.api.requests.record(&api.state(), &"lb".parse().unwrap(), RequestReport { apps });
    };
    let shown = async || api.run(call::show_requests(&parsed("shop"))).await.1["windows"][2]["requests"].clone();
    report(7);
    assert_eq!(shown().await, 7);
    api.recreate("shop").await;
    assert_eq!(shown().await, 0);
    report(2);
    assert_eq!(shown().await, 2);
}
