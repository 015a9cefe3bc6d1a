//! Domains and traffic settings of apps, and certificates.

use std::collections::BTreeMap;

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::ErrorCode;
use pontoon_api::query::{AppQuery, DomainQuery};
use pontoon_api::traffic::edge::{
    AddDomain, Certificate, ChangeTraffic, Domain, DomainAdded, PutCertificate, SetBaseDomain, Traffic,
};
use pontoon_core::state::host_names::default_host_of;
use pontoon_core::{State, command};
use pontoon_kit::clock;
use pontoon_model::{self as model, AppName, CertificateOrigin, CollectMap, Digest, SecretPlace, Timestamp};
use serde_json::Value;

use super::acme::consent;
use super::acme::describe::by_host;
use super::domain_rights;
use crate::certificate_chain;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Query, Snapshot};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::find_app;
use crate::rest::{Api, Cluster};

/// Number of tries for a change of settings that conflicts with others.
const TRIES: usize = 5;

pub(crate) async fn domains(
    Context(api): Context<Api>,
    caller: Caller,
    Query(query): Query<AppQuery>,
    paging: Paging<Domain>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<Domain>> {
    let is_selected = caller.selector(&query, &state)?;
    let certificates: BTreeMap<_, _> = by_host(&state, api.acme_by_dns).into_iter().collect_map();
    let shown = state.edge().domains().filter(|row| is_selected(&row.app)).filter_map(|row| {
        Some(Domain {
            domain: row.domain.to_string(),
            app: row.app.clone(),
            added_at: row.added_at.0,
            forwarding: row.forwarding,
            certificate: certificates.get(row.domain.host())?.clone(),
        })
    });
    Ok(paging.page(shown))
}

pub(crate) async fn add_domain(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<AddDomain>,
) -> ApiResult<impl IntoResponse> {
    let domain = parse(&body.domain)?;
    let state = api.cluster.newest_state().await?;
    let command = addition(&state, &caller, &app, &domain)?;
    let consent = consent::given(&state, &caller, &body)?;
    let is_insecure = consent.is_none() && consent::is_lacking(&state, domain.host());
    let already = state.edge().domain(&domain).is_some_and(|row| row.app == app);
    let records = Some(super::records::of_domain(&api, &state, domain.host(), Some(&app)).await);
    let Applied { mut index, body: mut changed } = api.cluster.change(key, command).await?;
    if let Some(command) = consent {
        let failed = |error| format!("{domain} was added, but certificates are still off ({error}); try again");
        let proposed = api.cluster.proposer.propose(command.into()).await;
        (_, index) = proposed.map_err(|error| ApiError::unavailable(failed(error)))?;
    }
    if is_insecure && !caller.is_admin() {
        changed.notes.push(format!("{domain} has no HTTPS until a cluster admin runs `pontoon acme set --agree-tos`"));
    }
    let awaits_consent = is_insecure && caller.is_admin();
    Ok(Applied { index, body: DomainAdded { changed, already, awaits_consent, records } })
}

/// The command that adds a domain, if the caller may give it to `app`.
pub(crate) fn addition(
    state: &State,
    caller: &Caller,
    app: &AppName,
    domain: &model::Domain,
) -> ApiResult<command::AddDomain> {
    domain.check_reachable().map_err(|error| ApiError::invalid(error.to_string()))?;
    domain_rights::check(state, caller, state.owning_project(app).as_ref(), app, domain)?;
    if state.app(app).is_some() && default_host_of(state, app) == domain.host() {
        return Err(ApiError::new(
            ErrorCode::Conflict,
            format!("{} is the default host name of {app}; choose another host name", domain.host()),
        ));
    }
    let near = pontoon_core::rules::domains::projects_near(state, domain);
    Ok(command::AddDomain { app: app.clone(), domain: domain.clone(), near })
}

pub(crate) async fn remove_domain(
    Context(api): Context<Api>,
    key: Key,
    Path(app): Path<AppName>,
    Query(DomainQuery { domain }): Query<DomainQuery>,
) -> ApiResult<impl IntoResponse> {
    api.cluster.change(key, command::RemoveDomain { app, domain: parse(&domain)? }).await
}

pub(crate) async fn set_base_domain(
    Context(api): Context<Api>,
    key: Key,
    Json(SetBaseDomain { base_domain }): Json<SetBaseDomain>,
) -> ApiResult<impl IntoResponse> {
    parse(&base_domain)?.check_base().map_err(|error| ApiError::invalid(error.to_string()))?;
    api.cluster.change(key, command::ChangeSettings { base_domain }).await
}

pub(crate) fn parse(domain: &str) -> ApiResult<model::Domain> {
    domain.parse().map_err(|error: model::InvalidDomain| ApiError::invalid(error.to_string()))
}

pub(crate) async fn traffic(Path(app): Path<AppName>, Snapshot(state): Snapshot) -> ApiResult<Json<Traffic>> {
    find_app(&state, &app)?;
    let (settings, version) = state.edge().traffic_of(&app);
    Ok(Json(Traffic { version, settings }))
}

pub(crate) async fn change_traffic(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(app): Path<AppName>,
    Json(mut changes): Json<ChangeTraffic>,
) -> ApiResult<impl IntoResponse> {
    let given_version = changes.remove("version").map(serde_json::from_value::<u64>).transpose();
    let given_version = given_version.map_err(|_| ApiError::invalid("version must be the number that GET returned"))?;
    if changes.is_empty() {
        return Err(ApiError::invalid("nothing to change: give settings by name"));
    }
    let mut tries = 0;
    loop {
        tries += 1;
        // At least as new as any change that was acknowledged before.
        let state = cluster.newest_state().await?;
        find_app(&state, &app)?;
        let (now, version) = state.edge().traffic_of(&app);
        let traffic = merge(&now, &changes)?;
        let after = Some(given_version.unwrap_or(version));
        let changed = cluster.change(key, command::SetTraffic { app: app.clone(), traffic, after }).await;
        // A request without `version` changes only the settings that it names, whatever the others are, so try again.
        // Not with an idempotency key, which would get the same answer.
        match changed {
            Err(error) if error.is_conflict() && given_version.is_none() && !key.is_given() && tries < TRIES => {}
            changed => return changed,
        }
    }
}

/// Applies `changes` to the settings `now`. Refuses unknown settings and invalid values.
fn merge(now: &model::Traffic, changes: &ChangeTraffic) -> ApiResult<model::Traffic> {
    let fields = |traffic: &model::Traffic| match traffic.fields() {
        Ok(Value::Object(fields)) => Ok(fields),
        Ok(_) => Err(ApiError::unavailable("settings cannot be read here")),
        Err(error) => Err(ApiError::internal(&error)),
    };
    let (mut settings, defaults) = (fields(now)?, fields(&model::Traffic::default())?);
    for (name, value) in changes {
        let Some(default) = defaults.get(name) else {
            let known: Vec<_> = defaults.keys().map(String::as_str).collect();
            return Err(ApiError::invalid(format!(
                "{name:?} is not a setting; the settings are: {}",
                known.join(", ")
            )));
        };
        let value = if value.is_null() { default } else { value };
        settings.insert(name.clone(), value.clone());
        // One by one, so that the error names the wrong one.
        serde_json::from_value::<model::Traffic>(Value::Object(settings.clone()))
            .map_err(|error| ApiError::invalid(format!("{name}: {error}")))?;
    }
    let traffic: model::Traffic =
        serde_json::from_value(Value::Object(settings)).map_err(|error| ApiError::invalid(error.to_string()))?;
    traffic.check().map_err(ApiError::invalid)?;
    Ok(traffic)
}

pub(crate) async fn certificates(
    Context(api): Context<Api>,
    paging: Paging<Certificate>,
    Snapshot(state): Snapshot,
) -> Paged<Certificate> {
    let hosts: BTreeMap<_, _> = by_host(&state, api.acme_by_dns).into_iter().collect_map();
    let all = state.edge().certificates().map(|row| {
        let ordered = (row.origin == CertificateOrigin::Ordered).then(|| hosts.get(row.names.first()?)).flatten();
        let (next, error) = ordered.map(|host| (host.next, host.error.clone())).unwrap_or_default();
        Certificate { next, error, ..to_response(row) }
    });
    paging.page(all)
}

pub(crate) async fn put_certificate(
    Context(cluster): Context<Cluster>,
    key: Key,
    Json(body): Json<PutCertificate>,
) -> ApiResult<impl IntoResponse> {
    let certificate = certificate_chain::parse_uploaded(&body.chain, &body.key, Timestamp(clock::unix_millis()))
        .map_err(|error| ApiError::invalid(error.to_string()))?;
    let body = Certificate { note: certificate_chain::warning(&certificate.chain), ..to_response(&certificate) };
    let place = SecretPlace::Certificate(certificate.fingerprint);
    let change = |state: &State| {
        let known = state.edge().certificate(&certificate.fingerprint).map(|row| &row.key);
        let key = cluster.sealing.seal_like(state.trust(), &place, &certificate.key.0, known)?;
        Ok(command::PutCertificate { certificate: model::Certificate { key, ..certificate.clone() } })
    };
    let (_, index) = cluster.propose_sealed(key, change).await?;
    Ok(Applied { index, body })
}

pub(crate) async fn remove_certificate(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(fingerprint): Path<String>,
) -> ApiResult<impl IntoResponse> {
    let fingerprint: Digest = fingerprint.parse().map_err(ApiError::invalid)?;
    cluster.change(key, command::RemoveCertificate { fingerprint }).await
}

fn to_response(row: &model::Certificate) -> Certificate {
    Certificate {
        fingerprint: row.fingerprint,
        names: row.names.clone(),
        begins: row.begins.0,
        ends: row.ends.0,
        origin: row.origin,
        next: None,
        error: None,
        note: None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_change_names_settings_and_leaves_the_others() {
        let now = model::Traffic { rate: 3, hold_ms: 5, ..model::Traffic::default() };
        let change = |value: Value| serde_json::from_value::<ChangeTraffic>(value).unwrap();
        let made = merge(&now, &change(json!({"affinity": true, "rate": null, "retry_statuses": [502, 500]}))).unwrap();
        let wanted = model::Traffic { affinity: true, rate: 0, retry_statuses: [500, 502].into(), ..now.clone() };
        assert_eq!(made, wanted);
        for (bad, part) in [
            (json!({"colour": 1}), "\"colour\" is not a setting; the settings are: affinity"),
            (json!({"rate": "many"}), "rate: invalid type"),
            (json!({"rate": -1}), "rate: invalid value"),
            (json!({"hold_ms": 60_001}), "hold_ms is 60001"),
        ] {
            let message = merge(&now, &change(bad)).unwrap_err().into_detail().message;
            assert!(message.contains(part), "{part}: {message}");
        }
    }
}
