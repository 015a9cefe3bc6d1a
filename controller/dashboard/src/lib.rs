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
mod text;
mod upload;

use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::from_fn;
use axum::response::Response;
use axum::routing::{get, post};
use futures_util::future::BoxFuture;
use tower::Service;

/// Answers a request to the REST API.
pub type Rest = Arc<dyn Fn(Request<Body>, IpAddr) -> BoxFuture<'static, Response> + Send + Sync>;

/// The parts of a visitor's request that calls of the API need.
#[derive(Clone)]
struct Origin {
    rest: Rest,
    from: IpAddr,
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
            | "reference"
            | "assets"
    )
}

impl Default for Dashboard {
    fn default() -> Self {
        let pages = Router::new()
            .route("/", get(pages::overview::show))
            .route("/sign-in", get(session::ask).post(session::begin))
            .route("/sign-out", post(session::end))
            .route("/apps", post(pages::apps::create))
            .route("/apps/new", get(pages::apps::new))
            .route("/apps/{app}", get(pages::app::show))
            .route("/apps/{app}/deploy", post(pages::apps::deploy))
            .route("/apps/{app}/restart", post(pages::app::restart))
            .route("/apps/{app}/scale", post(pages::app::scale))
            .route("/apps/{app}/servos/{servo}/terminal", get(pages::terminal::show))
            .route("/apps/{app}/servos/{servo}/session", get(pages::terminal::connect))
            .route("/apps/{app}/logs", get(pages::logs::show))
            .route("/apps/{app}/builds/{build}", get(pages::builds::show))
            .route("/apps/{app}/deployments/{deployment}", get(pages::deployments::show))
            .route("/apps/{app}/releases", get(pages::releases::show))
            .route("/apps/{app}/releases/{release}/rollback", post(pages::releases::roll_back))
            .route("/apps/{app}/releases/{release}/promote", post(pages::releases::promote))
            .route("/apps/{app}/releases/{release}/stop", post(pages::releases::stop))
            .route("/apps/{app}/variables", get(pages::variables::show).post(pages::variables::change))
            .route("/apps/{app}/domains", get(pages::domains::show).post(pages::domains::add))
            .route("/apps/{app}/domains/remove", post(pages::domains::remove))
            .route("/apps/{app}/certificate", post(pages::domains::upload_certificate))
            .route("/apps/{app}/data", get(pages::app_data::show))
            .route("/apps/{app}/data/{action}", get(pages::data_actions::ask).post(pages::data_actions::act))
            .route("/apps/{app}/attach", post(pages::services::attach))
            .route("/apps/{app}/standby", post(pages::services::add_standby))
            .route("/projects", get(pages::projects::list))
            .route("/new-project", get(pages::projects::new))
            .route("/projects/{project}", get(pages::projects::show))
            .route("/projects/{project}/text", post(pages::projects::deploy_text))
            .route("/projects/{project}/upload", post(pages::projects::deploy_upload))
            .route("/projects/{project}/cancel", post(pages::projects::cancel))
            .route("/data", get(pages::data::show).post(pages::services::create))
            .route("/hosts", get(pages::hosts::show))
            .route("/hosts/join", post(pages::hosts::join))
            .route("/hosts/{host}/drain", post(pages::hosts::drain))
            .route("/hosts/{host}/undrain", post(pages::hosts::undrain))
            .route("/activity", get(pages::activity::show))
            .route("/reference", get(pages::reference::show))
            .route("/tokens", get(pages::tokens::show).post(pages::tokens::create))
            .route("/tokens/{token}/revoke", post(pages::tokens::revoke))
            .fallback(pages::missing)
            .layer(from_fn(guard::check));
        Self { routes: Router::new().route("/assets/{name}", get(assets::serve)).merge(pages) }
    }
}

impl Dashboard {
    /// Answers a request of the browser at `from`.
    pub async fn answer(&self, rest: Rest, mut request: Request<Body>, from: IpAddr) -> Response {
        request.extensions_mut().insert(Origin { rest, from });
        let Ok(answer) = self.routes.clone().call(request).await;
        answer
    }
}
