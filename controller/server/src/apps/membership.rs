//! Puts apps into projects.

use std::collections::BTreeMap;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::projects::{MoveApp, ProjectChanged};
use pontoon_core::State;
use pontoon_core::command::{AddToProject, CreateApp};
use pontoon_core::state::host_names::default_host_of;
use pontoon_model::CollectMap;
use pontoon_model::accounts::Role;
use pontoon_model::{AppName, ProjectName, Scope, Secret, SecretPlace};

use super::env;
use crate::accounts::departure;
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::state_at;
use crate::rest::extract::{Json, Key, Path};

/// The project for a new app, if the caller may create one there. `None` is `default`.
pub(crate) fn project_for(caller: &Caller, wanted: Option<ProjectName>) -> ApiResult<Option<ProjectName>> {
    let project = match (wanted, &caller.administered()[..]) {
        (Some(project), _) => project,
        (None, []) => ProjectName::of_other_apps(),
        (None, [only]) => ProjectName::clone(only),
        (None, several) => {
            let names = Vec::from_iter(several.iter().map(|name| name.as_str())).join(", ");
            return Err(ApiError::invalid(format!(
                "say which of your projects it belongs to ({names}): add --project to `pontoon app create` or `pontoon db create`"
            )));
        }
    };
    caller.check_role(&project, Role::Admin)?;
    if project == ProjectName::of_other_apps() {
        return caller.check_admin(&format!(", as {project} has no quota")).map(|()| None);
    }
    Ok(Some(project))
}

/// A new app gets the data that is kept under its name, and the requests for its host name. Neither may be another project's.
pub(crate) fn check_name(state: &State, caller: &Caller, name: &AppName) -> ApiResult<()> {
    let is_used = state.app(name).is_some() || state.has_data(name) || state.group_named(name).is_some();
    let host = default_host_of(state, name);
    let is_project = state.project(&name.into()).is_some_and(|project| !caller.can_read_project(project));
    if (is_used && !caller.can_change(name))
        || is_project
        || state.edge().domains_at(&host).any(|row| !caller.can_read(&row.app))
    {
        return Err(ApiError::conflict(format!("the name {name} is taken; choose another")));
    }
    Ok(())
}

/// Returns the index of the change.
pub(crate) async fn create(
    cluster: &Cluster,
    caller: &Caller,
    key: Key,
    (app, project): (&AppName, Option<ProjectName>),
) -> ApiResult<u64> {
    let Some(project) = project_for(caller, project)? else {
        return Ok(cluster.propose(key, CreateApp { name: app.clone() }).await?.1);
    };
    let command = |state: &State| {
        check_name(state, caller, app)?;
        let env = shared_variables(cluster, state, &project, app)?;
        Ok(AddToProject { project: project.clone(), app: app.clone(), create: true, env, keep: false })
    };
    Ok(cluster.propose_sealed(key, command).await?.1)
}

pub(crate) async fn move_app(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(app): Path<AppName>,
    Json(MoveApp { project, keep }): Json<MoveApp>,
) -> ApiResult<Applied<ProjectChanged>> {
    let command = |state: &State| {
        let env = shared_variables(&cluster, state, &project, &app)?;
        Ok(AddToProject { project: project.clone(), app: app.clone(), create: false, env, keep })
    };
    let before = cluster.newest_state().await?;
    let mut applied: Applied<Changed> = cluster.propose_sealed(key, command).await?.into();
    let after = state_at(&cluster.feed, applied.index).await?;
    applied.body.notes = [taken_along(&before, &after, &app), departure::notes(&caller, &before, &after)].concat();
    with_restarts(&cluster, &before, &project, applied).await
}

/// What still ties a moved app to other projects, and what has changed for it.
fn taken_along(before: &State, after: &State, name: &AppName) -> Vec<String> {
    let Some((old, new)) = before.app(name).zip(after.app(name)).filter(|(old, new)| old.project != new.project) else {
        return Vec::new();
    };
    let (from, to, mut notes) = (old.project_name(), new.project_name(), Vec::new());
    if !old.shared_env.is_empty() {
        notes.push(format!(
            "{name} keeps the values that {from} has for {}",
            pontoon_source::listed(&Vec::from_iter(&old.shared_env))
        ));
    }
    let links = after
        .links_of(name)
        .map(|(_, link)| (name, &link.app))
        .chain(after.links_to(name).map(|(user, ..)| (user, name)));
    let across = links.filter(|(user, target)| after.are_apart(user, target));
    notes.extend(
        across.map(|(user, target)| format!("{user} keeps its link to {target}, which is now in another project")),
    );
    let is_for_app = |scope: &Scope| scope.app() == Some(name);
    let tokens = after.api_tokens().filter(|token| token.owner.is_none() && token.scopes.iter().any(is_for_app));
    notes.extend(tokens.map(|token| format!("the token {} ({}) still deploys {name}", token.id, token.name)));
    let [had, has] = [before, after].map(|state| state.wall_of(name).map(|wall| wall.allowed));
    if has.is_some_and(|has| had.is_none_or(|had| !had.is_subset(&has))) {
        notes.push(format!(
            "{name} no longer reaches its host and private networks; `pontoon project network {to} --allow …` lets it"
        ));
    }
    if old.project.is_some() && old.live.is_some() {
        notes.push(format!("the members of {to} can read its own variables, its data, its logs and its builds"));
    }
    notes
}

/// The answer to a change that may have restarted apps of a project.
pub(crate) async fn with_restarts(
    cluster: &Cluster,
    before: &State,
    project: &ProjectName,
    Applied { index, body: changed }: Applied<Changed>,
) -> ApiResult<Applied<ProjectChanged>> {
    let after = state_at(&cluster.feed, index).await?;
    let is_own = |app: &AppName| after.app(app).is_some_and(|row| row.project_name() == *project);
    let started = after.deployments().filter(|row| is_own(&row.app) && before.deployment(row.id).is_none());
    let restarted = started.map(|row| (row.app.clone(), row.id)).collect_map();
    Ok(Applied { index, body: ProjectChanged { changed, restarted, overridden: BTreeMap::new() } })
}

/// Sealed for the app.
pub(crate) fn shared_variables(
    cluster: &Cluster,
    state: &State,
    project: &ProjectName,
    app: &AppName,
) -> ApiResult<BTreeMap<String, Secret>> {
    let shared = state
        .project(project)
        .into_iter()
        .flat_map(|row| row.variables.iter().filter(|(name, _)| row.shared.contains(*name)));
    let copy = |(name, value): (&String, &Secret)| {
        let value =
            cluster.sealing.open_one(&SecretPlace::Project { project: project.clone(), name: name.clone() }, value)?;
        let known = state.app(app).and_then(|row| row.env.get(name));
        Ok((name.clone(), cluster.sealing.seal_like(state.trust(), &env::place(app, name), &value, known)?))
    };
    shared.map(copy).try_collect_map()
}
