//! The dashboard: HTML pages for browsers, on the REST port of every controller.
//!
//! It has no logic of its own. Each page reads the REST API, and each form calls it, with the visitor's token from a cookie; so the
//! checks of scopes, the limits and the audit log of the API apply. Pages work without script.
//!
//! A page is made of the components in [`ui`]. These know the [`visit`], so they leave out what the visitor may not do. When a form is
//! refused, [`submit`] draws its page again with what was typed.

mod api;
mod assets;
mod dump;
mod failure;
mod guard;
mod outages;
mod pages;
mod routing;
mod session;
mod sign_in;
mod submit;
mod text;
mod typed;
mod ui;
mod upload;
mod visit;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::Response;
use futures_util::future::BoxFuture;
use pontoon_api::accounts::sign_in::{CALLBACK_PAGE, INVITATION_PAGE};
use tower::Service;

use crate::routing::{Methods, get, post};

/// Answers a request to the REST API.
pub type Rest = Arc<dyn Fn(Request<Body>, IpAddr) -> BoxFuture<'static, Response> + Send + Sync>;

/// The parts of a visitor's request that calls of the API need.
#[derive(Clone)]
struct Origin {
    rest: Rest,
    outages: [outages::Latest; 2],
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
    outages: [outages::Latest; 2],
}

/// Whether a path belongs to the dashboard. All others are for programs, which expect JSON.
pub fn owns(path: &str) -> bool {
    fn first(path: &str) -> &str {
        path.split('/').nth(1).unwrap_or_default()
    }
    static OWN: LazyLock<BTreeSet<&str>> = LazyLock::new(|| paths().map(first).chain(["assets"]).collect());
    OWN.contains(first(path))
}

type Routes = Vec<(&'static str, Methods)>;

fn signing_in() -> Routes {
    vec![
        ("/sign-in", get(sign_in::ask).post(sign_in::begin)),
        (INVITATION_PAGE, get(sign_in::show_invitation).post(sign_in::accept_invitation)),
        ("/sign-in/sso", get(sign_in::begin_sso)),
        (CALLBACK_PAGE, get(sign_in::finish_sso)),
        ("/sign-in/code", get(pages::team::totp::ask_code).post(pages::team::totp::enter_code)),
        ("/account/totp", get(pages::team::totp::set_up).post(pages::team::totp::enable)),
        ("/sign-out", post(sign_in::end)),
    ]
}

/// Of all pages and forms, for the test of who may use them.
pub fn paths() -> impl Iterator<Item = &'static str> {
    pages::routes().into_iter().chain(signing_in()).map(|(path, _)| path)
}

impl Default for Dashboard {
    fn default() -> Self {
        let router = |routes: Routes| {
            routes.into_iter().fold(Router::new(), |router, (path, methods)| router.route(path, methods.into()))
        };
        let pages = router(pages::routes()).route_layer(from_fn(visit::begin));
        let pages = pages
            .clone()
            .route_layer(from_fn_with_state(pages, submit::handle))
            .merge(router(signing_in()).route_layer(from_fn(guard::limit_body)))
            .fallback(pages::missing)
            .layer(from_fn(guard::check));
        Self {
            routes: Router::new().route("/assets/{name}", get(assets::serve).into()).merge(pages),
            outages: Default::default(),
        }
    }
}

impl Dashboard {
    /// Answers a request of the browser at `from`.
    pub async fn answer(&self, rest: Rest, mut request: Request<Body>, from: IpAddr) -> Response {
        let (is_public, browser) =
            (request.extensions().get::<AtOwnAddress>().is_some(), session::browser(request.headers()));
        request.extensions_mut().insert(Origin { rest, outages: self.outages.clone(), from, is_public, browser });
        let Ok(answer) = self.routes.clone().call(request).await;
        answer
    }
}

#[cfg(test)]
mod tests;
