//! API tokens: create, list, revoke.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::{CreateToken, CreatedToken, Token};
use pontoon_consensus::StateFeed;
use pontoon_core::command;
use pontoon_kit::pki::new_api_token;
use pontoon_model::TokenAccess;
use pontoon_model::accounts::Role;
use pontoon_model::{ApiToken, Scope};

use crate::rest::auth::TokenHash;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{CaughtUp, Json, Key, Path, Snapshot, state_at};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::parse_id;
use crate::rest::{Api, Cluster};

const FIRST_TOKEN_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn own(Context(cluster): Context<Cluster>, caller: Caller, _: CaughtUp) -> Json<Token> {
    Json(convert(&cluster.feed, caller.token()))
}

pub(crate) async fn list(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    paging: Paging<Token>,
    Snapshot(state): Snapshot,
) -> Paged<Token> {
    let shown = state.api_tokens().filter(|token| token.session.is_none() && manages(&caller, token));
    paging.page(shown.map(|token| convert(&cluster.feed, token)))
}

/// Whether the caller may see and revoke a token or session.
pub(crate) fn manages(caller: &Caller, token: &ApiToken) -> bool {
    caller.is_admin() || caller.user().is_some_and(|user| token.owner.as_ref() == Some(user))
}

pub(crate) async fn create(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Json(body): Json<CreateToken>,
) -> ApiResult<impl IntoResponse> {
    if body.scopes.is_empty() {
        return Err(ApiError::invalid("give a token 1 to 20 scopes"));
    }
    for scope in &body.scopes {
        let role = if scope.access() == Some(TokenAccess::Read) { Role::Viewer } else { Role::Developer };
        scope.app().into_iter().try_for_each(|app| caller.check_app(app, role))?;
        scope.project().into_iter().try_for_each(|project| caller.check_role(project, role))?;
    }
    until_first_is_committed(&api).await;
    let token = new_api_token();
    let hash = TokenHash::of(&token).digest();
    let name = body.name.unwrap_or_else(|| default_name(&body.scopes));
    let ttl = body.ttl_seconds.map(Duration::from_secs);
    let command = command::CreateApiToken { hash, name, scopes: body.scopes, ttl };
    let (_, index) = match caller.user().cloned() {
        Some(email) => {
            api.cluster
                .propose(key, command::ChangeUser { email, change: command::UserChange::CreateToken(command) })
                .await?
        }
        None => api.cluster.propose(key, command).await?,
    };
    let state = state_at(&api.cluster.feed, index).await?;
    // An earlier request with this idempotency key created a token with another secret.
    let row = state.api_token_of(&hash).ok_or_else(|| {
        ApiError::conflict(
            "a token was already created with this Idempotency-Key, and tokens are shown only once; revoke that one (`pontoon token \
             list` shows it) and create another",
        )
    })?;
    Ok(Applied { index, body: CreatedToken { index, token, row: convert(&api.cluster.feed, row) } })
}

/// Right after a cluster's first start, its leader still stores the token of `token_file`, which must be the first.
async fn until_first_is_committed(api: &Api) {
    let mut feed = api.cluster.feed.clone();
    let waiting = async {
        while feed.look(|state| !state.has_api_tokens()) {
            feed.changed().await;
        }
    };
    if api.first_token().is_some() {
        // After that, the answer says what is missing.
        let _ = tokio::time::timeout(FIRST_TOKEN_TIMEOUT, waiting).await;
    }
}

pub(crate) async fn revoke(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(token): Path<String>,
) -> ApiResult<impl IntoResponse> {
    let id = parse_id(&token)?;
    let is_own =
        |state: &pontoon_core::State| state.api_tokens().any(|token| token.id == id && manages(&caller, token));
    if !caller.is_admin() && !cluster.feed.look(is_own) {
        return Err(ApiError::not_found(format!(
            "you have no token or session {id}; see `pontoon token list` and `pontoon session list`"
        )));
    }
    cluster.change(key, command::RevokeApiToken { id }).await
}

fn default_name(scopes: &std::collections::BTreeSet<Scope>) -> String {
    let mut name = scopes.iter().map(Scope::to_string).collect::<Vec<_>>().join(" ");
    // Scopes are ASCII.
    name.truncate(ApiToken::MAX_NAME);
    name.trim_end().to_owned()
}

fn convert(feed: &StateFeed, token: &Arc<ApiToken>) -> Token {
    // The token of `token_file` has a placeholder here until it is committed.
    let last_used_at = token.last_used_at.filter(|at| at.0 < u64::MAX).map(|at| at.0);
    Token {
        id: token.id,
        user: token.owner.clone(),
        name: token.name.clone(),
        scopes: token.scopes.clone(),
        created_at: feed.to_local_time(token.created_at),
        expires_at: token.expires_at.map(|at| feed.to_local_time(at)),
        last_used_at,
        expired: token.is_expired(feed.now()),
    }
}
