//! The handlers take exactly the parameters that the OpenAPI document gives them, and lists have pages.
//!
//! A handler that reads a query parameter refuses a request that has it twice; one that does not read it takes no notice.
//! Handlers can only read the groups of `pontoon_api::query::Parameters`, so the document names every candidate.

use std::collections::BTreeSet;

use http::{Method, StatusCode};
use http_body_util::BodyExt;
use pontoon_api::list::{ListQuery, NEXT_HEADER};
use pontoon_api::{Endpoint, call};
use serde_json::Value;

use crate::fixture::{Fixture, code, create_app, header};

fn parameters<'a>(document: &'a Value, endpoint: Endpoint, place: &str) -> Vec<&'a Value> {
    let all = &document["paths"][endpoint.path()][endpoint.method().to_lowercase()]["parameters"];
    all.as_array().unwrap().iter().filter(|parameter| parameter["in"] == place).collect()
}

fn name(parameter: &Value) -> &str {
    parameter["name"].as_str().unwrap()
}

/// `NAME=VALUE`, with a value of the parameter's type.
fn example(parameter: &Value) -> String {
    let schema = &parameter["schema"];
    let value = match (schema["enum"][0].as_str(), schema["type"].as_str()) {
        (Some(word), _) => word,
        (_, Some("boolean")) => "false",
        _ if name(parameter) == "folder" => &"1".repeat(64),
        _ => "1",
    };
    format!("{}={value}", name(parameter))
}

/// Sends a request without a body about things that do not exist. Returns the error message if the status is 400.
async fn refusal(api: &Fixture, endpoint: Endpoint, query: &[String], headers: &[(&str, &str)]) -> String {
    let segments = endpoint.path().split('/').map(|segment| match segment {
        "{role}" => "agent",
        "{token}" => "t999",
        "{name}" => "localhost",
        "{user}" => "nobody@example.org",
        _ if segment.starts_with('{') => "7",
        _ => segment,
    });
    let target = format!("{}?{}", segments.collect::<Vec<_>>().join("/"), query.join("&"));
    let answer = api.answer(endpoint.method().parse().unwrap(), &target, headers).await;
    if answer.status() != StatusCode::BAD_REQUEST {
        // Some responses are streams without an end.
        return String::new();
    }
    String::from_utf8_lossy(&answer.into_body().collect().await.unwrap().to_bytes()).into_owned()
}

#[tokio::test]
async fn every_handler_takes_exactly_the_query_parameters_of_the_document() {
    let (api, document) = (Fixture::with_apps().await, pontoon_api::endpoint::openapi::document());
    let everywhere: Vec<&Value> = Endpoint::ALL.iter().flat_map(|row| parameters(&document, *row, "query")).collect();
    for &endpoint in Endpoint::ALL {
        let own = parameters(&document, endpoint, "query");
        let required = own.iter().filter(|one| one["required"] == true).map(|one| example(one));
        let required: Vec<String> = required.collect();
        for parameter in &own {
            let twice = [required.clone(), vec![example(parameter); 2]].concat();
            let refused = refusal(&api, endpoint, &twice, &[]).await;
            let expected = format!("duplicate field `{}`", name(parameter));
            assert!(refused.contains(&expected), "{endpoint:?} does not read {}: {refused}", name(parameter));
        }

        let all: Vec<String> = own.iter().map(|one| example(one)).collect();
        let refused = refusal(&api, endpoint, &all, &[]).await;
        assert!(!refused.contains("query string"), "{endpoint:?} refuses {all:?}: {refused}");

        let is_foreign = |one: &&&Value| own.iter().all(|other| name(other) != name(one));
        let foreign: BTreeSet<String> = everywhere.iter().filter(is_foreign).map(|one| example(one)).collect();
        let twice: Vec<String> = required.iter().chain(&foreign).chain(&foreign).cloned().collect();
        let refused = refusal(&api, endpoint, &twice, &[]).await;
        assert!(!refused.contains("duplicate field"), "{endpoint:?} reads what is not described: {refused}");
    }
}

#[tokio::test]
async fn every_handler_takes_exactly_the_headers_of_the_document() {
    let (api, document) = (Fixture::with_apps().await, pontoon_api::endpoint::openapi::document());
    for &endpoint in Endpoint::ALL {
        let own: Vec<&str> = parameters(&document, endpoint, "header").into_iter().map(name).collect();
        let query = parameters(&document, endpoint, "query");
        let required: Vec<String> = query.into_iter().filter(|one| one["required"] == true).map(example).collect();
        for header in ["Idempotency-Key", "Last-Event-ID", pontoon_api::access::permissions::REVISION_HEADER] {
            let refused = refusal(&api, endpoint, &required, &[(header, "not valid")]).await;
            assert_eq!(refused.contains(header), own.contains(&header), "{endpoint:?}, {header}: {refused}");
        }
    }
}

#[tokio::test]
async fn a_list_is_read_page_by_page() {
    let api = Fixture::start().await;
    for app in ["shop-b", "blog", "shop-c", "shop-a"] {
        assert_eq!(api.run(create_app(app)).await.0, 200);
    }
    let page = async |query: &ListQuery| {
        let answer = api.answer(Method::GET, call::list_apps().page(query).request().target(), &[]).await;
        let next = header(&answer, NEXT_HEADER).map(str::to_owned);
        let apps: Vec<Value> = serde_json::from_slice(&answer.into_body().collect().await.unwrap().to_bytes()).unwrap();
        (apps.iter().map(name).collect::<Vec<_>>().join(" "), next)
    };
    assert_eq!(page(&ListQuery::default()).await, ("blog shop-a shop-b shop-c".into(), None));
    let first = ListQuery { filter: Some("name~shop".into()), ..ListQuery::first(2) };
    let (apps, after) = page(&first).await;
    assert_eq!((apps.as_str(), after.as_deref()), ("shop-a shop-b", Some("shop-b")));
    assert_eq!(page(&ListQuery { after, ..first }).await, ("shop-c".into(), None));

    let refused = api
        .run(call::list_hosts().page(&ListQuery { filter: Some("state=down".into()), ..ListQuery::default() }))
        .await;
    assert_eq!(code(&refused), (400, "invalid"));
    assert!(refused.1["error"]["message"].as_str().unwrap().contains("suspect"), "{}", refused.1);
}
