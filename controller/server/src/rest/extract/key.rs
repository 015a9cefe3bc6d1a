//! The header `Idempotency-Key`.
//!
//! A key is scoped to its request: what the state remembers is a hash of the key, the token, the method, the path with
//! its query, and the body. So a retry is recognised by every controller, and a different request with the same key is
//! applied as a new one.

use axum::extract::{FromRef, FromRequestParts, Request};
use http::request::Parts;
use pontoon_api::access::permissions::REVISION_HEADER;
use pontoon_core::State;
use pontoon_model::{Digest, IdempotencyKey};
use serde_json::Value;

use super::read_all;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};

const HEADER: &str = "idempotency-key";

/// The hash of everything that a retry must repeat; an extension of the request.
#[derive(Debug, Clone, Copy)]
struct Fingerprint(Digest);

/// Adds its fingerprint to a request that has a key. Reads the body, so it is not for uploads.
pub(crate) async fn fingerprint(request: Request, caller: &Caller) -> ApiResult<Request> {
    if !request.headers().contains_key(HEADER) {
        return Ok(request);
    }
    let (mut parts, body) = request.into_parts();
    let body = read_all(body).await?;
    let target = parts.uri.path_and_query().map_or("", |target| target.as_str());
    let head = format!("{} {} {target}\n", caller.token().hash, parts.method);
    // A client that encodes its body again for a retry may order the fields differently.
    let sorted = serde_json::from_slice(&body).ok().map(|mut json: Value| {
        json.sort_all_objects();
        json.to_string()
    });
    let content = sorted.as_ref().map_or(&body[..], String::as_bytes);
    parts.extensions.insert(Fingerprint(Digest::of(&[head.as_bytes(), content].concat())));
    Ok(Request::from_parts(parts, body.into()))
}

/// What identifies a request and its retries, if the client has sent a key: a UUID or 32 hexadecimal digits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Key {
    given: Option<u128>,
    /// The token of the person who has sent it.
    pub(in crate::rest) sender: Option<pontoon_model::TokenId>,
    /// What the changed settings must still have.
    pub(in crate::rest) revision: Option<Digest>,
}

impl Key {
    /// For changes that a retry may repeat.
    pub(crate) fn none() -> Self {
        Self { given: None, sender: None, revision: None }
    }

    /// Releases and deployments then name the person.
    pub(crate) fn sent_by(self, caller: &Caller) -> Self {
        Self { sender: caller.user().map(|_| caller.token().id), ..self }
    }

    pub(crate) fn is_given(self) -> bool {
        self.given.is_some()
    }

    /// Whether an earlier attempt of this request was applied or rejected.
    pub(crate) fn is_answered(self, state: &State) -> bool {
        self.of_item(0).is_some_and(|key| state.has_answered(key))
    }

    /// The key of the request's `n`th command; `None` if the client sent no key.
    pub(crate) fn of_item(self, n: u32) -> Option<IdempotencyKey> {
        // Hashed, so that consecutive keys of a client do not collide.
        Some(IdempotencyKey::of_client(hash(self.given?, &n.to_be_bytes())))
    }
}

fn hash(key: u128, suffix: &[u8]) -> u128 {
    let digest = Digest::of(&[&key.to_be_bytes()[..], suffix].concat());
    u128::from_le_bytes(std::array::from_fn(|at| digest.0[at]))
}

impl<S: Send + Sync> FromRequestParts<S> for Key
where
    Api: FromRef<S>,
{
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, shared: &S) -> ApiResult<Self> {
        let caller = Caller::from_request_parts(parts, shared).await?;
        let revision =
            parts.headers.get(REVISION_HEADER).map(|value| value.to_str().unwrap_or_default().parse()).transpose();
        let revision = revision
            .map_err(|_| ApiError::invalid(format!("{REVISION_HEADER} must be a revision from GET /v1/operations")))?;
        let key = Self { revision, ..Self::none().sent_by(&caller) };
        let Some(header) = parts.headers.get(HEADER) else { return Ok(key) };
        let digits: String = header.to_str().unwrap_or_default().chars().filter(|c| *c != '-').collect();
        let given = (digits.len() == 32).then(|| u128::from_str_radix(&digits, 16).ok()).flatten();
        let given =
            given.ok_or_else(|| ApiError::invalid("Idempotency-Key must be a UUID or 32 hexadecimal digits"))?;
        let Some(&Fingerprint(request)) = parts.extensions.get() else {
            return Err(ApiError::invalid(
                "this endpoint does not support Idempotency-Key; send the request without it",
            ));
        };
        Ok(Self { given: Some(hash(given, &request.0)), ..key })
    }
}
