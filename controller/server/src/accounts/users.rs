//! What cluster admins do with accounts.

use std::time::Duration;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::accounts::sign_in::INVITATION_PAGE;
use pontoon_api::accounts::{self as api, Invitation, InviteUser, LinkOptions, ResetUser};
use pontoon_api::query::RemoveUserQuery;
use pontoon_core::State;
use pontoon_core::command::{ChangeUser, UserChange};
use pontoon_model::accounts::{Email, Method, User};
use pontoon_model::{Digest, SecretPlace};
use reqwest::Url;

use super::departure::change_roles;
use super::new_secret;
use crate::mail::{self, Mail};
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Query, Snapshot};
use crate::rest::paging::{Paged, Paging};
use crate::rest::{Api, Cluster};

/// A weekend.
const LINK_LIFE: Duration = Duration::from_hours(72);
/// Less than clients wait for the answer.
const MAIL_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn convert(api: &Api, state: &State, user: &User) -> api::User {
    api::User {
        email: user.email.clone(),
        roles: state.roles_of(user),
        groups: user.groups.clone(),
        method: user.subject.as_ref().map(|_| Method::Sso).or(user.password.as_ref().map(|_| Method::Password)),
        invitation_expires_at: user.invitation.map(|link| api.cluster.feed.to_local_time(link.expires_at)),
        recovery_codes: user.totp.as_ref().map(|totp| totp.recovery_codes.len() as u32),
        signed_in_at: user.signed_in_at.map(|at| api.cluster.feed.to_local_time(at)),
    }
}

pub(crate) async fn list(
    Context(api): Context<Api>,
    paging: Paging<api::User>,
    Snapshot(state): Snapshot,
) -> Paged<api::User> {
    paging.page(state.users().map(|user| convert(&api, &state, user)))
}

pub(crate) async fn invite(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    Json(body): Json<InviteUser>,
) -> ApiResult<Applied<Invitation>> {
    let InviteUser { email, roles, link, replace } = body;
    let state = cluster.newest_state().await?;
    let demoted = state.user(&email).filter(|user| !user.can_sign_in() && !roles.includes(&user.roles));
    if let Some(user) = demoted.filter(|_| !replace) {
        return Err(ApiError::conflict(format!(
            "{email} has roles that this invitation would remove ({}); name those too, or add --replace",
            user.roles
        )));
    }
    make_link(&cluster, &caller, email, link, |invitation, ttl| UserChange::Invite { invitation, ttl, roles }).await
}

pub(crate) async fn reset(
    Context(api): Context<Api>,
    caller: Caller,
    Path(email): Path<Email>,
    Json(ResetUser { totp, link }): Json<ResetUser>,
) -> ApiResult<Applied<Invitation>> {
    let change = |invitation, ttl| UserChange::Reset { invitation, ttl, totp };
    make_link(&api.cluster, &caller, email, link, change).await
}

async fn make_link(
    cluster: &Cluster,
    caller: &Caller,
    email: Email,
    options: LinkOptions,
    change: impl FnOnce(Digest, Duration) -> UserChange,
) -> ApiResult<Applied<Invitation>> {
    let state = cluster.newest_state().await?;
    let server = options.mail.then(|| smtp_server(cluster, &state)).transpose()?;
    let (code, ttl) = (new_secret(), options.ttl_seconds.map_or(LINK_LIFE, Duration::from_secs));
    let command = ChangeUser { email: email.clone(), change: change(Digest::of(code.as_bytes()), ttl) };
    let roles = match &command.change {
        UserChange::Invite { roles, .. } => Some(roles.clone()),
        _ => state.user(&email).map(|user| user.roles.clone()),
    };
    let (_, index) = cluster.propose(Key::none().sent_by(caller), command).await?;
    let address = state.edge().dashboard().map(ToString::to_string).unwrap_or_default();
    let (link, mut mail_error) = (format!("{address}{INVITATION_PAGE}?code={code}"), None);
    if let Some(server) = server {
        let (sender, hours) = (caller.user().map_or("An admin", Email::as_str), ttl.as_secs().div_ceil(3600));
        let body = format!(
            "{sender} has sent you a link to set up your account:\n\n{link}\n\nIt works once, and expires within {hours} h.\n"
        );
        let mail =
            Mail { id: new_secret(), to: Some(email.to_string()), subject: format!("Your account at {address}"), body };
        mail_error = mail::send(&server, mail, MAIL_TIMEOUT).await.err();
    }
    Ok(Applied { index, body: Invitation { email, link, ttl_seconds: ttl.as_secs(), roles, mail_error } })
}

fn smtp_server(cluster: &Cluster, state: &State) -> ApiResult<Url> {
    if state.edge().dashboard().is_none() {
        return Err(ApiError::conflict(
            "the link in an e-mail needs an address for the dashboard; run `pontoon dashboard on` first",
        ));
    }
    for (name, hook) in state.webhooks().into_iter().flat_map(|row| &row.hooks) {
        let url = cluster.sealing.open_one(&SecretPlace::Webhook { name: name.clone() }, &hook.url)?;
        if let Some(url) = url.parse().ok().filter(mail::is_mail) {
            return Ok(url);
        }
    }
    Err(ApiError::conflict(
        "the cluster knows no SMTP server; add one for alerts (see `pontoon webhook create --help`), or send the link yourself",
    ))
}

pub(crate) async fn change(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(email): Path<Email>,
    Json(body): Json<api::ChangeUser>,
) -> ApiResult<Applied<Changed>> {
    change_roles(&cluster, &caller, key, ChangeUser { email, change: UserChange::SetAdmin(body.admin) }).await
}

pub(crate) async fn remove(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Path(email): Path<Email>,
    Query(RemoveUserQuery { force }): Query<RemoveUserQuery>,
) -> ApiResult<Applied<Changed>> {
    let change = UserChange::Remove { force: force && caller.user().is_none() };
    change_roles(&api.cluster, &caller, key, ChangeUser { email, change }).await
}
