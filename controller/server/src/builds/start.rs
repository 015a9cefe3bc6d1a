//! Starts builds: checks a stored source against its app, and makes the command.

use std::collections::BTreeMap;

use pontoon_api::apps::side_release::SetSideRelease;
use pontoon_api::manifest::{default_size, initial_scale};
use pontoon_api::{PreviewSettings, StartBuild};
use pontoon_core::command::{self, BuildSource};
use pontoon_core::{Reply, State, check_env_value, level};
use pontoon_model::{self as model, AppName, BlobRef, BuildId, CanaryPlan, CollectMap, Digest, PreviewPlan};
use pontoon_source::{Detected, History, Inspection, Note, fitting};

use super::source::{examine, history};
use super::variables;
use crate::apps::env::place;
use crate::apps::releases::removes_web;
use crate::apps::scale::set_scale;
use crate::blobs::{BlobError, BlobStore, Fetcher, Replicator};
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::Key;
use crate::rest::params::find_app;
use crate::rest::{Api, Cluster};
use crate::scaling::autoscale;

/// What starting a build needs.
#[derive(Clone)]
pub(crate) struct Builder {
    pub(crate) cluster: Cluster,
    pub(crate) store: BlobStore,
    pub(crate) fetcher: Fetcher,
    pub(crate) replicator: Replicator,
}

impl Builder {
    pub(crate) fn of(api: &Api) -> Self {
        Self {
            cluster: api.cluster.clone(),
            store: api.store.clone(),
            fetcher: api.fetcher.clone(),
            replicator: api.replicator.clone(),
        }
    }

    /// Queues a build of a stored source.
    pub(crate) async fn start(
        &self,
        caller: &Caller,
        key: Key,
        app: &AppName,
        wanted: StartBuild,
    ) -> ApiResult<Applied<BuildId>> {
        let cluster = &self.cluster;
        let state = cluster.feed.snapshot();
        caller.check_change(&state, app)?;
        let (source, detected) = self.check(&state, app, &wanted, history(cluster, &state, app)?).await?;
        let beside =
            wanted.beside.map(|SetSideRelease { share, servos: count }| command::RunSideRelease { share, count });
        if wanted.preview.is_some() && beside.is_none_or(|beside| beside.share > 0) {
            return Err(ApiError::invalid("only a preview can have variables and processes of its own"));
        }
        let (reply, index) = if wanted.preview.is_some() || variables::generates(&detected.manifest) {
            let build = |state: &State| {
                let mut detected = detected.clone();
                let has_release_command = detected.processes.contains_key(&model::ProcessName::release());
                let plan = |own| preview_plan(cluster, state, app, own, has_release_command);
                detected.settings.preview = wanted.preview.as_ref().map(plan).transpose()?;
                detected.settings.generated_env = variables::generate(cluster, state, app, &detected.manifest)?;
                Ok(build_command(app, source, detected, beside))
            };
            cluster.propose_sealed(key, build).await?
        } else {
            cluster.propose(key, build_command(app, source, detected, beside)).await?
        };
        match reply {
            Reply::Build(build) => Ok(Applied { index, body: build }),
            _ => Err(ApiError::invalid("this Idempotency-Key was used for another request")),
        }
    }

    /// The command that builds a stored source, for an operation to propose with others. `state` has the app.
    pub(crate) async fn command(&self, state: &State, app: &AppName, source: Digest) -> ApiResult<BuildSource> {
        self.command_with(state, app, &StartBuild::of(source), history(&self.cluster, state, app)?).await
    }

    pub(super) async fn command_with(
        &self,
        state: &State,
        app: &AppName,
        wanted: &StartBuild,
        history: History,
    ) -> ApiResult<BuildSource> {
        let (source, mut detected) = self.check(state, app, wanted, history).await?;
        detected.settings.generated_env = variables::generate(&self.cluster, state, app, &detected.manifest)?;
        Ok(build_command(app, source, detected, None))
    }

    /// Checks that the source suits the app, and stores it on a majority of the controllers.
    async fn check(
        &self,
        state: &State,
        app: &AppName,
        wanted: &StartBuild,
        history: History,
    ) -> ApiResult<(BlobRef, Detected)> {
        find_app(state, app)?;
        self.fetcher.ensure(&wanted.source).await?;
        let size = self.store.size(&wanted.source).await.ok_or(BlobError::Missing { digest: wanted.source })?;
        let source = BlobRef { digest: wanted.source, size };
        let reads_platform_files = !history.ignores_platform_files;
        let has_framework_defaults = !history.keeps_former_defaults;
        let follows_declarations = !history.ignores_declarations;
        let (files, mut detected) = examine(self.store.path(&source.digest), history).await?;
        detected.settings.reads_platform_files = reads_platform_files;
        detected.settings.has_framework_defaults = has_framework_defaults;
        detected.settings.follows_declarations = follows_declarations;
        add_wishes(&mut detected, wanted)?;
        // Below this level nothing is compared.
        detected.settings.is_forced = wanted.force && state.feature_level() >= level::SAFE_DEFAULTS;
        detected.settings.declines_replica &= state.feature_level() >= level::SECOND_COPIES;
        complete_settings(state, &mut detected)?;
        if detected.settings.service.is_none() && state.check_takes_settings(find_app(state, app)?).is_ok() {
            make_repeatable(&mut detected, source, wanted);
            if state.live_release(app).is_none() {
                detected.settings.awaited_env = state.pending_attachments(app);
            }
        }
        variables::check(state, app, &detected, wanted.preview.as_ref())?;
        if !wanted.force {
            check_stays_private(state, app, &detected)?;
        }
        if wanted.beside.is_none() {
            check_web(state, app, &files, &detected)?;
            check_something_runs(state, app, &detected)?;
        }
        add_scaling(state, app, &mut detected)?;
        // Replicated again after the upload, because a controller may have deleted the source since.
        if !self.cluster.is_dry_run() {
            self.replicator.replicate(source).await?;
        }
        Ok((source, detected))
    }
}

/// Adds what the request says about the release.
fn add_wishes(detected: &mut Detected, wanted: &StartBuild) -> ApiResult<()> {
    let commit = wanted.commit.as_ref().map(|commit| model::Commit::new(&commit.id, &commit.author, &commit.subject));
    detected.settings.commit = commit.transpose().map_err(ApiError::invalid)?;
    detected.settings.version = wanted.version.clone();
    detected.settings.canary = wanted.canary.clone().map(checked).transpose()?;
    Ok(())
}

/// Records what a retry and a change of stored settings need.
fn make_repeatable(detected: &mut Detected, source: BlobRef, wanted: &StartBuild) {
    detected.settings.source = Some(source);
    detected.settings.effective = detected.effective.clone();
    detected.settings.purpose = Some(match wanted.beside {
        Some(SetSideRelease { share, servos: count }) => model::BuildPurpose::Side { share, count },
        None => model::BuildPurpose::Live,
    });
}

/// Adds what the plan has found to the settings, and chooses the architecture.
fn complete_settings(state: &State, detected: &mut Detected) -> ApiResult<()> {
    detected.settings.required_env = variables::required(&detected.manifest);
    // A promotion brings the build along.
    detected.settings.required_env.retain(|name| Some(name.as_str()) != detected.plan.build_secret());
    detected.settings.build_env.extend(detected.plan.variables());
    detected.settings.built_in = detected.plan.built_in.clone();
    detected.settings.data_folders = detected.data_folders.take();
    detected.settings.database_variables = std::mem::take(&mut detected.database_variables);
    detected.settings.build_memory = Some(detected.build_memory());
    if let Some(wanted) = detected.settings.architecture.take() {
        let hosts = state.hosts_that_belong().map(|host| host.facts.architecture.as_ref());
        detected.settings.architecture = fitting(wanted, hosts)?;
    }
    Ok(())
}

/// Encrypts the variables of a preview.
fn preview_plan(
    cluster: &Cluster,
    state: &State,
    app: &AppName,
    own: &PreviewSettings,
    has_release_command: bool,
) -> ApiResult<PreviewPlan> {
    let seal = |(name, value): (&String, &String)| {
        check_env_value(name, value)?;
        Ok((name.clone(), cluster.sealing.seal(state.trust(), &place(app, name), value)?))
    };
    let usual = |name: &String| cluster.sealing.open_one(&place(app, name), state.app(app)?.env.get(name)?).ok();
    // A preview that is given the app's own DATABASE_URL has no database of its own.
    let differs = |(name, value): &(&String, &String)| usual(name).as_ref() != Some(value);
    let is_respelled = |(name, value): &(&String, &String)| {
        let is_url = *name == "DATABASE_URL" || *name == "DIRECT_URL";
        is_url && usual(name).is_some_and(|usual| database_of(&usual) == database_of(value))
    };
    let would_migrate = has_release_command && !own.migrate && state.feature_level() >= level::SAFE_DEFAULTS;
    if let Some((name, _)) = own.env.iter().filter(differs).find(is_respelled).filter(|_| would_migrate) {
        return Err(ApiError::conflict(format!(
            "{name} names the live release's database, which the preview's release command would migrate. Give it \
             another database, leave the variable out, or add --migrate"
        )));
    }
    let env: BTreeMap<_, _> = own.env.iter().filter(differs).map(seal).collect::<ApiResult<_>>()?;
    Ok(PreviewPlan {
        own_variables: env.keys().cloned().collect(),
        env,
        processes: own.processes.clone(),
        // Below this level it always does.
        migrates: own.migrate && state.feature_level() >= level::SAFE_DEFAULTS,
        is_unmigrated: false,
    })
}

/// Refuses to publish an app for the first time whose former server kept strangers out.
fn check_stays_private(state: &State, app: &AppName, detected: &Detected) -> ApiResult<()> {
    let Some(why) = detected.notes.iter().find_map(Note::why_private) else { return Ok(()) };
    let (access, _) = state.edge().access_of(app);
    let is_closed = access.login.is_some() || access.members || !access.allow_from.is_empty();
    if is_closed || state.live_release(app).is_some() || detected.manifest.turns_web_off() {
        return Ok(());
    }
    Err(ApiError::conflict(format!(
        "{app} would be open to everybody: {why}. Run `pontoon http auth password USER --app {app}`, and deploy \
         again; or deploy with --force if it may be public"
    )))
}

/// Refuses a source that would remove the running `web`, unless it says so.
fn check_web(state: &State, app: &AppName, files: &Inspection, detected: &Detected) -> ApiResult<()> {
    let is_intended = detected.manifest.turns_web_off();
    let Some(way_out) = removes_web(state, app, &detected.processes).filter(|_| !is_intended) else { return Ok(()) };
    let names: Vec<_> = detected.processes.keys().map(model::ProcessName::as_str).collect();
    let (add, or_write) = match files.has_file(model::Runtime::COMPOSE_DOCKERFILE) {
        true => ("Publish its HTTP port under `ports`", ""),
        false => (
            "Add a line `web: COMMAND` to the Procfile, or run `pontoon settings set start='COMMAND' --stage`",
            ", or write web = 0 under [scale] in pontoon.toml",
        ),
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
fn add_scaling(state: &State, app: &AppName, detected: &mut Detected) -> ApiResult<()> {
    let rules = detected.manifest.autoscale.clone();
    if state.autoscale_of(app).is_none_or(|known| known.rules != rules) {
        autoscale::check(&rules, &detected.processes).map_err(|why| ApiError::invalid(format!("[autoscale] {why}")))?;
    }
    detected.settings.initial_scale = wanted_scale(state, app, detected)?.into_iter().map(with_defaults).collect_map();
    detected.settings.autoscale = rules;
    Ok(())
}

/// `[scale]` counts only until the app has been live.
fn wanted_scale(state: &State, app: &AppName, detected: &Detected) -> ApiResult<Vec<command::SetScale>> {
    if find_app(state, app)?.live.is_some() {
        return Ok(Vec::new());
    }
    let manifest = &detected.manifest;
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

/// The host and the name of the database in a URL, without its scheme, login, port and options.
fn database_of(url: &str) -> (String, &str) {
    let address = url.rsplit_once('@').or_else(|| url.split_once("://")).map_or(url, |(_, address)| address);
    let (server, path) = address.split_once('/').unwrap_or((address, ""));
    (server.split(':').next().unwrap_or(server).to_lowercase(), path.split('?').next().unwrap_or(path))
}

/// For a `[scale]` that is not the live app's.
pub(super) fn unused_scale(state: &State, app: &AppName, detected: &Detected) -> Option<String> {
    let row = state.app(app).filter(|row| row.live.is_some() && state.autoscale_of(app).is_none())?;
    let mut wanted = initial_scale(&detected.manifest.scale).ok()?.into_iter().map(|scale| set_scale(app, scale));
    let other = wanted.find(|set| set.applied_to(row.scale_of(&set.process)) != row.scale_of(&set.process))?;
    Some(format!(
        "note: [scale] counts only for the first deploy, so {} keeps its present scale; `pontoon scale --app {app}` \
         shows and changes that",
        other.process
    ))
}

fn with_defaults(set: command::SetScale) -> (model::ProcessName, model::Scale) {
    let scale = set.applied_to(model::Scale::default_of(&set.process));
    (set.process, scale)
}

fn build_command(
    app: &AppName,
    source: BlobRef,
    detected: Detected,
    beside: Option<command::RunSideRelease>,
) -> BuildSource {
    let Detected { language, processes, health, settings, .. } = detected;
    BuildSource { app: app.clone(), source, language, processes, health, settings: Box::new(settings), beside }
}
