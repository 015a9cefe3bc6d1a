//! Tells balancers who a browser is, for apps that are only for members.

use axum::extract::State as Context;
use pontoon_api::accounts::sign_in::EnterApp;
use pontoon_core::State;
use pontoon_kit::signing::SigningKeys;
use pontoon_model::accounts::Ticket;
use pontoon_model::{AppName, SecretPlace};
use reqwest::Url;

use super::own::signed_in;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Snapshot};

pub(crate) async fn issue(
    Context(api): Context<Api>,
    caller: Caller,
    Snapshot(state): Snapshot,
    Json(EnterApp { url, challenge }): Json<EnterApp>,
) -> ApiResult<Json<String>> {
    let user = signed_in(&api.cluster, &caller)?;
    let may_enter = |app: &AppName| state.edge().access_of(app).0.members && caller.can_read(app);
    let url = Url::parse(&url).ok().filter(|url| {
        is_of_balancers(&state, url) && apps_at(&state, url.host_str().unwrap_or_default()).iter().any(may_enter)
    });
    let url = url.ok_or_else(|| {
        ApiError::forbidden(format!(
            "this address belongs to no app that {} may sign in to; ask an admin of its project to add you",
            user.email
        ))
    })?;
    let ticket = Ticket {
        session: caller.token().id,
        secure: url.scheme() == "https",
        host: url.host_str().unwrap_or_default(),
        challenge,
    };
    let key = state.edge().keys().and_then(|row| row.keys.first());
    let key = key.map(|key| api.cluster.sealing.open_one(&SecretPlace::EdgeKeys, key)).transpose()?;
    let signature = SigningKeys::derive(key.as_deref(), Ticket::PURPOSE).sign(ticket.signed_text().as_bytes());
    let signature = signature.ok_or_else(|| ApiError::unavailable("the balancers have no key yet; try again"))?;
    let (origin, query) =
        (url.origin().ascii_serialization(), url.query().map(|query| format!("?{query}")).unwrap_or_default());
    Ok(Json(format!("{origin}{}/{}.{signature}{}{query}", Ticket::REDEEMED_AT, ticket.session.0, url.path())))
}

/// Another port of the same host could be the TCP port of any app, which would get the ticket.
fn is_of_balancers(state: &State, url: &Url) -> bool {
    match (url.scheme(), url.port()) {
        ("http" | "https", None) => true,
        ("http", Some(port)) => state.balancers().any(|balancer| balancer.listen.port() == port),
        ("https", Some(port)) => state.edge().dashboard().is_some_and(|address| address.port == port),
        _ => false,
    }
}

fn apps_at(state: &State, host: &str) -> Vec<AppName> {
    let wildcard = host.find('.').map(|dot| format!("*{}", &host[dot..])).unwrap_or_default();
    let domains = state.edge().domains_at(host).chain(state.edge().domains_at(&wildcard));
    domains.map(|row| row.app.clone()).chain(state.owner_of_default_host(host)).collect()
}
