//! Builds and the deployments they lead to.

use std::sync::Arc;

use axum::extract::State as Context;
use pontoon_api::apps::side_release::SetSideRelease;
use pontoon_api::manifest::{Manifest, default_size, initial_scale};
use pontoon_api::query::AppQuery;
use pontoon_api::{Build, Changed, Deployment, PreviewSettings, StartBuild};
use pontoon_core::{Command, Reply, State, check_env_value, command, level};
use pontoon_model::{self as model, AppName, BlobRef, BuildId, CanaryPlan, DeploymentId, PreviewPlan, ReleaseSettings};
use pontoon_source::{Detected, Inspection, fitting};

use super::source::{examine, history};
use super::{convert, variables};
use crate::apps;
use crate::apps::env::place;
use crate::apps::handlers::set_scale;
use crate::apps::releases::removes_web;
use crate::blobs::BlobError;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Query, Snapshot, state_at};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::{find_app, parse_id};
use crate::rest::{Api, Cluster};
use crate::scaling::autoscale;

/// Finds an app's build.
pub(crate) fn find_build<'a>(state: &'a State, app: &AppName, id: BuildId) -> ApiResult<&'a Arc<model::Build>> {
    find_app(state, app)?;
    let build = state.build(id).filter(|build| build.app == *app);
    build.ok_or_else(|| ApiError::not_found(format!("app {app} has no build {id}; old ones are deleted")))
}

pub(crate) async fn start(
    Context(api): Context<Api>,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<StartBuild>,
) -> ApiResult<Applied<Build>> {
    find_app(&api.cluster.feed.snapshot(), &app)?;
    api.fetcher.ensure(&body.source).await?;
    let size = api.store.size(&body.source).await.ok_or(BlobError::Missing { digest: body.source })?;
    let source = BlobRef { digest: body.source, size };
    let history = history(&api.cluster.feed.snapshot(), &app);
    let reads_platform_files = !history.ignores_platform_files;
    let (files, mut detected) = examine(api.store.path(&source.digest), history).await?;
    detected.settings.reads_platform_files = reads_platform_files;
    let commit = body.commit.map(|commit| model::Commit::new(&commit.id, &commit.author, &commit.subject));
    detected.settings.commit = commit.transpose().map_err(ApiError::invalid)?;
    if api.cluster.feed.look(|state| state.feature_level() < level::PLATFORM_FILES) {
        // Only for people to read, so a push works during an upgrade.
        detected.settings.commit = None;
        check_no_own_steps(&detected)?;
    } else {
        detected.settings.required_env = variables::required(&detected.manifest);
    }
    if api.cluster.feed.look(|state| state.feature_level() >= level::DATA_FOLDERS) {
        detected.settings.data_folders = detected.data_folders.take();
    }
    detected.settings.version = body.version;
    detected.settings.canary = body.canary.map(checked).transpose()?;
    variables::check(&api.cluster.feed.snapshot(), &app, &detected.manifest, body.preview.as_ref())?;
    if body.beside.is_none() {
        check_web(&api.cluster.feed.snapshot(), &app, &files, &detected)?;
        check_something_runs(&api.cluster.feed.snapshot(), &app, &detected)?;
    }
    if let Some(service) = &mut detected.settings.service
        && api.cluster.feed.look(|state| state.feature_level() < level::SERVICE_CAPABILITIES)
    {
        // It runs all the same. Commands that need one say that it must be updated first.
        service.supports.clear();
    }
    let image_for = detected.settings.architecture.take();
    if api.cluster.feed.look(|state| state.feature_level() >= level::FACTS) {
        detected.settings.build_memory = Some(detected.build_memory());
        if let Some(wanted) = image_for {
            let state = api.cluster.feed.snapshot();
            let hosts = state.hosts_that_belong().map(|host| host.facts.architecture.as_ref());
            detected.settings.architecture = fitting(wanted, hosts)?;
        }
    }
    // Replicated again after the upload, because a controller may have deleted the source since.
    api.replicator.replicate(source).await?;
    add_scaling(&api.cluster, &app, &mut detected, body.beside.is_some()).await?;
    let beside = body.beside.map(|SetSideRelease { share, servos: count }| command::RunSideRelease { share, count });
    if body.preview.is_some() && beside.is_none_or(|beside| beside.share > 0) {
        return Err(ApiError::invalid("only a preview can have variables and processes of its own"));
    }
    let (reply, index) = if body.preview.is_some() || variables::generates(&detected.manifest) {
        let build = |state: &State| {
            let mut detected = detected.clone();
            detected.settings.preview =
                body.preview.as_ref().map(|own| preview_plan(&api.cluster, state, &app, own)).transpose()?;
            detected.settings.generated_env = variables::generate(&api.cluster, state, &app, &detected.manifest)?;
            Ok(build_command(app.clone(), source, detected, beside))
        };
        api.cluster.propose_sealed(key, build).await?
    } else {
        api.cluster.propose(key, build_command(app.clone(), source, detected, beside)).await?
    };
    let Reply::Build(build) = reply else {
        return Err(ApiError::invalid("this Idempotency-Key was used for another request"));
    };
    let state = state_at(&api.cluster.feed, index).await?;
    let body = convert::build(&state, find_build(&state, &app, build)?, &api.wait_reasons.by_app(&state));
    Ok(Applied { index, body })
}

/// Encrypts the variables of a preview.
fn preview_plan(cluster: &Cluster, state: &State, app: &AppName, own: &PreviewSettings) -> ApiResult<PreviewPlan> {
    let seal = |(name, value): (&String, &String)| {
        check_env_value(name, value)?;
        Ok((name.clone(), cluster.sealing.seal(state.trust(), &place(app, name), value)?))
    };
    let env = own.env.iter().map(seal).collect::<ApiResult<_>>()?;
    Ok(PreviewPlan { env, own_variables: own.env.keys().cloned().collect(), processes: own.processes.clone() })
}

fn check_no_own_steps(detected: &Detected) -> ApiResult<()> {
    match model::Runtime::has_own_steps(&detected.settings.build_env) {
        false => Ok(()),
        true => Err(ApiError::conflict(
            "command, hooks and assets under [build] need all controllers to be upgraded; `pontoon upgrade --check` names the others",
        )),
    }
}

/// Refuses a source that would remove the running `web`, unless it says so.
fn check_web(state: &State, app: &AppName, files: &Inspection, detected: &Detected) -> ApiResult<()> {
    let is_intended = detected.manifest.turns_web_off();
    let Some(way_out) = removes_web(state, app, &detected.processes).filter(|_| !is_intended) else { return Ok(()) };
    let names: Vec<_> = detected.processes.keys().map(model::ProcessName::as_str).collect();
    let (add, or_write) = match files.has_file(model::Runtime::COMPOSE_DOCKERFILE) {
        true => ("Publish its HTTP port under `ports`", ""),
        false => ("Add a line `web: COMMAND` to the Procfile", ", or write web = 0 under [scale] in pontoon.toml"),
    };
    Err(ApiError::conflict(format!(
        "this source has no web process (only {}), so {app} would stop serving requests. {add}. To remove web on purpose, {way_out} \
         first{or_write}",
        names.join(", ")
    )))
}

/// Refuses a source with only a release command for an app whose workers run.
fn check_something_runs(state: &State, app: &AppName, detected: &Detected) -> ApiResult<()> {
    let (row, web) = (find_app(state, app)?, model::ProcessName::web());
    let live = state.live_release(app).filter(|_| model::Release::main_of(&detected.processes).is_none());
    let mut removed =
        live.iter().flat_map(|live| live.processes.keys()).filter(|name| !detected.processes.contains_key(name));
    match removed.find(|name| **name != web && row.scale_of(name).count.total() > 0) {
        None => Ok(()),
        Some(name) => Err(ApiError::conflict(format!(
            "this source has only a release command, so nothing of {app} would run. Add a line `{name}: COMMAND` to the Procfile. To \
             remove {name} on purpose, run `pontoon scale {name}=0 --app {app}` first"
        ))),
    }
}

fn checked(plan: CanaryPlan) -> ApiResult<CanaryPlan> {
    let is_ascending = plan.steps.windows(2).all(|two| two[0] < two[1]);
    let is_share = |share: &u8| (1..=model::SideRelease::MOST_SHARE).contains(share);
    if plan.steps.is_empty() || !is_ascending || !plan.steps.iter().all(is_share) {
        return Err(ApiError::invalid(
            "the steps of a canary must be ascending percentages from 1 to 99, as in [10, 25, 50]",
        ));
    }
    if !(10..=86_400).contains(&plan.step_secs) {
        return Err(ApiError::invalid("a step of a canary must last from 10 s to a day"));
    }
    Ok(plan)
}

/// Adds `[scale]` and `[autoscale]` of pontoon.toml to the build, so that they take effect with its release.
async fn add_scaling(cluster: &Cluster, app: &AppName, detected: &mut Detected, is_side: bool) -> ApiResult<()> {
    let (manifest, state) = (detected.manifest.clone(), cluster.feed.snapshot());
    let row = find_app(&state, app)?;
    let rules = manifest.autoscale.clone();
    if state.autoscale_of(app).is_none_or(|known| known.rules != rules) {
        autoscale::check(&rules, &detected.processes).map_err(|why| ApiError::invalid(format!("[autoscale] {why}")))?;
    }
    let mut scale = if row.live.is_none() { wanted_scale(app, &manifest, detected)? } else { Vec::new() };
    if state.feature_level() >= level::UNDO {
        detected.settings.initial_scale = scale.into_iter().map(with_defaults).collect();
        detected.settings.autoscale = rules;
        return Ok(());
    }
    // During an upgrade, older controllers would ignore these settings of a build.
    scale.retain(|set| !row.scale.contains_key(&set.process));
    for set in scale {
        cluster.change(Key::none(), set).await.map_err(|error| error.within("[scale] of pontoon.toml"))?;
    }
    if !is_side && !rules.is_empty() {
        cluster.change(Key::none(), command::SetAutoscale { app: app.clone(), rules }).await?;
    }
    Ok(())
}

fn wanted_scale(app: &AppName, manifest: &Manifest, detected: &Detected) -> ApiResult<Vec<command::SetScale>> {
    let mut wanted = initial_scale(&manifest.scale).map_err(ApiError::invalid)?;
    // The size at the top of the section is also for the process types that it does not name.
    let size = default_size(&manifest.scale).map_err(ApiError::invalid)?;
    wanted.retain(|scale| scale.process.is_some());
    for process in detected.processes.keys().filter(|_| size != pontoon_api::SetScale::default()) {
        if wanted.iter().all(|scale| scale.process.as_ref() != Some(process)) {
            wanted.push(pontoon_api::SetScale { process: Some(process.clone()), ..size.clone() });
        }
    }
    // Otherwise only `web` has a servo by default.
    if let Some(main) = model::Release::main_of(&detected.processes).filter(|_| detected.settings.service.is_some()) {
        match wanted.iter_mut().find(|scale| scale.process.as_ref() == Some(main)) {
            Some(scale) => scale.count = scale.count.or(Some(1)),
            None => {
                wanted.push(pontoon_api::SetScale { process: Some(main.clone()), count: Some(1), ..Default::default() })
            }
        }
    }
    Ok(wanted.into_iter().map(|scale| set_scale(app, scale)).collect())
}

fn with_defaults(set: command::SetScale) -> (model::ProcessName, model::Scale) {
    let scale = set.applied_to(model::Scale::default_of(&set.process));
    (set.process, scale)
}

/// Uses the newest command only if there are settings, so that builds also work while a cluster is being upgraded.
fn build_command(
    app: AppName,
    source: BlobRef,
    detected: Detected,
    beside: Option<command::RunSideRelease>,
) -> Command {
    let Detected { language, processes, health, settings, .. } = detected;
    if settings != ReleaseSettings::default() {
        let settings = Box::new(settings);
        return command::BuildSource { app, source, language, processes, health, settings, beside }.into();
    }
    match beside {
        None => command::StartBuild { app, source, language, processes, health }.into(),
        Some(command::RunSideRelease { share, count }) => {
            command::StartSideBuild { app, source, language, processes, health, share, count }.into()
        }
    }
}

/// The builds of all apps, or of one, newest first.
pub(crate) async fn list(
    Context(api): Context<Api>,
    caller: Caller,
    Query(query): Query<AppQuery>,
    paging: Paging<Build>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<Build>> {
    let is_selected = caller.selector(&query, &state)?;
    let waiting = api.wait_reasons.by_app(&state);
    let mut builds: Vec<Build> =
        state.builds().filter(|row| is_selected(&row.app)).map(|row| convert::build(&state, row, &waiting)).collect();
    builds.reverse();
    Ok(paging.page(builds))
}

pub(crate) async fn cancel(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path((app, build)): Path<(AppName, String)>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::CancelBuild { app, build: parse_id(&build)? }).await
}

pub(crate) async fn show(
    Context(api): Context<Api>,
    Path((app, build)): Path<(AppName, String)>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<Build>> {
    let build = find_build(&state, &app, parse_id(&build)?)?;
    Ok(Json(convert::build(&state, build, &api.wait_reasons.by_app(&state))))
}

/// An app's deployments, newest first.
pub(crate) async fn deployments(
    Context(api): Context<Api>,
    Path(app): Path<AppName>,
    paging: Paging<Deployment>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<Deployment>> {
    let (row, waiting) = (find_app(&state, &app)?, api.wait_reasons.by_app(&state));
    let of_app = state.deployments().rev().filter(|deployment| deployment.app == app);
    Ok(paging.page(of_app.map(|deployment| apps::convert::deployment(&state, row, deployment, &waiting))))
}

pub(crate) async fn cancel_deployment(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path((app, deployment)): Path<(AppName, String)>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::CancelDeployment { app, deployment: parse_id(&deployment)? }).await
}

pub(crate) async fn deployment(
    Context(api): Context<Api>,
    Path((app, deployment)): Path<(AppName, String)>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<Deployment>> {
    let row = find_app(&state, &app)?;
    let id: DeploymentId = parse_id(&deployment)?;
    let deployment = state
        .deployment(id)
        .filter(|deployment| deployment.app == app)
        .ok_or_else(|| ApiError::not_found(format!("app {app} has no deployment {id}; old ones are deleted")))?;
    Ok(Json(apps::convert::deployment(&state, row, deployment, &api.wait_reasons.by_app(&state))))
}
