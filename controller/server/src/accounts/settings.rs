//! The dashboard's address, the identity provider, and what signing in requires.

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::accounts::sign_in::{self as api, ConnectProvider, Dashboard, SetDashboard, SignInSettings};
use pontoon_core::State;
use pontoon_core::command::{ChangeSignIn, SignInChange};
use pontoon_core::traffic::certificates::{self, Ordering};
use pontoon_model::SecretPlace;
use pontoon_model::accounts::{DashboardAddress, IdentityProvider};

use super::sso;
use crate::rest::allowlist::OnThisMachine;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Snapshot};
use crate::rest::{Api, Cluster};

/// Of a URL, a client's id or its secret, in bytes.
const MAX_TEXT: usize = 1_024;

pub(crate) async fn show(Snapshot(state): Snapshot) -> Json<SignInSettings> {
    let settings = state.sign_in_settings().clone();
    let provider = settings.provider.map(
        |IdentityProvider { kind, url, client_id, groups_claim, trust_emails, scopes, .. }| api::IdentityProvider {
            kind,
            url,
            client_id,
            groups_claim: Some(groups_claim),
            trust_emails,
            scopes,
        },
    );
    let (groups, require_sso, require_totp) = (settings.groups, settings.require_sso, settings.require_totp);
    let (redirect_url, allow_from) = (sso::redirect_url(&state), settings.allow_from);
    Json(SignInSettings { provider, redirect_url, groups, require_sso, require_totp, allow_from })
}

pub(crate) async fn change(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    on_machine: Option<axum::Extension<OnThisMachine>>,
    Json(body): Json<api::ChangeSignIn>,
) -> ApiResult<Applied<Changed>> {
    let api::ChangeSignIn { groups, require_sso, require_totp, allow_from } = body;
    if let Some(list) = &allow_from {
        crate::rest::allowlist::check_new(list)?;
        if on_machine.is_none() && !pontoon_model::AddressRange::admit(list, caller.from()) {
            let own = caller.from();
            return Err(ApiError::conflict(format!("this allowlist would lock you out; add your address {own}")));
        }
    }
    let change = SignInChange::Rules { groups, require_sso, require_totp, allow_from };
    super::departure::change_roles(&cluster, &caller, key, ChangeSignIn { change }).await
}

pub(crate) async fn connect(
    Context(api): Context<Api>,
    key: Key,
    Json(body): Json<ConnectProvider>,
) -> ApiResult<Applied<Changed>> {
    let api::IdentityProvider { kind, url, client_id, groups_claim, trust_emails, scopes } = body.provider;
    let (secret, groups_claim) = (body.client_secret.trim(), groups_claim.unwrap_or("groups".into()));
    if [&url, &client_id, secret, &groups_claim]
        .iter()
        .any(|text| !(1..=MAX_TEXT).contains(&text.len()) || text.contains(char::is_control))
    {
        return Err(ApiError::invalid(format!(
            "the URL, the client's id and secret, and the claim must each be one line of 1 to {MAX_TEXT} bytes"
        )));
    }
    let is_scope = |scope: &String| !scope.is_empty() && scope.bytes().all(|byte| byte.is_ascii_graphic());
    if scopes.as_ref().is_some_and(|all| !all.iter().all(is_scope) || all.concat().len() > MAX_TEXT) {
        return Err(ApiError::invalid(format!(
            "each scope must be one word, and all together at most {MAX_TEXT} bytes"
        )));
    }
    let provider =
        IdentityProvider { kind, url, client_id, client_secret: secret.into(), groups_claim, trust_emails, scopes };
    sso::check(&*api.cluster.newest_state().await?, &provider).await?;
    let command = |state: &State| {
        let client_secret = api.cluster.sealing.seal(state.trust(), &SecretPlace::IdentityProvider, secret)?;
        Ok(ChangeSignIn {
            change: SignInChange::Provider(Some(IdentityProvider { client_secret, ..provider.clone() })),
        })
    };
    Ok(api.cluster.propose_sealed(key, command).await?.into())
}

pub(crate) async fn disconnect(Context(cluster): Context<Cluster>, key: Key) -> ApiResult<Applied<Changed>> {
    cluster.change(key, ChangeSignIn { change: SignInChange::Provider(None) }).await
}

pub(crate) async fn dashboard(Context(api): Context<Api>, Snapshot(state): Snapshot) -> Json<Option<Dashboard>> {
    let now = api.cluster.feed.now();
    Json(state.edge().dashboard().map(|address| {
        let host = certificates::host(&state, &address.host, now, api.acme_by_dns);
        Dashboard {
            url: address.to_string(),
            has_certificate: host.shown.is_some_and(|shown| shown.ends > now),
            certificate_error: host.order.and_then(|order| Some(order.trouble.as_ref()?.error.clone())),
        }
    }))
}

pub(crate) async fn set_dashboard(
    Context(api): Context<Api>,
    key: Key,
    Json(body): Json<SetDashboard>,
) -> ApiResult<Applied<Changed>> {
    let (state, now) = (api.cluster.newest_state().await?, api.cluster.feed.now());
    let address = body.address.unwrap_or_else(|| format!("pontoon.{}", state.settings().base_domain));
    let address: DashboardAddress = address.parse().map_err(ApiError::invalid)?;
    let host = certificates::host(&state, &address.host, now, api.acme_by_dns);
    if !body.behind_proxy
        && host.shown.is_none_or(|shown| shown.ends <= now)
        && !matches!(host.ordering, Ordering::At(_))
    {
        return Err(ApiError::conflict(format!(
            "{} has no certificate, and would get none; first turn on automatic certificates with `pontoon acme set`, or add one with \
             `pontoon cert create`",
            address.host
        )));
    }
    api.cluster.change(key, ChangeSignIn { change: SignInChange::Address(Some(address)) }).await
}

pub(crate) async fn end_dashboard(Context(cluster): Context<Cluster>, key: Key) -> ApiResult<Applied<Changed>> {
    cluster.change(key, ChangeSignIn { change: SignInChange::Address(None) }).await
}
