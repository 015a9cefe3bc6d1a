//! Automatic certificates: settings of the ACME directory and the state of orders.

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::Changed;
use pontoon_api::traffic::acme::{Acme, HostName, RetryOrders, SetAcme};
use pontoon_core::traffic::certificates;
use pontoon_core::{Command, command};
use pontoon_model::{AcmeSettings, ExternalAccount, Secret, SecretPlace};

use super::describe::{named, now};
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Snapshot};
use crate::rest::{Api, Cluster};

/// Largest number of orders that one request retries, in one log entry.
const MAX_RETRIED: usize = 500;

pub(crate) async fn show(Context(api): Context<Api>, Snapshot(state): Snapshot) -> Json<Acme> {
    let row = state.acme().row();
    let settings = row.map(|row| &row.settings);
    let names = certificates::hosts(&state, now(), api.acme_by_dns).into_iter();
    Json(Acme {
        on: row.is_some(),
        directory: settings.map(|settings| settings.directory.clone()),
        email: settings.map(|settings| settings.email.clone()).filter(|email| !email.is_empty()),
        private_authority: settings.is_some_and(|settings| settings.authority.is_some()),
        eab_kid: settings.and_then(|settings| settings.external.as_ref()).map(|external| external.kid.clone()),
        except: settings.map(|settings| settings.except.iter().cloned().collect()).unwrap_or_default(),
        account: row.and_then(|row| row.account.as_ref()).map(|account| account.url.clone()),
        error: row.and_then(|row| row.trouble.as_ref()).map(|trouble| trouble.error.clone()),
        names: names.map(|host| HostName { certificate: named(&host), host: host.host }).collect(),
    })
}

pub(crate) async fn set(
    Context(cluster): Context<Cluster>,
    key: Key,
    Json(body): Json<SetAcme>,
) -> ApiResult<impl IntoResponse> {
    let current = cluster.feed.look(|state| Some(state.acme().row()?.settings.clone()));
    let kept = match (body.agree_tos, current.filter(|_| body.directory.is_none())) {
        (true, _) => None,
        (false, Some(current)) => Some(current),
        (false, None) => {
            return Err(ApiError::invalid(
                "an authority issues certificates only if its terms of service are accepted: read them, then set \
                 agree_tos",
            ));
        }
    };
    let external = match (body.eab_kid, body.eab_hmac) {
        (Some(kid), Some(hmac)) => Some(ExternalAccount { kid, hmac: Secret(hmac) }),
        (None, None) => None,
        _ => return Err(ApiError::invalid("eab_kid and eab_hmac belong together; give both or none")),
    };
    let except = body.except.iter().map(|host| host.trim_end_matches('.').to_ascii_lowercase()).collect();
    let directory = body.directory.unwrap_or_else(|| AcmeSettings::LETS_ENCRYPT.to_owned());
    let mut settings = AcmeSettings { directory, email: body.email, authority: body.authority, external, except };
    crate::traffic::acme::check(&settings).map_err(ApiError::invalid)?;
    if let Some(external) = &mut settings.external {
        let state = cluster.state_to_seal_by().await?;
        let place = SecretPlace::AcmeExternal { kid: external.kid.clone() };
        external.hmac = cluster.sealing.seal(state.trust(), &place, &external.hmac.0)?;
    }
    if let Some(kept) = kept {
        settings = amended(kept, settings);
    }
    cluster.change(key, command::SetAcme { settings: Some(settings) }).await
}

/// `kept` with what a request names. Its authority stays, and with it the consent to its terms.
fn amended(kept: AcmeSettings, named: AcmeSettings) -> AcmeSettings {
    AcmeSettings {
        directory: kept.directory,
        email: if named.email.is_empty() { kept.email } else { named.email },
        authority: named.authority.or(kept.authority),
        external: named.external.or(kept.external),
        except: &kept.except | &named.except,
    }
}

pub(crate) async fn end(Context(cluster): Context<Cluster>, key: Key) -> ApiResult<impl IntoResponse> {
    cluster.change(key, command::SetAcme { settings: None }).await
}

pub(crate) async fn retry(
    Context(api): Context<Api>,
    key: Key,
    Json(RetryOrders { host }): Json<RetryOrders>,
) -> ApiResult<impl IntoResponse> {
    let state = api.cluster.feed.snapshot();
    let failed = state.acme().orders().filter(|order| order.trouble.is_some());
    let selected = failed.filter(|order| host.as_ref().is_none_or(|host| order.host == *host));
    let retry = |host: String| Command::from(command::NoteOrder { host, order: None });
    let commands: Vec<Command> = selected.take(MAX_RETRIED).map(|order| retry(order.host.clone())).collect();
    if commands.is_empty() {
        let which =
            host.map_or_else(|| "no order has failed".to_owned(), |host| format!("no order for {host} has failed"));
        return Err(ApiError::invalid(format!("{which}; `pontoon acme show` lists the names and their status")));
    }
    let (_, index) = api.cluster.propose_all(key, commands).await?;
    Ok(Applied { index, body: Changed { index, release: None, deployment: None, operation: None, notes: Vec::new() } })
}
