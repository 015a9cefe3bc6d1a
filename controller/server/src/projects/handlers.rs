//! Projects, their variables and their grants.

use std::collections::BTreeMap;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::apps::Lock;
use pontoon_api::projects::{ChangeProject, NamedProject, Project, ProjectChanged};
use pontoon_api::query::DestroyProjectQuery;
use pontoon_core::{State, check_env_value, command};
use pontoon_model::accounts::Role;
use pontoon_model::{self as model, ProjectName};

use super::convert;
use super::variables::{sealed, variables};
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Query, Snapshot, state_at};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::find_project;
use crate::rest::{Api, Cluster};

pub(crate) async fn list(
    Context(api): Context<Api>,
    caller: Caller,
    paging: Paging<Project>,
    Snapshot(state): Snapshot,
) -> Paged<Project> {
    let waiting = api.wait_reasons.by_app(&state);
    let rows = state
        .projects()
        .filter(|row| caller.can_read_project(row))
        .map(|row| convert::project(&state, row, &waiting, &caller));
    let others = Some(convert::other_apps(&state, &caller)).filter(|others| !others.services.is_empty());
    let mut all: Vec<Project> = rows.chain(others).collect();
    all.sort_by(|one, other| one.name.cmp(&other.name));
    paging.page(all)
}

pub(crate) async fn show(
    Context(api): Context<Api>,
    caller: Caller,
    Path(name): Path<ProjectName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<Project>> {
    if name == ProjectName::of_other_apps() {
        return Ok(Json(convert::other_apps(&state, &caller)));
    }
    if !state.project(&name).is_some_and(|row| caller.can_read_project(row)) {
        caller.check_role(&name, Role::Viewer)?;
    }
    Ok(Json(convert::project(&state, find_project(&state, &name)?, &api.wait_reasons.by_app(&state), &caller)))
}

pub(crate) async fn change(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(name): Path<ProjectName>,
    Json(body): Json<ChangeProject>,
) -> ApiResult<Applied<ProjectChanged>> {
    if !body.grant.is_empty() || !body.revoke.is_empty() {
        caller.check_admin("")?;
    }
    body.set.iter().try_for_each(|(name, value)| check_env_value(name, value))?;
    pontoon_source::compose::check_choices(&body.addresses).map_err(|why| ApiError::invalid(why.to_string()))?;
    let change = |state: &State| {
        caller.check_project(state, &name)?;
        state.project(&name).map_or(Ok(()), |project| check_public_services(project, &body.addresses))?;
        if body.set.is_empty() && body.grant.is_empty() {
            find_project(state, &name)?;
        }
        let set = sealed(&cluster, state, &name, &body.set)?.into_iter().map(|(name, value)| (name, Some(value)));
        let variables = set.chain(body.unset.iter().map(|name| (name.clone(), None))).collect();
        let copies = sharing(state, &name).map(|app| {
            caller.check_app(&app.name, Role::Developer)?;
            Ok((app.name.clone(), crate::apps::env::sealed(&cluster, state, &app.name, &body.set)?))
        });
        Ok(command::ChangeProject {
            copies: copies.collect::<ApiResult<_>>()?,
            project: name.clone(),
            variables,
            grant: body.grant.clone(),
            revoke: body.revoke.clone(),
            lock: None,
            addresses: body.addresses.clone(),
        })
    };
    let before = cluster.newest_state().await?;
    let Applied { index, body: changed } = cluster.propose_sealed(key, change).await?.into();
    let after = state_at(&cluster.feed, index).await?;
    let mut answer = ProjectChanged { changed, restarted: BTreeMap::new(), overridden: BTreeMap::new() };
    for app in sharing(&after, &name) {
        let started = after.deployments().filter(|row| row.app == app.name && before.deployment(row.id).is_none());
        answer.restarted.extend(started.map(|row| (app.name.clone(), row.id)));
        let own = body
            .set
            .keys()
            .chain(&body.unset)
            .filter(|key| app.env.contains_key(*key) && !app.shared_env.contains(*key));
        own.for_each(|key| answer.overridden.entry(app.name.clone()).or_default().push(key.clone()));
    }
    Ok(Applied { index, body: answer })
}

/// The next deploy would drop a choice for a service that the file lacks. Before the first one, none is known.
fn check_public_services(project: &model::Project, choices: &model::AddressChoices) -> ApiResult<()> {
    let is_unknown = |name: &&String| !name.is_empty() && !project.services.contains_key(*name);
    let unknown = choices.public.iter().map(|choice| &choice.service).find(is_unknown);
    let Some(name) = unknown.filter(|_| !project.services.is_empty()) else { return Ok(()) };
    let known = Vec::from_iter(project.services.keys().map(String::as_str)).join(", ");
    Err(ApiError::invalid(format!("there is no service {name:?}; the project has {known}. Deploy a new one first")))
}

/// The apps that get the project's variables.
fn sharing<'a>(state: &'a State, project: &'a ProjectName) -> impl Iterator<Item = &'a model::App> {
    state.apps_in(project).map(|app| &**app).filter(|app| state.takes_shared_variables(app))
}

pub(crate) async fn create(
    Context(api): Context<Api>,
    key: Key,
    Json(NamedProject { project }): Json<NamedProject>,
) -> ApiResult<Applied<Changed>> {
    api.cluster.change(key, command::CreateProject { project, copy: None }).await
}

pub(crate) async fn lock(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(project): Path<ProjectName>,
    Json(Lock { locked }): Json<Lock>,
) -> ApiResult<Applied<Changed>> {
    caller.check_role(&project, Role::Admin)?;
    cluster.change(key, command::ChangeProject::lock(project, locked)).await
}

pub(crate) async fn set_quota(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(project): Path<ProjectName>,
    Json(quota): Json<model::Quota>,
) -> ApiResult<Applied<ProjectChanged>> {
    let before = cluster.newest_state().await?;
    let applied = cluster.change(key, command::SetQuota { project: project.clone(), quota }).await?;
    crate::apps::membership::with_restarts(&cluster, &before, &project, applied).await
}

pub(crate) async fn env(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    Path(name): Path<ProjectName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<BTreeMap<String, String>>> {
    caller.check_project_if_any(&state, &name)?;
    find_project(&state, &name)?;
    variables(&cluster, &state, &name).map(Json)
}

pub(crate) async fn cancel(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(project): Path<ProjectName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Applied<Changed>> {
    caller.check_project(&state, &project)?;
    find_project(&state, &project)?;
    cluster.change(key, command::CancelProjectDeploy { project }).await
}

pub(crate) async fn destroy(
    Context(api): Context<Api>,
    key: Key,
    Path(project): Path<ProjectName>,
    Query(DestroyProjectQuery { volumes }): Query<DestroyProjectQuery>,
) -> ApiResult<Applied<Changed>> {
    if project == ProjectName::of_other_apps() {
        return Err(ApiError::invalid(format!(
            "the apps of {project} are destroyed one by one, with `pontoon app remove`"
        )));
    }
    api.cluster.change(key, command::DestroyProject { project, volumes }).await
}
