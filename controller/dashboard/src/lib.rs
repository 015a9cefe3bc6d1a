//! The dashboard: HTML pages for browsers, on the REST port of every controller.
//!
//! It has no logic of its own. Each page reads the REST API, and each form calls it, with the visitor's token from a cookie; so the
//! checks of scopes, the limits and the audit log of the API apply. Pages work without script, and htmx keeps them current.

mod api;
mod assets;
mod charts;
mod guard;
mod layout;
mod pages;
mod session;
mod sign_in;
mod text;
mod upload;

use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::from_fn;
use axum::response::Response;
use axum::routing::{MethodRouter, get, post};
use futures_util::future::BoxFuture;
use pontoon_api::sign_in::{CALLBACK_PAGE, DEVICE_PAGE, INVITATION_PAGE};
use pontoon_model::accounts::Ticket;
use tower::Service;

/// Answers a request to the REST API.
pub type Rest = Arc<dyn Fn(Request<Body>, IpAddr) -> BoxFuture<'static, Response> + Send + Sync>;

/// The parts of a visitor's request that calls of the API need.
#[derive(Clone)]
struct Origin {
    rest: Rest,
    from: IpAddr,
    /// See [`AtOwnAddress`].
    is_public: bool,
    /// As in "Firefox on Linux".
    browser: String,
}

/// An extension of requests that have come over HTTPS to the dashboard's own address, where apps are sibling domains.
#[derive(Debug, Clone, Copy)]
pub struct AtOwnAddress;

/// Reads the body of a request that anybody can send, so that it takes little memory and time.
pub async fn with_small_body(request: Request<Body>) -> Result<Request<Body>, &'static str> {
    const MOST: usize = 16 * 1024;
    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);
    let (parts, body) = request.into_parts();
    match tokio::time::timeout(TIMEOUT, axum::body::to_bytes(body, MOST)).await {
        Ok(Ok(bytes)) => Ok(Request::from_parts(parts, bytes.into())),
        _ => Err("the request's body must have at most 16 KiB, and arrive within 10 s"),
    }
}

#[derive(Clone)]
pub struct Dashboard {
    routes: Router,
}

/// Whether a path belongs to the dashboard. All others are for programs, which expect JSON.
pub fn owns(path: &str) -> bool {
    let first = path.split('/').nth(1).unwrap_or_default();
    matches!(
        first,
        "" | "sign-in"
            | "sign-out"
            | "apps"
            | "projects"
            | "new-project"
            | "data"
            | "hosts"
            | "activity"
            | "tokens"
            | "account"
            | "people"
            | "device"
            | "reference"
            | "assets"
    )
}

type Routes = Vec<(&'static str, MethodRouter)>;

fn signed_in() -> Routes {
    vec![
        ("/", get(pages::overview::show)),
        ("/account", get(pages::account::show)),
        ("/account/password", post(pages::account::change_password)),
        ("/account/totp/off", post(pages::totp::disable)),
        ("/account/sessions/{session}/end", post(pages::account::end_session)),
        (DEVICE_PAGE, get(pages::account::ask_device).post(pages::account::approve_device)),
        (Ticket::ISSUED_AT, get(sign_in::enter_app)),
        ("/people", get(pages::people::show).post(pages::people::invite)),
        ("/people/change", get(pages::people::ask).post(pages::people::change)),
        ("/projects/{project}/members", post(pages::people::set_member)),
        ("/apps", post(pages::apps::create)),
        ("/apps/new", get(pages::apps::new)),
        ("/apps/{app}", get(pages::app::show)),
        ("/apps/{app}/deploy", post(pages::apps::deploy)),
        ("/apps/{app}/restart", post(pages::app::restart)),
        ("/apps/{app}/scale", post(pages::app::scale)),
        ("/apps/{app}/servos/{servo}/terminal", get(pages::terminal::show)),
        ("/apps/{app}/servos/{servo}/session", get(pages::terminal::connect)),
        ("/apps/{app}/logs", get(pages::logs::show)),
        ("/apps/{app}/builds/{build}", get(pages::builds::show)),
        ("/apps/{app}/deployments/{deployment}", get(pages::deployments::show)),
        ("/apps/{app}/releases", get(pages::releases::show)),
        ("/apps/{app}/releases/{release}/rollback", post(pages::releases::roll_back)),
        ("/apps/{app}/releases/{release}/promote", post(pages::releases::promote)),
        ("/apps/{app}/releases/{release}/stop", post(pages::releases::stop)),
        ("/apps/{app}/variables", get(pages::variables::show).post(pages::variables::change)),
        ("/apps/{app}/domains", get(pages::domains::show).post(pages::domains::add)),
        ("/apps/{app}/domains/remove", post(pages::domains::remove)),
        ("/apps/{app}/certificate", post(pages::domains::upload_certificate)),
        ("/apps/{app}/data", get(pages::app_data::show)),
        ("/apps/{app}/data/{action}", get(pages::data_actions::ask).post(pages::data_actions::act)),
        ("/apps/{app}/attach", post(pages::services::attach)),
        ("/apps/{app}/standby", post(pages::services::add_standby)),
        ("/projects", get(pages::projects::list)),
        ("/new-project", get(pages::projects::new)),
        ("/projects/{project}", get(pages::projects::show)),
        ("/projects/{project}/text", post(pages::projects::deploy_text)),
        ("/projects/{project}/upload", post(pages::projects::deploy_upload)),
        ("/projects/{project}/cancel", post(pages::projects::cancel)),
        ("/data", get(pages::data::show).post(pages::services::create)),
        ("/hosts", get(pages::hosts::show)),
        ("/hosts/join", post(pages::hosts::join)),
        ("/hosts/{host}/drain", post(pages::hosts::drain)),
        ("/hosts/{host}/undrain", post(pages::hosts::undrain)),
        ("/activity", get(pages::activity::show)),
        ("/reference", get(pages::reference::show)),
        ("/tokens", get(pages::tokens::show).post(pages::tokens::create)),
        ("/tokens/{token}/revoke", post(pages::tokens::revoke)),
    ]
}

fn signing_in() -> Routes {
    vec![
        ("/sign-in", get(sign_in::ask).post(sign_in::begin)),
        (INVITATION_PAGE, get(sign_in::show_invitation).post(sign_in::accept_invitation)),
        ("/sign-in/sso", get(sign_in::begin_sso)),
        (CALLBACK_PAGE, get(sign_in::finish_sso)),
        ("/sign-in/code", get(pages::totp::ask_code).post(pages::totp::enter_code)),
        ("/account/totp", get(pages::totp::set_up).post(pages::totp::enable)),
        ("/sign-out", post(sign_in::end)),
    ]
}

/// Of all pages and forms, for the test of who may use them.
pub fn paths() -> impl Iterator<Item = &'static str> {
    signed_in().into_iter().chain(signing_in()).map(|(path, _)| path)
}

impl Default for Dashboard {
    fn default() -> Self {
        let router = |routes: Routes| {
            routes.into_iter().fold(Router::new(), |router, (path, methods)| router.route(path, methods))
        };
        let pages = router(signed_in())
            .route_layer(from_fn(session::require))
            .merge(router(signing_in()).route_layer(from_fn(guard::limit_body)))
            .fallback(pages::missing)
            .layer(from_fn(guard::check));
        Self { routes: Router::new().route("/assets/{name}", get(assets::serve)).merge(pages) }
    }
}

impl Dashboard {
    /// Answers a request of the browser at `from`.
    pub async fn answer(&self, rest: Rest, mut request: Request<Body>, from: IpAddr) -> Response {
        let (is_public, browser) =
            (request.extensions().get::<AtOwnAddress>().is_some(), session::browser(request.headers()));
        request.extensions_mut().insert(Origin { rest, from, is_public, browser });
        let Ok(answer) = self.routes.clone().call(request).await;
        answer
    }
}
