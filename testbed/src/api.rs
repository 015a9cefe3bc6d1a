//! The tests' transport for calls of the REST API: one attempt with one controller, so that a test sees every refusal.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use anyhow::Result;
use pontoon_api::endpoint::client::Request;
use pontoon_api::{App, Call, CreateApp, call};
use reqwest::{Client, RequestBuilder};
use serde::de::DeserializeOwned;
use serde_json::Value;

/// `call` for the controller at the URL `rest`, without a token.
pub fn request(client: &Client, rest: &str, call: impl Into<Request>) -> RequestBuilder {
    let call = call.into();
    let request = client.request(call.method().parse().expect("an HTTP method"), format!("{rest}{}", call.target()));
    match call.body() {
        Some(json) => request.header("Content-Type", "application/json").body(json.to_vec()),
        None => request,
    }
}

/// Returns status and body.
pub fn send(rest: &str, token: &str, call: impl Into<Request>) -> Result<(u16, String)> {
    crate::http::send(|client| request(client, rest, call).bearer_auth(token))
}

/// A name or an id for a call.
pub fn parsed<T: FromStr<Err: Debug>>(text: impl Display) -> T {
    text.to_string().parse().expect("a valid name or id")
}

/// A body for a call. Written as JSON, it also pins the names of the fields.
pub fn from_json<T: DeserializeOwned>(body: Value) -> T {
    serde_json::from_value(body).expect("a valid body")
}

pub fn create_app(name: impl Display) -> Call<App> {
    call::create_app(&CreateApp { name: parsed(name), project: None })
}
