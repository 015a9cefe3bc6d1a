//! Single sign-on against a fake OpenID provider, for what providers do differently. `testbed/tests/accounts.py` has a real one.

use std::collections::BTreeMap;

use axum::extract::{Form, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use data_encoding::{BASE64, BASE64URL_NOPAD};
use http::{HeaderMap, StatusCode};
use pontoon_model::Digest;
use ring::hmac;

use super::*;

/// With characters that the form encoding changes.
const SECRET: &str = "a secret:+";

type Fields = BTreeMap<String, String>;

/// A token with HS256.
pub(in crate::accounts) fn signed_with(secret: &str, claims: &Value) -> String {
    let encoded = |part: &Value| BASE64URL_NOPAD.encode(part.to_string().as_bytes());
    let message = format!("{}.{}", encoded(&json!({"alg": "HS256"})), encoded(claims));
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), message.as_bytes());
    format!("{message}.{}", BASE64URL_NOPAD.encode(tag.as_ref()))
}

#[derive(Clone)]
struct Provider {
    url: String,
    /// How the client must authenticate.
    method: &'static str,
}

impl Provider {
    async fn start(method: &'static str) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let provider = Self { url: format!("http://{}", listener.local_addr().unwrap()), method };
        let routes = Router::new()
            .route("/.well-known/openid-configuration", get(metadata))
            .route("/keys", get(async || Json(json!({}))))
            .route("/token", post(exchange))
            .route("/userinfo", get(user_info));
        pontoon_kit::spawn(axum::serve(listener, routes.with_state(provider.clone())).into_future());
        provider
    }

    fn sign(&self, mut claims: Value) -> String {
        claims["iss"] = json!(self.url);
        claims["aud"] = json!("id");
        if claims["sub"] == "zitadel" {
            (claims["aud"], claims["azp"]) = (json!(["id", "project"]), json!("id"));
        }
        signed_with(SECRET, &claims)
    }
}

async fn metadata(State(Provider { url, method }): State<Provider>) -> Json<Value> {
    Json(json!({
        "issuer": url,
        "authorization_endpoint": format!("{url}/authorize?tenant=one"),
        "token_endpoint": format!("{url}/token"),
        "userinfo_endpoint": format!("{url}/userinfo"),
        "jwks_uri": format!("{url}/keys"),
        "scopes_supported": ["openid", "email", "phone", "groups"],
        "id_token_signing_alg_values_supported": ["HS256"],
        "token_endpoint_auth_methods_supported": [method],
    }))
}

/// A code is `PERSON CHALLENGE NONCE`, and an access token `PERSON`. The ID token has neither an address nor groups.
async fn exchange(State(provider): State<Provider>, headers: HeaderMap, Form(form): Form<Fields>) -> Response {
    assert_eq!(form["grant_type"], "authorization_code");
    assert_eq!(form["redirect_uri"], "https://pontoon.localhost/sign-in/callback");
    match provider.method {
        "client_secret_basic" => {
            assert_eq!(headers["authorization"], format!("Basic {}", BASE64.encode(b"id:a+secret%3A%2B")));
        }
        _ => assert_eq!((&*form["client_id"], &*form["client_secret"]), ("id", SECRET)),
    }
    let [person, challenge, nonce] = form["code"].split(' ').collect::<Vec<_>>()[..] else { panic!("{form:?}") };
    if challenge != BASE64URL_NOPAD.encode(&Digest::of(form["code_verifier"].as_bytes()).0) {
        return (StatusCode::BAD_REQUEST, Json(json!({"error": "invalid_grant"}))).into_response();
    }
    let id_token = provider.sign(json!({"sub": person, "nonce": nonce, "exp": clock::unix_millis() / 1000 + 600}));
    Json(json!({"access_token": person, "token_type": "Bearer", "id_token": id_token})).into_response()
}

async fn user_info(State(provider): State<Provider>, headers: HeaderMap) -> Response {
    let person = headers["authorization"].to_str().unwrap().strip_prefix("Bearer ").unwrap();
    let mut info = json!({"sub": person, "email": email(person), "email_verified": true, "groups": ["qa"]});
    match person {
        "quoted" => info["email_verified"] = json!("true"),
        "unverified" => info["email_verified"] = json!("false"),
        "zitadel" => info["groups"] = json!({"qa": {"17": "example.org"}}),
        "swapped" => info["sub"] = json!("dev"),
        "signed" => return ([("content-type", "application/jwt")], provider.sign(info)).into_response(),
        _ => {}
    }
    Json(info).into_response()
}

#[tokio::test]
async fn people_sign_in_through_providers_of_different_habits() {
    for method in ["client_secret_basic", "client_secret_post"] {
        let (provider, api) = (Provider::start(method).await, Fixture::with_address().await);
        let connect = |url: &str| {
            let provider = json!({"kind": "oidc", "url": url, "client_id": "id", "groups_claim": "groups"});
            call::connect_provider(&from_json(json!({"provider": provider, "client_secret": SECRET})))
        };
        api.refuses(TOKEN, connect(&format!("{}/", provider.url)), "the URL must be exactly that").await;
        api.ok(TOKEN, connect(&provider.url)).await;
        let groups = json!({"groups": {"qa": {"projects": {"default": "viewer"}}}});
        api.ok(TOKEN, call::change_sign_in(&from_json(groups))).await;
        let visit = async |person: &str| {
            let begun = api.ok("", call::begin_sso()).await;
            let query: Fields = reqwest::Url::parse(&begun.url).unwrap().query_pairs().into_owned().collect();
            assert_eq!((&*query["scope"], &*query["tenant"]), ("openid email groups", "one"));
            let code = format!("{person} {} {}", query["code_challenge"], query["nonce"]);
            json!({"method": "sso", "flow": begun.flow, "state": query["state"], "code": code})
        };

        for person in ["dev", "quoted", "signed", "zitadel"] {
            let session = api.ok("", sign_in(visit(person).await)).await.token;
            assert_eq!(api.ok(&session, call::list_apps()).await.len(), 2, "{person}");
        }
        api.refuses("", sign_in(visit("unverified").await), "does not confirm your e-mail address").await;
        api.refuses("", sign_in(visit("swapped").await), "describes another person").await;
        let mut with_stolen_code = visit("dev").await;
        with_stolen_code["code"] = visit("dev").await["code"].take();
        api.refuses("", sign_in(with_stolen_code), "invalid_grant").await;
    }
}

#[tokio::test]
async fn an_admin_can_trust_unverified_addresses_and_choose_the_scopes() {
    let (provider, api) = (Provider::start("client_secret_post").await, Fixture::with_address().await);
    api.until_newest_level().await;
    let provider =
        json!({"kind": "oidc", "url": provider.url, "client_id": "id", "trust_emails": true, "scopes": ["profile"]});
    api.ok(TOKEN, call::connect_provider(&from_json(json!({"provider": provider, "client_secret": SECRET})))).await;
    api.ok(TOKEN, call::invite_user(&from_json(json!({"email": email("unverified")})))).await;

    let begun = api.ok("", call::begin_sso()).await;
    let query: Fields = reqwest::Url::parse(&begun.url).unwrap().query_pairs().into_owned().collect();
    assert_eq!(query["scope"], "openid email profile");
    let code = format!("unverified {} {}", query["code_challenge"], query["nonce"]);
    let credentials = json!({"method": "sso", "flow": begun.flow, "state": query["state"], "code": code});
    assert_eq!(api.ok("", sign_in(credentials)).await.user, email("unverified"));
}
