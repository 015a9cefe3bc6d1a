//! Puts apps into projects.

use std::collections::BTreeMap;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::projects::{NamedProject, ProjectChanged};
use pontoon_core::command::{AddToProject, CreateApp};
use pontoon_core::state::host_names::default_host_of;
use pontoon_core::{State, level};
use pontoon_model::accounts::Role;
use pontoon_model::{AppName, ProjectName, Secret, SecretPlace};

use super::env;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::state_at;
use crate::rest::extract::{Json, Key, Path};
use crate::rest::{Api, Cluster};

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
    cluster.require_level(level::PROJECTS, "a project").await?;
    let command = |state: &State| {
        check_name(state, caller, app)?;
        let env = shared_variables(cluster, state, &project, app)?;
        Ok(AddToProject { project: project.clone(), app: app.clone(), create: true, env })
    };
    Ok(cluster.propose_sealed(key, command).await?.1)
}

pub(crate) async fn move_app(
    Context(api): Context<Api>,
    key: Key,
    Path(app): Path<AppName>,
    Json(NamedProject { project }): Json<NamedProject>,
) -> ApiResult<Applied<Changed>> {
    let command = |state: &State| {
        Ok(AddToProject {
            project: project.clone(),
            app: app.clone(),
            create: false,
            env: shared_variables(&api.cluster, state, &project, &app)?,
        })
    };
    Ok(api.cluster.propose_sealed(key, command).await?.into())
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
    let restarted = started.map(|row| (row.app.clone(), row.id)).collect();
    Ok(Applied { index, body: ProjectChanged { changed, restarted, overridden: BTreeMap::new() } })
}

fn shared_variables(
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
        Ok((name.clone(), cluster.sealing.seal(state.trust(), &env::place(app, name), &value)?))
    };
    shared.map(copy).collect()
}
