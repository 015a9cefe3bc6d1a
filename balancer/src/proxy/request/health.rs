//! Answers health checks on the public addresses, for host names that belong to no app.

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use http::{Method, Response, StatusCode};

use crate::readiness::{PATH, PROBE_QUERY, PROOF_HEADER, Readiness};

/// The `ADDRESS,NONCE` of a probe by another balancer.
pub(crate) fn probe_in(parts: &Parts) -> Option<&str> {
    parts.uri.query().filter(|_| parts.uri.path() == PATH)?.strip_prefix(PROBE_QUERY)
}

/// Whether this site can serve requests; with `?app=NAME`, whether it can serve this app. None if the request is no
/// health check.
pub(crate) fn answer(readiness: &Readiness, parts: &Parts) -> Option<Response<Bytes>> {
    if parts.uri.path() != PATH || !(parts.method == Method::GET || parts.method == Method::HEAD) {
        return None;
    }
    let (status, text) = status_and_text(readiness, parts.uri.query());
    let mut response = Response::new(Bytes::from(text));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Some(proof) = probe_in(parts).and_then(|probe| readiness.proof(probe)?.try_into().ok()) {
        response.headers_mut().insert(PROOF_HEADER, proof);
    }
    Some(response)
}

/// Status and text for a query.
pub(crate) fn status_and_text(readiness: &Readiness, query: Option<&str>) -> (StatusCode, String) {
    let app = query.and_then(|query| query.split('&').find_map(|pair| pair.strip_prefix("app=")));
    match readiness.check(app) {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}
