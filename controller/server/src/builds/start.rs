//! Starts builds: checks a stored source against its app, and makes the command.

use pontoon_api::PreviewSettings;
use pontoon_api::manifest::{Manifest, default_size, initial_scale};
use pontoon_core::{Command, State, check_env_value, command, level};
use pontoon_model::{self as model, AppName, BlobRef, CanaryPlan, PreviewPlan, ReleaseSettings};
use pontoon_source::{Detected, Inspection};

use crate::apps::env::place;
use crate::apps::releases::removes_web;
use crate::apps::scale::set_scale;
use crate::rest::Cluster;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::Key;
use crate::rest::params::find_app;
use crate::scaling::autoscale;

/// Encrypts the variables of a preview.
pub(crate) fn preview_plan(
    cluster: &Cluster,
    state: &State,
    app: &AppName,
    own: &PreviewSettings,
) -> ApiResult<PreviewPlan> {
    let seal = |(name, value): (&String, &String)| {
        check_env_value(name, value)?;
        Ok((name.clone(), cluster.sealing.seal(state.trust(), &place(app, name), value)?))
    };
    let env = own.env.iter().map(seal).collect::<ApiResult<_>>()?;
    Ok(PreviewPlan { env, own_variables: own.env.keys().cloned().collect(), processes: own.processes.clone() })
}

pub(crate) fn check_no_own_steps(detected: &Detected) -> ApiResult<()> {
    match model::Runtime::has_own_steps(&detected.settings.build_env) {
        false => Ok(()),
        true => Err(ApiError::conflict(
            "command, hooks and assets under [build] need all controllers to be upgraded; `pontoon upgrade --check` names the others",
        )),
    }
}

/// Refuses a source that would remove the running `web`, unless it says so.
pub(crate) fn check_web(state: &State, app: &AppName, files: &Inspection, detected: &Detected) -> ApiResult<()> {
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
pub(crate) fn check_something_runs(state: &State, app: &AppName, detected: &Detected) -> ApiResult<()> {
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

pub(crate) fn checked(plan: CanaryPlan) -> ApiResult<CanaryPlan> {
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
pub(crate) async fn add_scaling(
    cluster: &Cluster,
    app: &AppName,
    detected: &mut Detected,
    is_side: bool,
) -> ApiResult<()> {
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
pub(crate) fn build_command(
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
