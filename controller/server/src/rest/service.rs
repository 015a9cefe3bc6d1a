//! Authenticates each request, then passes it to the router. Scopes are checked in [`super::guard`].

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::future::RouteFuture;
use http::Method;
use pontoon_dashboard::Dashboard;
use tower::Service;
use tracing::Instrument as _;

use super::extract::discard_body;
use super::index_header::{ReadIndex, mark_stale};
use super::{Api, auth, git_client};

/// The REST API as a function from request to response. Clones share everything.
#[derive(Clone)]
pub struct Rest {
    api: Api,
    dashboard: Dashboard,
    // Has no axum layers: axum wraps every route in each of them, and clones and boxes requests there.
    routes: Router,
}

/// An extension of requests that have no caller.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClientAddress(pub(crate) IpAddr);

/// Whatever else is there refuses a request without a caller.
fn needs_no_token(path: &str) -> bool {
    path.strip_prefix(pontoon_api::Endpoint::SignIn.path()).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// As JSON for programs, and as text for git and browsers.
async fn refuse(request: Request<Body>, refusal: super::error::ApiError) -> Response {
    let (is_api, answer) =
        (request.uri().path().starts_with("/v1/"), axum::response::IntoResponse::into_response(refusal));
    discard_body(request.into_body()).await;
    if is_api { answer } else { git_client::in_plain_text(answer).await }
}

impl Rest {
    /// Serves `routes` below `/v1` and `/git`, and the dashboard.
    pub fn new(api: Api, routes: Router) -> Self {
        Self { routes, dashboard: Dashboard::default(), api }
    }

    /// Answers a request of the client `from`.
    pub async fn answer(&self, request: Request<Body>, from: IpAddr) -> Response {
        let admitted = self.api.cluster.feed.look(|state| super::allowlist::check(state, &request, from));
        if let Err(refusal) = admitted.and_then(|()| super::levels::check_client(request.headers())) {
            return Box::pin(refuse(request, refusal)).await;
        }
        if git_client::is_of_git(request.uri().path()) {
            // Boxed because it is rare, and would otherwise make the future of every request larger.
            return Box::pin(git_client::answer(self, request, from)).await;
        }
        if pontoon_dashboard::owns(request.uri().path()) {
            return Box::pin(self.dashboard.answer(self.for_dashboard(), request, from)).await;
        }
        self.answer_api(request, from).await
    }

    /// All that is logged for a request has the same number.
    pub(crate) async fn answer_api(&self, request: Request<Body>, from: IpAddr) -> Response {
        let (number, method, path) = (rand::random::<u32>(), request.method().clone(), request.uri().path().to_owned());
        let span = tracing::info_span!("request", id = format_args!("{number:08x}"), %method, path);
        self.answer_authenticated(request, from).instrument(span).await
    }

    async fn answer_authenticated(&self, mut request: Request<Body>, from: IpAddr) -> Response {
        if needs_no_token(request.uri().path()) {
            return Box::pin(self.answer_anybody(request, from)).await;
        }
        let caller = match auth::authenticate(&self.api, request.headers(), from).await {
            Ok(caller) => caller,
            Err(refusal) => {
                discard_body(request.into_body()).await;
                return refusal;
            }
        };
        request.extensions_mut().insert(caller);
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let Ok(answer) = self.route(request).await;
            return answer;
        }
        let read_index = ReadIndex::default();
        request.extensions_mut().insert(read_index.clone());
        let Ok(mut answer) = self.route(request).await;
        read_index.add_header(&mut answer);
        if self.api.leadership.borrow().leader.is_none() || self.api.consensus.health().disk_full().is_some() {
            mark_stale(&mut answer);
        }
        answer
    }

    async fn answer_anybody(&self, request: Request<Body>, from: IpAddr) -> Response {
        match pontoon_dashboard::with_small_body(request).await {
            Ok(mut request) => {
                request.extensions_mut().insert(ClientAddress(from));
                let Ok(answer) = self.route(request).await;
                answer
            }
            Err(why) => axum::response::IntoResponse::into_response(super::error::ApiError::invalid(why)),
        }
    }

    /// The dashboard uses the API as any program does.
    fn for_dashboard(&self) -> pontoon_dashboard::Rest {
        let rest = self.clone();
        Arc::new(move |request, from| {
            let rest = rest.clone();
            Box::pin(async move { rest.answer_api(request, from).await })
        })
    }

    /// A router is always ready and never fails. Not an `async fn`, whose future would hold the request beside the
    /// response.
    pub(super) fn route(&self, request: Request<Body>) -> RouteFuture<Infallible> {
        self.routes.clone().call(request)
    }
}
