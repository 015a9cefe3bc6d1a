//! A terminal in a servo. Needs JavaScript.

use axum::body::Body;
use axum::extract::{Path, Request};
use axum::response::Response;
use http::HeaderValue;
use http::header::CONTENT_SECURITY_POLICY;
use maud::{Markup, html};
use pontoon_api::{Servo, call};
use pontoon_model::AppName;

use crate::api::{Answer, Api, Failure};
use crate::guard::POLICY;
use crate::{assets, layout};

pub(crate) async fn show(api: Api, Path((app, servo)): Path<(AppName, String)>) -> Answer<Response> {
    let servo = api.send(call::show_servo(&app, servo.parse().map_err(Failure::of)?)).await?;
    let nonce = format!("{:032x}", rand::random::<u128>());
    let page = axum::response::IntoResponse::into_response(page(&app, &servo, &nonce));
    let policy = POLICY.replace("style-src 'self'", &format!("style-src 'self' 'nonce-{nonce}'"));
    let (mut parts, body) = page.into_parts();
    parts.headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::try_from(policy).map_err(Failure::internal)?);
    Ok(Response::from_parts(parts, body))
}

fn page(app: &AppName, servo: &Servo, nonce: &str) -> Markup {
    let name = format!("{}.{}", servo.process, servo.id);
    layout::page(
        &format!("{app}: terminal in {name}"),
        "/apps",
        html! {
            h1 { "Terminal in " (name) }
            p { "On host " (servo.host) ". " kbd { "F6" } " leaves the terminal. " a #leave href={ "/apps/" (app) } { "Back to " (app) } }
            noscript { p.problem { "The terminal needs JavaScript. " code { "pontoon exec " (servo.id) " bash" } " works without a browser." } }
            p #terminal-status role="status" { "Connecting…" }
            link rel="stylesheet" href=(assets::url("xterm.css"));
            div #terminal nonce=(nonce) data-xterm=(assets::url("xterm.js")) data-session={ "/apps/" (app) "/servos/" (servo.id) "/session" } {}
            script type="module" src=(assets::url("terminal.js")) {}
        },
    )
}

/// The WebSocket of a session: the API's own, with the token of the cookie.
pub(crate) async fn connect(
    api: Api,
    Path((app, servo)): Path<(AppName, String)>,
    request: Request<Body>,
) -> Answer<Response> {
    api.connect(call::open_terminal(&app, servo.parse().map_err(Failure::of)?), request).await
}
