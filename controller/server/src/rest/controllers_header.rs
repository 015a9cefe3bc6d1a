//! Tells clients the addresses of all controllers, so that they need no new address when the one that they know is
//! gone.

use axum::response::Response;
use http::{HeaderMap, HeaderName, HeaderValue};
use pontoon_core::State;

/// In a request, it asks for the addresses. In the response, it has the REST addresses of all controllers, separated by
/// commas.
const HEADER: HeaderName = HeaderName::from_static(pontoon_api::CONTROLLERS_HEADER);

pub(crate) fn is_requested(headers: &HeaderMap) -> bool {
    headers.contains_key(HEADER)
}

/// Adds the header to a response, also to an error.
pub(crate) fn add(state: &State, answer: &mut Response) {
    let addresses: Vec<String> = state.controllers().map(|row| row.rest.to_string()).collect();
    // Addresses are ASCII.
    if let Ok(value) = HeaderValue::from_str(&addresses.join(",")) {
        answer.headers_mut().insert(HEADER, value);
    }
}
