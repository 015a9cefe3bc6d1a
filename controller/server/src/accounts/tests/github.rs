//! Single sign-on against a fake of GitHub: it checks the client, PKCE and the headers that GitHub wants, and answers in pages.

use std::collections::BTreeMap;

use axum::extract::{Form, Path, Query};
use axum::routing::{get, post};
use axum::{Json, Router};
use data_encoding::BASE64URL_NOPAD;
use http::HeaderMap;
use pontoon_model::Digest;

use super::*;

type Fields = BTreeMap<String, String>;

/// A code is `PERSON CHALLENGE`, and a token `PERSON`.
async fn exchange(headers: HeaderMap, Form(form): Form<Fields>) -> Json<Value> {
    assert_eq!(
        (headers["accept"].as_bytes(), &*form["redirect_uri"]),
        (&b"application/json"[..], "https://pontoon.localhost/sign-in/callback")
    );
    let (person, challenge) = form["code"].split_once(' ').unwrap();
    let is_right = challenge == BASE64URL_NOPAD.encode(&Digest::of(form["code_verifier"].as_bytes()).0);
    Json(match (&*form["client_id"], &*form["client_secret"]) {
        ("id", "secret") if is_right => json!({"access_token": person, "token_type": "bearer"}),
        ("id", "secret") => json!({"error": "bad_verification_code"}),
        _ => json!({"error": "incorrect_client_credentials"}),
    })
}

async fn read(
    Path(path): Path<String>,
    headers: HeaderMap,
    Query(query): Query<BTreeMap<String, usize>>,
) -> Json<Value> {
    assert!(headers.contains_key("user-agent"));
    let person = headers["authorization"].to_str().unwrap().strip_prefix("Bearer ").unwrap();
    let organization = json!({"id": 1, "login": "Example"});
    let all = match path.as_str() {
        "user" => return Json(json!({"id": person.len(), "login": person})),
        "user/emails" => vec![json!({"email": email(person), "primary": true, "verified": person != "unverified"})],
        "user/orgs" | "user/teams" if person == "stranger" => Vec::new(),
        "user/orgs" => vec![organization],
        "user/teams" => (0..150).map(|n| json!({"slug": format!("team{n}"), "organization": organization})).collect(),
        other => panic!("{other}"),
    };
    let page =
        all.chunks(query.get("per_page").map_or(30, |size| 100.min(*size))).nth(query.get("page").unwrap_or(&1) - 1);
    Json(json!(page.unwrap_or_default()))
}

#[tokio::test]
async fn teams_give_roles_and_a_flow_works_only_in_its_own_browser() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let routes = Router::new().route("/login/oauth/access_token", post(exchange)).route("/api/v3/{*path}", get(read));
    pontoon_kit::spawn(axum::serve(listener, routes).into_future());
    let api = Fixture::with_address().await;
    let connect = |url: &str| {
        call::connect_provider(&from_json(
            json!({"provider": {"kind": "github", "url": url, "client_id": "id"}, "client_secret": "secret\r\n"}),
        ))
    };
    api.refuses(TOKEN, connect("http://github.invalid"), "must begin with https://").await;
    api.ok(TOKEN, connect(&url)).await;
    api.ok(
        TOKEN,
        call::change_sign_in(&from_json(json!({"groups": {"Example/team149": {"projects": {"default": "viewer"}}}}))),
    )
    .await;
    let visit = async |person: &str| {
        let begun = api.ok("", call::begin_sso()).await;
        let query: Fields = reqwest::Url::parse(&begun.url).unwrap().query_pairs().into_owned().collect();
        json!({"method": "sso", "flow": begun.flow, "state": query["state"], "code": format!("{person} {}", query["code_challenge"])})
    };
    let session = api.ok("", sign_in(visit("dev").await)).await.token;
    assert_eq!(api.ok(&session, call::list_apps()).await.len(), 2);
    api.refuses("", sign_in(visit("stranger").await), "in no group that has a role").await;
    api.refuses("", sign_in(visit("unverified").await), "does not confirm your e-mail address").await;
    for (stolen, part) in [("state", "not begun in this browser"), ("code", "bad_verification_code")] {
        let mut own = visit("stranger").await;
        own[stolen] = visit("dev").await[stolen].take();
        api.refuses("", sign_in(own), part).await;
    }
}
