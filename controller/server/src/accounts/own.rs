//! A person's own account and sessions.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::accounts::{Account, ChangePassword, OneTimeCode, Session};
use pontoon_core::State;
use pontoon_core::command::{ChangeUser, RevokeApiToken, UserChange};
use pontoon_model::accounts::{Method, User};

use super::guesses::{Guesses, Limit};
use super::{hash_of_typed, passwords, users};
use crate::access::tokens::manages;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Snapshot, state_at};
use crate::rest::paging::{Paged, Paging};
use crate::rest::{Api, Cluster};

/// A terminal that waits asks every second.
const DEVICE_TIMEOUT: Duration = Duration::from_secs(6);

/// The account of somebody who has signed in with a password or through the provider. A token cannot take an account over.
pub(super) fn signed_in(cluster: &Cluster, caller: &Caller) -> ApiResult<Arc<User>> {
    let is_browser = caller.token().session.as_ref().is_some_and(|session| session.method != Method::Cli);
    let user =
        caller.user().filter(|_| is_browser).and_then(|email| cluster.feed.look(|state| state.user(email).cloned()));
    user.ok_or_else(|| ApiError::forbidden("a token cannot do this; sign out, and sign in with your account"))
}

pub(crate) async fn show(Context(api): Context<Api>, caller: Caller, Snapshot(state): Snapshot) -> Json<Account> {
    let mut user = caller.user().and_then(|email| state.user(email)).map(|user| users::convert(&api, &state, user));
    if let Some(user) = user.as_mut().filter(|_| caller.pending().is_some()) {
        (user.roles, user.groups) = Default::default();
    }
    Json(Account { user, admin: caller.is_admin(), pending: caller.pending() })
}

pub(crate) async fn sign_out(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
) -> ApiResult<Applied<Changed>> {
    if caller.token().session.is_none() {
        return Err(ApiError::forbidden("this is a token and no session; `pontoon token remove` ends it"));
    }
    cluster.change(key, RevokeApiToken { id: caller.token().id }).await
}

pub(crate) async fn sessions(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    paging: Paging<Session>,
    Snapshot(state): Snapshot,
) -> Paged<Session> {
    let now = cluster.feed.now();
    paging.page(state.api_tokens().filter(|token| manages(&caller, token) && !token.is_expired(now)).filter_map(
        |token| {
            let session = token.session.as_ref().filter(|session| !session.needs_code)?;
            Some(Session {
                id: token.id,
                user: token.owner.clone()?,
                client: token.name.clone(),
                method: session.method,
                from: session.from.to_string(),
                created_at: cluster.feed.to_local_time(token.created_at),
                expires_at: cluster.feed.to_local_time(token.expires_at?),
                current: token.id == caller.token().id,
            })
        },
    ))
}

pub(crate) async fn change_password(
    Context(api): Context<Api>,
    Context(guesses): Context<Guesses>,
    caller: Caller,
    key: Key,
    Json(ChangePassword { current, new }): Json<ChangePassword>,
) -> ApiResult<Applied<Changed>> {
    let user = signed_in(&api.cluster, &caller)?;
    let verifying = async {
        let right = passwords::verify(current, user.password.clone(), true).await?;
        right.ok_or_else(|| ApiError::invalid("the current password is wrong; nothing was changed"))
    };
    guesses.limited(&Limit::of_password(&user.email, caller.from(), true), verifying).await?;
    let change = UserChange::SetPassword { hash: passwords::hash(new, &user.email).await?, keep: caller.token().id };
    api.cluster.change(key, ChangeUser { email: user.email.clone(), change }).await
}

/// Succeeds once the terminal has its session.
pub(crate) async fn approve_device(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    Json(body): Json<OneTimeCode>,
) -> ApiResult<Applied<Changed>> {
    let email = &signed_in(&cluster, &caller)?.email;
    let set = |hash| {
        cluster.change(
            Key::none().sent_by(&caller),
            ChangeUser { email: email.clone(), change: UserChange::ApproveDevice(hash) },
        )
    };
    let newest = |state: &State| {
        let sessions = state
            .tokens_of(email)
            .filter(|token| token.session.as_ref().is_some_and(|session| session.method == Method::Cli));
        sessions.map(|token| token.id).max()
    };
    let before = cluster.feed.look(newest);
    let approved = set(Some(hash_of_typed(&body.code))).await?;
    if cluster.until(DEVICE_TIMEOUT, |state| (newest(state) > before).then_some(())).await.is_none()
        && newest(&*state_at(&cluster.feed, set(None).await?.index).await?) <= before
    {
        return Err(ApiError::not_found(
            "no terminal is waiting with this code; check it, or run `pontoon login` again",
        ));
    }
    Ok(approved)
}
