//! Protects visitors: refuses changes that another site has sent, and tells the browser what pages may do.

use axum::body::Body;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, HOST, HeaderName, HeaderValue, LOCATION, ORIGIN, REFERRER_POLICY, UPGRADE,
    X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use http::{HeaderMap, Method, StatusCode};

use crate::{session, ui};

/// Everything comes from the controller itself, and no page has scripts or styles within its text.
pub(crate) const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

const HEADERS: [(HeaderName, &str); 5] = [
    (CONTENT_SECURITY_POLICY, POLICY),
    (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (X_FRAME_OPTIONS, "DENY"),
    (REFERRER_POLICY, "same-origin"),
    (CACHE_CONTROL, "no-store"),
];

pub(crate) async fn check(request: Request<Body>, next: Next) -> Response {
    let changes = !matches!(*request.method(), Method::GET | Method::HEAD);
    // A WebSocket of another site would have the cookie in browsers that do not know `SameSite`.
    let changes = changes || request.headers().contains_key(UPGRADE);
    let is_of_script = session::is_of_script(request.headers());
    let is_public = request.extensions().get::<crate::AtOwnAddress>().is_some();
    let mut answer = if changes
        && (!is_same_origin(request.headers()) || is_public && !has_https_origin(request.headers()))
    {
        let why =
            "The form was sent by another site, or by a browser that does not send its origin. Open the page again.";
        (StatusCode::FORBIDDEN, ui::page::error("Not accepted", why)).into_response()
    } else {
        next.run(request).await
    };
    // `fetch` would follow the redirect itself, and the browser would stay where it is.
    if is_of_script && let Some(to) = answer.headers_mut().remove(LOCATION) {
        answer.headers_mut().insert("pontoon-location", to);
        *answer.status_mut() = StatusCode::OK;
    }
    for (name, value) in HEADERS {
        // The page with a terminal has a policy of its own.
        answer.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    answer
}

pub(crate) async fn limit_body(request: Request<Body>, next: Next) -> crate::failure::Answer<Response> {
    Ok(next.run(crate::with_small_body(request).await.map_err(crate::failure::Failure::invalid)?).await)
}

fn has_https_origin(headers: &HeaderMap) -> bool {
    let origin = headers.get(ORIGIN).and_then(|origin| origin.as_bytes().strip_prefix(b"https://"));
    origin.is_some() && origin == headers.get(HOST).map(HeaderValue::as_bytes)
}

/// Browsers send `Sec-Fetch-Site` over HTTPS and to this machine, and `Origin` with every form.
fn is_same_origin(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    match text("sec-fetch-site") {
        Some(site) => site == "same-origin",
        None => {
            let origin = text(ORIGIN.as_str()).and_then(|origin| Some(origin.split_once("://")?.1));
            origin.is_some() && origin == text(HOST.as_str())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_forms_of_the_dashboard_itself_are_accepted() {
        let with = |headers: &[(&'static str, &'static str)]| {
            let pair = |(name, value): &(&'static str, &'static str)| {
                (HeaderName::from_static(name), HeaderValue::from_static(value))
            };
            is_same_origin(&headers.iter().map(pair).collect())
        };
        assert!(with(&[("sec-fetch-site", "same-origin")]));
        assert!(with(&[("origin", "http://10.0.0.5:7700"), ("host", "10.0.0.5:7700")]));
        assert!(!with(&[("sec-fetch-site", "same-site"), ("origin", "http://a:1"), ("host", "a:1")]));
        assert!(!with(&[("origin", "http://a:1"), ("host", "a:2")]));
        assert!(!with(&[("origin", "null"), ("host", "a:2")]));
        assert!(!with(&[]) && !with(&[("host", "a:2")]));
    }
}
