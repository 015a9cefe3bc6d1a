//! Speaks to git as it expects: it sends the token as the password of HTTP's basic authentication, and shows errors only if they are plain
//! text.

use std::net::IpAddr;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use data_encoding::BASE64;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderValue, StatusCode};
use http_body_util::BodyExt;
use pontoon_api::{ErrorBody, ErrorCode};

use super::Rest;
use super::error::ApiError;
use super::extract::discard_body;

/// Whether a request with this path comes from git.
pub(crate) fn is_of_git(path: &str) -> bool {
    path.starts_with("/git/")
}

pub(super) fn is_webhook(path: &str) -> bool {
    is_of_git(path) && path.ends_with("/events")
}

/// Answers a request of git.
pub(crate) async fn answer(rest: &Rest, mut request: Request, from: IpAddr) -> Response {
    // A forge signs its events instead. Every other handler refuses a request without a caller.
    if is_webhook(request.uri().path()) {
        let Ok(answer) = rest.route(request).await;
        return in_plain_text(answer).await;
    }
    let Some(bearer) = request.headers().get(AUTHORIZATION).and_then(as_bearer) else {
        // Git asks its user for a password only after it was refused without one, so this is no failure to record.
        discard_body(request.into_body()).await;
        let message = "the request has no token: give an API token as the password, with any user name";
        return in_plain_text(ApiError::new(ErrorCode::Unauthorized, message).into_response()).await;
    };
    request.headers_mut().insert(AUTHORIZATION, bearer);
    // The hook of a push deploys through the API, which the handler serves to it.
    request.extensions_mut().insert(rest.clone());
    in_plain_text(rest.answer_api(request, from).await).await
}

/// The header with the password as the token; `None` if there is no password.
fn as_bearer(given: &HeaderValue) -> Option<HeaderValue> {
    let (scheme, encoded) = given.to_str().ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return Some(given.clone());
    }
    let decoded = BASE64.decode(encoded.trim().as_bytes()).ok()?;
    let (_, token) = std::str::from_utf8(&decoded).ok()?.split_once(':')?;
    HeaderValue::from_str(&format!("Bearer {token}")).ok().filter(|_| !token.trim().is_empty())
}

pub(super) async fn in_plain_text(response: Response) -> Response {
    let is_error = response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == "application/json");
    if !is_error {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let bytes = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    let message = serde_json::from_slice(&bytes).map(|ErrorBody { error }| error.message).unwrap_or_default();
    parts.headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    parts.headers.remove(CONTENT_LENGTH);
    if parts.status == StatusCode::UNAUTHORIZED {
        parts.headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"Pontoon\""));
    }
    Response::from_parts(parts, Body::from(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_is_the_token() {
        let bearer = |given: &str| as_bearer(&HeaderValue::from_str(given).unwrap());
        let basic = |text: &str| format!("basic {}", BASE64.encode(text.as_bytes()));
        assert_eq!(bearer(&basic("anybody:pontoon_a:b")).unwrap(), "Bearer pontoon_a:b");
        assert_eq!(bearer("Bearer a").unwrap(), "Bearer a");
        for none in ["Basic", "Basic ?", &basic("no colon"), &basic("anybody:"), &basic(":")] {
            assert_eq!(bearer(none), None, "{none}");
        }
    }
}
