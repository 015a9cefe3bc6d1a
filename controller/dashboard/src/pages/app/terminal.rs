//! A terminal in a servo. Needs JavaScript.

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use http::HeaderValue;
use http::header::CONTENT_SECURITY_POLICY;
use pontoon_api::Servo;

use crate::assets;
use crate::guard::POLICY;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/apps/{app}/servos/{servo}/terminal", get(show)), ("/apps/{app}/servos/{servo}/session", get(connect))]
}

async fn show(api: Api, Path((app, servo)): Path<(AppName, String)>) -> Answer<Response> {
    visit::require(Endpoint::OpenTerminal)?;
    let servo = api.send(call::show_servo(&app, servo.parse().map_err(Failure::invalid)?)).await?;
    let nonce = format!("{:032x}", rand::random::<u128>());
    let page = axum::response::IntoResponse::into_response(page(&app, &servo, &nonce));
    let policy = POLICY.replace("style-src 'self'", &format!("style-src 'self' 'nonce-{nonce}'"));
    let (mut parts, body) = page.into_parts();
    parts.headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::try_from(policy).map_err(Failure::internal)?);
    Ok(Response::from_parts(parts, body))
}

fn page(app: &AppName, servo: &Servo, nonce: &str) -> Markup {
    let name = format!("{}.{}", servo.process, servo.id);
    Page::new(Section::Apps, format!("Terminal in {name} of {app}")).without_updates().show(
        html! {
            p { "On host " (servo.host) ". " kbd { "F6" } " leaves the terminal. " a #leave href={ "/apps/" (app) } { "Back to " (app) } }
            noscript { p.error { "The terminal needs JavaScript. " code { "pontoon exec " (servo.id) " bash" } " works without a browser." } }
            p #terminal-status role="status" { "Connecting…" }
            link rel="stylesheet" href=(assets::url("xterm.css"));
            div #terminal nonce=(nonce) data-xterm=(assets::url("xterm.js")) data-session={ "/apps/" (app) "/servos/" (servo.id) "/session" } {}
            script type="module" src=(assets::url("terminal.js")) {}
        },
    )
}

/// The WebSocket of a session: the API's own, with the token of the cookie.
async fn connect(api: Api, Path((app, servo)): Path<(AppName, String)>, request: Request<Body>) -> Answer<Response> {
    api.connect(call::open_terminal(&app, servo.parse().map_err(Failure::invalid)?), request).await
}
