//! Services: apps whose manifest has `[service]`.

pub(crate) mod collations;
pub(crate) mod create;
mod extensions;
pub(crate) mod handlers;
pub(crate) mod import;
pub(crate) mod password;
pub(crate) mod problems;
mod recipes;
pub(crate) mod scripts;
pub(crate) mod update;
pub(crate) mod urls;

use std::collections::BTreeMap;

use pontoon_api::data::services::{Attachment, Service, lacks_reader};
use pontoon_api::states::ServiceState;
use pontoon_core::State;
use pontoon_core::data::replication::Members;
use pontoon_model::{AppName, Link, ReplicationRow, Runtime, ServiceSettings};
use pontoon_proto::ReportedUsage;

use super::replication;
use super::volumes::describe::last_snapshot;
use crate::apps::env;
use crate::rest::Cluster;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::params::find_app;

fn find(state: &State, name: &AppName) -> ApiResult<Service> {
    service(state, name, &[]).ok_or_else(|| no_such_service(name))
}

fn no_such_service(name: &AppName) -> ApiError {
    ApiError::not_found(format!("there is no service {name}; see `pontoon db list`"))
}

fn service(state: &State, name: &AppName, usage: &[ReportedUsage]) -> Option<Service> {
    let ServiceSettings { kind, variable, connect, promote, supports, .. } = state.service(name)?.clone();
    let attachment = |(app, name, link): (&AppName, &String, &Link)| {
        Some(Attachment {
            app: app.clone(),
            link: name.clone(),
            variable: link.variable.clone()?,
            read_only: link.read_only,
        })
    };
    Some(Service {
        name: name.clone(),
        kind,
        version: state.postgres_version(name),
        state: state_of(state, name),
        host: state.volumes_of(name).map(|row| row.host.clone()),
        variable,
        connect,
        attached: state.links_to(name).filter_map(attachment).collect(),
        supports_standby: promote.is_some() && state.replication_of(name).is_none(),
        supports,
        standby: state.standby_of(name).cloned(),
        standby_of: state.primary_of(name).cloned(),
        replaced: state.is_former_primary(name),
        last_backup: last_snapshot(state, name),
        replication: replication::describe::replication(state, name, usage),
    })
}

pub(crate) fn state_of(state: &State, name: &AppName) -> ServiceState {
    let Some(app) = state.app(name) else { return ServiceState::Stopped };
    let Some(process) = state.live_release(name).and_then(|release| release.main_process()) else {
        let is_building = state
            .builds()
            .any(|build| build.app == *name && !matches!(build.state, pontoon_model::BuildState::Ended { .. }));
        return if is_building || app.deployment.is_some() { ServiceState::Creating } else { ServiceState::Failed };
    };
    if let Some(row) = state.replicated(name).filter(|_| app.scale_of(process).count.total() > 0) {
        let members = Members { state, row };
        return if members.is_serving() || (row.is_default && members.is_adopting()) {
            ServiceState::Ready
        } else {
            ServiceState::Waiting
        };
    }
    match state.servos_of(name).filter(|servo| servo.process == *process).min_by_key(|servo| servo.desired) {
        Some(servo) => state.servo_word(servo).into(),
        None if app.scale_of(process).count.total() == 0 => ServiceState::Stopped,
        None => ServiceState::Waiting,
    }
}

/// The value of an attachment's variable. `name` is that of the link.
pub(crate) fn url_of(cluster: &Cluster, state: &State, name: &str, link: &Link) -> ApiResult<String> {
    let service = &link.app;
    let user = variable_of(cluster, state, service, ServiceSettings::USER)?;
    let settings = settings_of(state, service)?.with_user(user.as_deref());
    let password = password_of(cluster, state, service)?;
    let url = match link.read_only {
        true => settings.read_only_url(name, &password).ok_or_else(|| ApiError::conflict(lacks_reader(service)))?,
        false => settings.url_for(name, &password),
    };
    Ok(if link.read { ReplicationRow::read_url(&url) } else { url })
}

pub(super) fn settings_of<'a>(state: &'a State, name: &AppName) -> ApiResult<&'a ServiceSettings> {
    state.service(name).ok_or_else(|| no_such_service(name))
}

fn password_of(cluster: &Cluster, state: &State, name: &AppName) -> ApiResult<String> {
    let variable = ServiceSettings::PASSWORD;
    variable_of(cluster, state, name, variable)?
        .ok_or_else(|| ApiError::conflict(format!("{name} has no {variable}; set it with `pontoon env set`")))
}

fn variable_of(cluster: &Cluster, state: &State, name: &AppName, variable: &str) -> ApiResult<Option<String>> {
    let sealed = find_app(state, name)?.env.get(variable);
    Ok(sealed.map(|sealed| cluster.sealing.open_one(&env::place(name, variable), sealed)).transpose()?)
}

/// The variables that a standby shares with its primary.
fn credentials_of(cluster: &Cluster, state: &State, name: &AppName) -> ApiResult<BTreeMap<String, String>> {
    let mut found = BTreeMap::from([(ServiceSettings::PASSWORD.to_owned(), password_of(cluster, state, name)?)]);
    for variable in [ServiceSettings::USER, ServiceSettings::PREVIOUS_PASSWORD, ServiceSettings::REPLICATION_PASSWORD] {
        found.extend(variable_of(cluster, state, name, variable)?.map(|value| (variable.to_owned(), value)));
    }
    Ok(found)
}

fn random_password() -> String {
    format!("{:032x}", rand::random::<u128>())
}

fn runtime_of<'a>(state: &'a State, name: &AppName) -> Option<&'a Runtime> {
    state.live_release(name)?.settings.runtime.as_ref()
}
