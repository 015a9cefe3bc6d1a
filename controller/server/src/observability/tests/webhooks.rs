//! Tests the delivery of webhooks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Body;
use http::Request;
use http_body_util::BodyExt;
use pontoon_api::call;
use pontoon_core::command;
use pontoon_model::Trouble;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::fixture::{Fixture, from_json, parsed};
use crate::observability::webhook::task::WebhookSender;

/// Shorter than the timeout of an SMTP session.
const SOON: Duration = Duration::from_secs(20);

/// The URL of a receiver that answers 500 unless `works`, and the texts that it has accepted.
async fn receiver(works: Arc<AtomicBool>) -> (String, mpsc::UnboundedReceiver<Value>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let (accepted, texts) = mpsc::unbounded_channel();
    let service = hyper::service::service_fn(move |request: Request<hyper::body::Incoming>| {
        let (works, accepted) = (works.load(Ordering::SeqCst), accepted.clone());
        async move {
            let body: Value = serde_json::from_slice(&request.into_body().collect().await.unwrap().to_bytes()).unwrap();
            if works {
                accepted.send(body["text"].clone()).unwrap();
            }
            http::Response::builder().status(if works { 200 } else { 500 }).body(Body::empty())
        }
    });
    pontoon_kit::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let stream = hyper_util::rt::TokioIo::new(stream);
            pontoon_kit::spawn(hyper::server::conn::http1::Builder::new().serve_connection(stream, service.clone()));
        }
    });
    (url, texts)
}

#[tokio::test]
async fn a_webhook_for_one_app_gets_the_problems_of_that_app() {
    let fixture = Fixture::with_apps().await;
    let api = &fixture.api;
    let (url, mut texts) = receiver(Arc::new(AtomicBool::new(true))).await;
    fixture.run(call::put_webhook("own", &from_json(json!({ "url": url, "app": "shop" })))).await;
    for app in ["blog", "shop"] {
        let (key, event, text, details) = (app.to_owned(), "problem".to_owned(), app.to_owned(), Default::default());
        let announce = command::Announce { key, event, text, details, app: Some(parsed(app)) };
        api.cluster.proposer.propose(announce.into()).await.unwrap();
    }
    let (feed, proposer, sealing) =
        (api.cluster.feed.clone(), api.cluster.proposer.clone(), api.cluster.sealing.clone());
    fixture.lead(WebhookSender { feed, proposer, sealing, by_dns: false });
    assert_eq!(timeout(SOON, texts.recv()).await.unwrap().unwrap(), "shop");
}

#[tokio::test]
async fn a_silent_or_failing_webhook_delays_no_other_and_shows_its_error() {
    let fixture = Fixture::with_apps().await;
    let api = &fixture.api;
    let propose = async |command: pontoon_core::Command| api.cluster.proposer.propose(command).await.unwrap().1;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let is_repaired = Arc::new(AtomicBool::new(false));
    let (healthy, mut at_healthy) = receiver(Arc::new(AtomicBool::new(true))).await;
    let (broken, mut at_broken) = receiver(is_repaired.clone()).await;
    let mail = format!("smtp://{}?to=ops@example.org", silent.local_addr().unwrap());
    for (name, url) in [("broken", broken), ("healthy", healthy), ("mail", mail)] {
        let added = fixture.run(call::put_webhook(name, &from_json(json!({ "url": url })))).await;
        assert_eq!(added.0, 200, "{added:?}");
    }
    for text in ["first", "second"] {
        let (key, event, details) = (text.to_owned(), "problem".to_owned(), Default::default());
        propose(command::Announce { key, event, text: text.to_owned(), details, app: None }.into()).await;
    }
    let sender = WebhookSender {
        feed: api.cluster.feed.clone(),
        proposer: api.cluster.proposer.clone(),
        sealing: api.cluster.sealing.clone(),
        by_dns: false,
    };
    fixture.lead(sender);
    let _session = timeout(SOON, silent.accept()).await.unwrap().unwrap();
    for text in ["first", "second"] {
        assert_eq!(timeout(SOON, at_healthy.recv()).await.unwrap().unwrap(), text);
    }
    let mut state = api.cluster.feed.snapshot();
    while state.webhooks().unwrap().hooks["broken"].trouble.is_none() {
        state = timeout(SOON, api.cluster.feed.at(state.index() + 1)).await.unwrap();
    }
    let listed = fixture.run(call::list_webhooks()).await.1;
    assert_eq!(
        (&listed[0]["error"], &listed[0]["waiting"]),
        (&json!("it answered 500 Internal Server Error"), &json!(2))
    );

    // After many failures it is a problem, and the next retry is an hour away, unless a test succeeds.
    let trouble = Some(Trouble { failures: 20, error: "it answered 500".into(), at: api.cluster.feed.now() });
    let index = propose(command::NoteDelivery { name: "broken".into(), upto: 0, trouble }.into()).await;
    let status = fixture.run(call::show_status().at_index(parsed(index))).await.1;
    let is_it = |problem: &Value| problem["kind"] == "webhook_failing" && problem["subject"] == "broken";
    assert!(status["problem_details"].as_array().unwrap().iter().any(is_it), "{status}");
    is_repaired.store(true, Ordering::SeqCst);
    assert_eq!(fixture.run(call::test_webhook("broken")).await.0, 200);
    for text in ["Pontoon can reach the webhook broken", "first"] {
        assert_eq!(timeout(SOON, at_broken.recv()).await.unwrap().unwrap(), text);
    }
}
