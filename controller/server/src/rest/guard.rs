//! Checks each request between the router and its handler: the token's scope and the limit of concurrent changes.
//! Afterwards, records changes in the audit log. The router is built from the table of endpoints, so no handler can be
//! reached without this.

use std::sync::Arc;

use axum::extract::{FromRef, Request};
use axum::handler::Handler;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter, on};
use futures_util::future::BoxFuture;
use pontoon_api::access::permissions::REVISION_HEADER;
use pontoon_api::{Endpoint, ErrorCode, Needs};

use super::caller::{Caller, missing_caller};
use super::error::ApiResult;
use super::extract::{discard_body, fingerprint, read_all};
use super::index_header::INDEX_HEADER;
use super::{Api, controllers_header};
use crate::audit::ChangeRequest;
use crate::audit::sentence::{Deed, endpoint_named};

type Answering = BoxFuture<'static, Response>;

/// A handler without its type, so that the checks and axum's routing are compiled once and not for each handler.
type Erased<S> = Arc<dyn Fn(Request, S) -> Answering + Send + Sync>;

/// A handler with the checks in front of it.
#[derive(Clone)]
struct Guarded<S> {
    handler: Erased<S>,
    /// Its name in the audit log.
    action: &'static str,
    endpoint: Option<Endpoint>,
    needs: Needs,
    /// Whether it changes something. If so, it needs a permit and is recorded.
    changes: bool,
    /// Whether its body may be too large for memory. Uploads are identified by their content and need no idempotency key.
    is_upload: bool,
    takes_revision: bool,
}

/// A marker type that distinguishes [`Guarded`] from axum's own handlers.
#[derive(Debug)]
struct Guard;

/// The route of an endpoint.
pub(crate) fn route<T, S>(endpoint: Endpoint, handler: impl Handler<T, S, Future = Answering>) -> MethodRouter<S>
where
    S: Clone + Send + Sync + 'static,
    Api: FromRef<S>,
{
    guarded(endpoint.name(), endpoint.method(), endpoint.needs(), erase(handler))
}

pub(crate) fn erase<T, S>(handler: impl Handler<T, S, Future = Answering>) -> Erased<S> {
    Arc::new(move |request, state| handler.clone().call(request, state))
}

/// Builds the route of an endpoint, also of one that is not in the table, which only test builds have.
pub(crate) fn guarded<S>(action: &'static str, method: &str, needs: Needs, handler: Erased<S>) -> MethodRouter<S>
where
    S: Clone + Send + Sync + 'static,
    Api: FromRef<S>,
{
    let filter = match method {
        "GET" => MethodFilter::GET,
        "POST" => MethodFilter::POST,
        "PUT" => MethodFilter::PUT,
        "PATCH" => MethodFilter::PATCH,
        "DELETE" => MethodFilter::DELETE,
        other => unreachable!("{action} has the method {other}, which no endpoint has"),
    };
    let is_upload = [
        Endpoint::UploadSource,
        Endpoint::InspectSource,
        Endpoint::DeployProject,
        Endpoint::DryRunProject,
        Endpoint::ImportVolume,
        Endpoint::UpgradeHost,
        Endpoint::Push,
        Endpoint::Pull,
    ]
    .map(Endpoint::name)
    .contains(&action);
    let takes_revision = Endpoint::WITH_REVISION.map(Endpoint::name).contains(&action);
    let (endpoint, changes) = (endpoint_named(action), filter != MethodFilter::GET);
    on(filter, Guarded { handler, action, endpoint, needs, changes, is_upload, takes_revision })
}

/// Reads the body of a change, if its audit record or its idempotency key needs it.
async fn read_ahead(mut request: Request, caller: &Caller, deed: Option<&mut Deed>) -> ApiResult<Request> {
    if let Some(deed) = deed.filter(|deed| deed.needs_body()) {
        let body = read_all(std::mem::take(request.body_mut())).await?;
        deed.read_body(&body);
        *request.body_mut() = body.into();
    }
    fingerprint(request, caller).await
}

impl<S> Handler<Guard, S> for Guarded<S>
where
    S: Clone + Send + Sync + 'static,
    Api: FromRef<S>,
{
    type Future = Answering;

    // A single async block: each additional async function would reserve space for the request, and a thousand requests
    // may be in-flight.
    fn call(self, mut request: Request, state: S) -> Self::Future {
        Box::pin(async move {
            if matches!(self.needs, Needs::Signature | Needs::Nothing) {
                return (self.handler)(request, state).await;
            }
            let api = Api::from_ref(&state);
            let Some(caller) = request.extensions().get::<Caller>().cloned() else {
                return missing_caller().into_response();
            };
            let caller = api.cluster.feed.look(|state| caller.calling(state, self.needs, request.uri().path()));
            request.extensions_mut().insert(caller.clone());
            let wants_controllers = controllers_header::is_requested(request.headers());
            // Cheap clones; only the audit log's writer copies the data.
            let change = self.changes.then(|| (request.method().clone(), request.uri().clone()));
            let mut deed = match self.endpoint {
                Some(endpoint) if self.changes => {
                    api.cluster.feed.look(|state| Deed::begin(endpoint, request.uri(), state))
                }
                _ => None,
            };
            let permit = || if self.changes { api.limits.change().map(Some) } else { Ok(None) };
            let allowed = api.cluster.feed.look(|state| caller.check(state, self.needs, request.uri().path()));
            let allowed =
                allowed.and_then(|()| match request.headers().contains_key(REVISION_HEADER) && !self.takes_revision {
                    true => Err(super::error::ApiError::invalid(
                        "this endpoint checks no revision; send the request without one",
                    )),
                    false => Ok(()),
                });
            let mut answer = match allowed.and_then(|()| permit()) {
                Ok(_permit) if !self.changes || self.is_upload => (self.handler)(request, state).await,
                Ok(_permit) => match read_ahead(request, &caller, deed.as_mut()).await {
                    Ok(request) => (self.handler)(request, state).await,
                    Err(refusal) => refusal.into_response(),
                },
                Err(refusal) => {
                    Box::pin(discard_body(request.into_body())).await;
                    refusal.into_response()
                }
            };
            if let Some(refusal) = answer.extensions_mut().remove() {
                answer = caller.offer_with(&api.cluster.feed.snapshot(), refusal);
            }
            if let Some((method, uri)) = change {
                api.audit.record(ChangeRequest {
                    from: caller.from(),
                    token: caller.token().clone(),
                    action: self.action,
                    deed: deed.map(|deed| deed.end(answer.status())),
                    method,
                    uri,
                    status: answer.status().as_u16(),
                    error: answer.extensions().get::<ErrorCode>().copied(),
                    index: answer.headers().get(INDEX_HEADER).cloned(),
                });
            }
            if wants_controllers {
                api.cluster.feed.look(|state| controllers_header::add(state, &mut answer));
            }
            answer
        })
    }
}
