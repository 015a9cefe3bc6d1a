//! Updates a service to the current built-in recipe. Its release is deployed like any other.

use pontoon_api::data::services::{Kind, UpdateService};
use pontoon_core::State;
use pontoon_core::command::{StageEnv, StepCommand};
use pontoon_core::operations::steps;
use pontoon_kit::clock;
use pontoon_model::operations::{ServiceUpdate, Step};
use pontoon_model::{AppName, Failover, Runtime, ServiceSettings};

use super::recipes::{Additions, Recipe, is_built_in, is_bundle_built_in, needs_postgres_repository};
use super::{random_password, runtime_of, settings_of, variable_of};
use crate::apps::env;
use crate::builds::start::Builder;
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::Key;
use crate::rest::operation::{Started, started_before};
use crate::rest::params::find_app;

pub(crate) struct Update<'a> {
    pub(crate) service: &'a AppName,
    pub(crate) how: &'a UpdateService,
    /// Set if its volume is to have a replica.
    pub(crate) replica: Option<Failover>,
    /// Applied together with the start of its build.
    pub(crate) first: Vec<StepCommand>,
    pub(crate) then: Option<Step>,
}

pub(crate) async fn start(builder: &Builder, caller: &Caller, key: Key, update: Update<'_>) -> ApiResult<Started> {
    let Update { service, how, replica, mut first, then } = update;
    let state = builder.cluster.state_to_seal_by().await?;
    if let Some(started) = started_before(&state, key)? {
        return Ok(started);
    }
    let UpdateService { refresh, extensions, replace, with_standby } = how.clone();
    let how = ServiceUpdate { refresh, extensions, replace };
    let mut plan = steps::update_service(&state, service, &how, with_standby, caller.as_author());
    plan.steps.extend(then);
    plan.steps.iter().filter_map(|step| step.app()).try_for_each(|server| caller.check_change(&state, server))?;
    let prepared = state.after(&first)?;
    first.extend(commands(builder, &prepared, service, &how, replica).await?);
    builder.cluster.start_operation(key, plan, Some(first)).await
}

/// The commands that queue the build.
pub(crate) async fn commands(
    builder: &Builder,
    state: &State,
    name: &AppName,
    how: &ServiceUpdate,
    replica: Option<Failover>,
) -> ApiResult<Vec<StepCommand>> {
    let kind = check_update(builder, state, name, how).await?;
    let runtime = runtime_of(state, name);
    // By the hour, so that services that are updated together share their images.
    let now = clock::rfc3339(clock::unix_millis() / 1000)[.."2026-12-24T18".len()].replace('T', "-");
    let packages = Vec::from_iter(runtime.into_iter().flat_map(Runtime::packages).map(str::to_owned));
    let mut additions = Additions {
        needs_repository: needs_postgres_repository(state.feature_level(), &packages),
        packages,
        refresh: if how.refresh { Some(now) } else { runtime.and_then(Runtime::refresh).map(str::to_owned) },
        replica,
        version: state.postgres_version(name),
        revision: Some(ServiceSettings::REVISION),
    };
    additions.add_extensions(kind, &how.extensions).map_err(ApiError::invalid)?;
    let mut commands = Vec::new();
    if kind.name == ServiceSettings::POSTGRES {
        commands.extend(replication_password(&builder.cluster, state, name)?.map(StepCommand::from));
    }
    let source = Recipe::of(kind).store(&builder.store, &additions).await?;
    let configured = state.after(&commands)?;
    commands.push(builder.command(&configured, name, source).await?.into());
    Ok(commands)
}

async fn check_update(builder: &Builder, state: &State, name: &AppName, how: &ServiceUpdate) -> ApiResult<Kind> {
    let own = |how_else: &str| {
        ApiError::conflict(format!(
            "{name} runs a source of your own; update it with `pontoon deploy ./FOLDER --app {name}`{how_else}"
        ))
    };
    let kind = &settings_of(state, name)?.kind;
    let kind = Kind::ALL.into_iter().find(|known| known.name == kind).ok_or_else(|| own(""))?;
    let release = state.live_release(name);
    let release =
        release.ok_or_else(|| ApiError::conflict(format!("{name} has not started yet; wait until it is ready")))?;
    if !how.replace
        && let Some(build) = state.build_of(name, release.bundle.digest)
    {
        // Earlier versions have deleted the source.
        let has_source = builder.fetcher.ensure(&build.source.digest).await.is_ok();
        let digest = if has_source { build.source.digest } else { release.bundle.digest };
        builder.fetcher.ensure(&digest).await?;
        let (path, check) = (builder.store.path(&digest), if has_source { is_built_in } else { is_bundle_built_in });
        let read = pontoon_kit::spawn_blocking(move || check(std::fs::File::open(path)?)).await;
        if !read.map_err(|error| ApiError::internal(&error))?.map_err(|error| ApiError::internal(&error))? {
            return Err(own(&format!(", or go back to the built-in one with `pontoon db update {name} --replace`")));
        }
    }
    Ok(kind)
}

/// A service of an earlier version has none. A standby gets that of its primary.
fn replication_password(cluster: &Cluster, state: &State, name: &AppName) -> ApiResult<Option<StageEnv>> {
    let variable = ServiceSettings::REPLICATION_PASSWORD;
    if find_app(state, name)?.env.contains_key(variable) {
        return Ok(None);
    }
    let password = match state.primary_of(name) {
        None => random_password(),
        Some(primary) => variable_of(cluster, state, primary, variable)?.ok_or_else(|| {
            ApiError::conflict(format!("{name} is a standby; `pontoon db update {primary}` updates both"))
        })?,
    };
    let set = env::sealed(cluster, state, name, &[(variable.to_owned(), password)].into())?;
    Ok(Some(StageEnv { app: name.clone(), set, unset: Vec::new() }))
}
