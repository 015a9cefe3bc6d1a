//! Authenticates requests: looks up the hash of the bearer token in the replicated table. Only hashes are stored.

use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::BoxError;
use axum::body::{Body, Bytes};
use axum::response::{IntoResponse, Response};
use futures_util::{FutureExt, Stream, StreamExt, stream};
use http::header::{AUTHORIZATION, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, StatusCode};
use pontoon_api::ErrorCode;
use pontoon_core::State;
use pontoon_kit::clock;
use pontoon_model::{ApiToken, Digest, Scope, Timestamp, TokenId};

use super::Api;
use super::caller::Caller;
use super::error::ApiError;
use super::extract::state_at;
use super::failures::{AuthFailure, TokenKind};
use crate::audit::DeniedRequest;
use crate::error::ControllerError;

/// Shortest token that `token_file` may have, so that it cannot be guessed.
pub const MIN_TOKEN: usize = 16;

/// For catching up with the leader before an unknown token is refused: it may have just been created through another
/// controller. Longer than a round trip around the world.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

/// The sha256 of a bearer token.
#[derive(Clone, Copy)]
pub struct TokenHash(Digest);

impl TokenHash {
    pub fn of(token: &str) -> Self {
        Self(Digest::of(token.as_bytes()))
    }

    /// Hashes the token in a file, ignoring white space around it. The file may also have the hash itself.
    pub fn load(path: &Path) -> Result<Self, ControllerError> {
        let text =
            fs::read_to_string(path).map_err(|source| ControllerError::TokenFile { path: path.to_owned(), source })?;
        let token = text.trim();
        if let Some(hash) = token.strip_prefix("sha256:").and_then(|hash| hash.parse().ok()) {
            return Ok(Self(hash));
        }
        if token.len() < MIN_TOKEN {
            return Err(ControllerError::Token { path: path.to_owned(), least: MIN_TOKEN });
        }
        Ok(Self::of(token))
    }

    pub fn digest(self) -> Digest {
        self.0
    }
}

/// The result of looking up a token.
enum TokenLookup {
    Token(Arc<ApiToken>),
    /// It is the token of this controller's `token_file`, which is valid only while the cluster has no tokens. This
    /// controller does not know yet whether it has.
    Undecided,
    Nothing,
}

/// Authenticates a request of the client `from`; the error is the response that refuses it.
pub(crate) async fn authenticate(api: &Api, headers: &HeaderMap, from: IpAddr) -> Result<Caller, Response> {
    let Some(given) = bearer(headers) else {
        let message = "the request has no token: send `Authorization: Bearer TOKEN`";
        return Err(refuse(api, from, AuthFailure::NoToken, None, message));
    };
    let kind = TokenKind::of(given);
    if kind == TokenKind::Custom
        && let Some(wait) = api.failures.blocked(from, Instant::now())
    {
        return Err(too_many(from, wait));
    }
    // Looked up by its hash, so that the time it takes reveals nothing about any token.
    let hash = Digest::of(given.as_bytes());
    let mut found = find(api, &hash);
    // A person's roles and apps may have just changed through another controller.
    let is_personal = matches!(&found, TokenLookup::Token(token) if token.owner.is_some());
    if matches!(found, TokenLookup::Nothing) || (is_personal && api.leadership.borrow().leader.is_some()) {
        // Boxed because it is rare, and would otherwise make the future of every request larger.
        found = Box::pin(find_again(api, &hash)).await;
    }
    let token = match found {
        TokenLookup::Token(token) => token,
        TokenLookup::Undecided => {
            let message = "this controller does not know the cluster's tokens yet; try again, or ask another";
            return Err(ApiError::unavailable(message).into_response());
        }
        TokenLookup::Nothing => {
            let message = "the token is not valid for this cluster, or was revoked or signed out; check PONTOON_TOKEN \
                           or the context, or run `pontoon login` again";
            return Err(refuse(api, from, AuthFailure::Wrong(kind, hash), None, message));
        }
    };
    // Compared with the cluster's time, by which it was set.
    if token.expires_at.is_some() && token.is_expired(api.cluster.feed.now()) {
        let message = match token.session {
            Some(_) => "the session has expired; run `pontoon login` again",
            None => "the token has expired; ask an admin for another (`pontoon token create`)",
        };
        return Err(refuse(api, from, AuthFailure::Expired, Some(token), message));
    }
    let now = Timestamp(clock::unix_millis());
    if token.is_use_news(now) {
        api.uses.note(token.id, now);
    }
    Ok(api.cluster.feed.look(|state| Caller::new(token, from, state)))
}

fn find(api: &Api, hash: &Digest) -> TokenLookup {
    // Only if the token is not found, check whether there are any, so that nearly every request needs a single lookup.
    let found = api.cluster.feed.look(|state| state.api_token_of(hash).cloned().ok_or_else(|| state.has_api_tokens()));
    let has_tokens = match found {
        Ok(token) => return TokenLookup::Token(token),
        Err(has_tokens) => has_tokens,
    };
    let Some(first) = api.first_token().filter(|first| !has_tokens && first.hash == *hash) else {
        return TokenLookup::Nothing;
    };
    // A voter knows every token that was committed before it became one. Other controllers may not know of a
    // revocation.
    let caught_up = api.cluster.feed.look(State::index) >= api.consensus.recovered_at();
    if caught_up && api.consensus.peers().is_voter() {
        return TokenLookup::Token(first.clone());
    }
    TokenLookup::Undecided
}

/// Looks up a token again after this controller has applied everything that was committed before the request.
async fn find_again(api: &Api, hash: &Digest) -> TokenLookup {
    let look = async {
        let index = api.consensus.reads().index().await.ok()?;
        state_at(&api.cluster.feed, index).await.ok()
    };
    // Look again even after a timeout: the state may have moved on.
    let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, look).await;
    find(api, hash)
}

/// How often streams check that their token is still valid.
const RECHECK_EVERY: Duration = Duration::from_millis(if cfg!(test) { 100 } else { 1_000 });

impl Api {
    /// A download that breaks off when the caller loses access. It fails, so that no client takes a part for the whole.
    pub(crate) fn while_allowed<E: Into<BoxError>>(
        &self,
        caller: &Caller,
        parts: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
    ) -> Body {
        let parts = parts.map(|part| part.map_err(Into::into)).boxed().take_until(self.until_revoked(caller).boxed());
        let with_end = stream::unfold(Some(parts), async |parts| {
            let mut parts = parts?;
            match parts.next().await {
                Some(part) => Some((part, Some(parts))),
                None => parts.take_result().map(|()| (Err(BoxError::from("the access has ended")), None)),
            }
        });
        Body::from_stream(with_end)
    }

    /// Returns when the caller's token was revoked, has expired or has lost access, at most [`RECHECK_EVERY`] later.
    pub(crate) fn until_revoked(&self, caller: &Caller) -> impl Future<Output = ()> + Send + use<> {
        let (api, caller) = (self.clone(), caller.clone());
        async move {
            loop {
                tokio::time::sleep(RECHECK_EVERY).await;
                let hash = caller.token().hash;
                let TokenLookup::Token(token) = find(&api, &hash) else { return };
                if token.is_expired(api.cluster.feed.now())
                    || !api.cluster.feed.look(|state| caller.keeps_access(&token, state))
                {
                    return;
                }
            }
        }
    }
}

/// The token of `token_file`, as long as the first leader has not committed it.
pub(crate) fn first_token(hash: TokenHash) -> Arc<ApiToken> {
    Arc::new(ApiToken {
        id: TokenId(0),
        name: "first".to_owned(),
        hash: hash.0,
        scopes: [Scope::Admin].into(),
        created_at: Timestamp(0),
        expires_at: None,
        // Its uses are not recorded before it is committed.
        last_used_at: Some(Timestamp(u64::MAX)),
        version: 0,
        owner: None,
        session: None,
    })
}

fn refuse(api: &Api, from: IpAddr, why: AuthFailure, token: Option<Arc<ApiToken>>, message: &str) -> Response {
    let consequence = api.failures.note(from, why, Instant::now());
    if consequence.record {
        let status = StatusCode::UNAUTHORIZED.as_u16();
        api.audit.record_denied(DeniedRequest { from, token, why: why.name(), status });
    }
    if let Some(wait) = consequence.wait {
        return too_many(from, wait);
    }
    let mut answer = ApiError::new(ErrorCode::Unauthorized, message).into_response();
    answer.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    answer
}

fn too_many(from: IpAddr, wait: Duration) -> Response {
    // Rounded up, so that the client does not try again too early.
    let seconds = wait.as_secs() + 1;
    let message = format!(
        "too many wrong tokens came from {from}; for {seconds} s, only valid tokens that Pontoon generated (`pontoon token \
         create`) are accepted from there. Check your token, and `pontoon audit` for the refused requests"
    );
    let mut answer = ApiError::new(ErrorCode::TooManyFailures, message).into_response();
    answer.headers_mut().insert(RETRY_AFTER, HeaderValue::from(seconds));
    answer
}

/// The token in the request's headers.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_file_needs_a_token() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        assert!(matches!(TokenHash::load(&path), Err(ControllerError::TokenFile { .. })));
        fs::write(&path, "short\n").unwrap();
        assert!(matches!(TokenHash::load(&path), Err(ControllerError::Token { .. })));
        fs::write(&path, "long enough to be one\n").unwrap();
        assert_eq!(TokenHash::load(&path).unwrap().0, Digest::of(b"long enough to be one"));
    }
}
