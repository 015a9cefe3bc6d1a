//! Creates a service, or a fork of one. One command sets all of it up, and the steps of its operation wait for it and fill it.

use std::collections::BTreeMap;

use pontoon_api::SetScale;
use pontoon_api::data::replication::SetReplicas;
use pontoon_api::data::services::{AttachTo, ChangeLinks, CreateService, ForkedData, Kind};
use pontoon_api::states::ServiceState;
use pontoon_core::State;
use pontoon_core::command::{self, StartOperation, StepCommand};
use pontoon_core::data::replication::check_room;
use pontoon_core::data::{volume_replica, volumes};
use pontoon_core::operations::steps::{self, NewService};
use pontoon_model::CollectMap;
use pontoon_model::accounts::Role;
use pontoon_model::operations::{Backup, Step};
use pontoon_model::{AppName, Digest, HostName, Layout, Link, MemoryBytes, ProjectName, ServiceSettings, ServiceSetup};

use super::recipes::{Additions, Recipe, extension_packages, needs_postgres_repository};
use super::{credentials_of, find, random_password, runtime_of, settings_of, state_of};
use crate::apps::scale::set_scale;
use crate::apps::{env, membership};
use crate::blobs::{BlobStore, Fetcher};
use crate::builds::start::Builder;
use crate::data::replication::Replicas;
use crate::data::volumes::owner::Owner;
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::Key;
use crate::rest::operation::{Started, started_before};
use crate::rest::params::find_app;

/// In bytes. The limit of some database clients.
const MAX_PASSWORD: usize = 100;

pub(super) async fn start(builder: &Builder, caller: &Caller, key: Key, body: &CreateService) -> ApiResult<Started> {
    replicas_of(body)?;
    check_version(body)?;
    let state = builder.cluster.state_to_seal_by().await?;
    if let Some(started) = started_before(&state, key)? {
        return Ok(started);
    }
    let StartOperation { plan, commands } = operation(builder, caller, &state, body).await?;
    builder.cluster.start_operation(key, plan, commands).await
}

pub(crate) async fn operation(
    builder: &Builder,
    caller: &Caller,
    state: &State,
    body: &CreateService,
) -> ApiResult<StartOperation> {
    let attach = body.attach.as_ref().map(|to| attachment(state, caller, &body.name, to)).transpose()?;
    let data = body.data.as_ref().map(|data| checked_data(state, caller, body, data)).transpose()?;
    let project = project_of(state, caller, body)?;
    let new = NewService {
        like: None,
        data,
        host: body.host.clone(),
        has_replicas: replicas_of(body)? != Replicas::None,
        attach,
        is_undone: body.remove_if_failed,
    };
    let commands = commands(builder, caller, state, body).await?;
    let project = project.unwrap_or_else(ProjectName::of_other_apps);
    let plan = steps::create_service(&body.name, project, new, caller.as_author());
    Ok(StartOperation { plan, commands: Some(commands) })
}

fn check_version(body: &CreateService) -> ApiResult<()> {
    let Some(version) = body.version else { return Ok(()) };
    let kind = body.kind.as_deref().and_then(|kind| Kind::named(kind).ok());
    if kind.is_none_or(|kind| kind.name != ServiceSettings::POSTGRES) || body.data.is_some() {
        return Err(ApiError::invalid("only a new, empty PostgreSQL service has a choice of versions; leave it out"));
    }
    version.check().map(drop).map_err(ApiError::invalid)
}

/// The project of the new service, if the caller may create it there. `None` is `default`.
fn project_of(state: &State, caller: &Caller, body: &CreateService) -> ApiResult<Option<ProjectName>> {
    let original = body.standby_of.as_ref().or(body.like.as_ref());
    if let Some(original) = original {
        caller.check_app(original, Role::Admin)?;
    }
    let related = original.or(body.attach.as_ref().map(|to| &to.app)).and_then(|name| state.app(name));
    let of_data = body.data.as_ref().and_then(|data| state.owning_project(&data.from));
    membership::project_for(caller, body.project.clone().or(related.map(|app| app.project_name())).or(of_data))
}

fn attachment(state: &State, caller: &Caller, service: &AppName, to: &AttachTo) -> ApiResult<Step> {
    let AttachTo { app, variable, replace } = to;
    caller.check_access(state, app, Role::Developer)?;
    if find_app(state, app)?.env.contains_key(variable) && !replace {
        return Err(ApiError::conflict(format!(
            "{app} already has the variable {variable}; choose another name with --as NAME, or add --replace. Nothing \
             was created"
        )));
    }
    pontoon_core::check_env_name(variable)?;
    let links = ChangeLinks::attach(service, variable.clone()).set;
    Ok(Step::Link { app: app.clone(), links, replace: *replace, stage: false })
}

fn checked_data(
    state: &State,
    caller: &Caller,
    body: &CreateService,
    data: &ForkedData,
) -> ApiResult<(AppName, Option<Backup>)> {
    let Owner(from) = Owner::of(state, caller, &data.from)?;
    if body.standby_of.is_some() {
        return Err(ApiError::invalid("a standby gets the data of its primary; leave out `data`"));
    }
    let Some(snapshot) = data.snapshot else {
        if data.until.is_some() {
            return Err(ApiError::invalid("`until` needs the `snapshot` to begin with"));
        }
        if !find(state, &from)?.is_running() {
            return Err(ApiError::conflict(format!(
                "{from} is not running; try again when it is ready, or make a copy from its backups with `pontoon db restore {from} --into {}`",
                body.name
            )));
        }
        return Ok((from, None));
    };
    let is_set_aside = state.replaced_volumes(&from, snapshot).is_some();
    if !is_set_aside && state.copies_of(&from).and_then(|copies| copies.snapshot(snapshot)).is_none() {
        return Err(ApiError::not_found(format!(
            "{from} has no snapshot {snapshot}; `pontoon volume show --app {from}` lists them"
        )));
    }
    Ok((from, Some(Backup { snapshot, until: data.until })))
}

/// The commands that create the service's app, set it up, and queue its build.
pub(crate) async fn commands(
    builder: &Builder,
    caller: &Caller,
    state: &State,
    body: &CreateService,
) -> ApiResult<Vec<StepCommand>> {
    let name = body.name.clone();
    let project = project_of(state, caller, body)?;
    check_new(state, body)?;
    let parts = match &body.standby_of {
        Some(primary) => parts_of_standby(&builder.cluster, state, body, primary)?,
        None => parts(&builder.store, state, body).await?,
    };
    let create = match project {
        None => command::CreateApp { name }.into(),
        Some(project) => {
            membership::check_name(state, caller, &name)?;
            command::AddToProject { project, app: name, create: true, env: BTreeMap::new(), keep: false }.into()
        }
    };
    set_up(builder, state, vec![create], body, parts).await
}

/// The commands that make the existing app `name` an empty service like `original`; none if it is one already.
pub(crate) async fn commands_like(
    builder: &Builder,
    state: &State,
    name: &AppName,
    original: &AppName,
) -> ApiResult<Vec<StepCommand>> {
    if state_of(state, name) != ServiceState::Failed {
        return Ok(Vec::new());
    }
    let body = CreateService { like: Some(original.clone()), ..CreateService::named(name.clone()) };
    let parts = parts(&builder.store, state, &body).await?;
    set_up(builder, state, Vec::new(), &body, parts).await
}

/// Continues `commands`, after which the app exists.
async fn set_up(
    builder: &Builder,
    state: &State,
    mut commands: Vec<StepCommand>,
    body: &CreateService,
    parts: Parts,
) -> ApiResult<Vec<StepCommand>> {
    let app = &body.name;
    check_source(&builder.fetcher, body, &parts).await?;
    if let Some(host) = parts.host {
        commands.push(command::PlaceVolumes { app: app.clone(), host }.into());
    }
    let layout = replicas_of(body)?.layout();
    if layout.is_some() || body.replicas == Some(1) {
        commands.push(command::SetReplicated::new(app.clone(), layout).into());
    }
    if let Some(scale) = parts.scale {
        commands.push(set_scale(app, scale).into());
    }
    let env = env::sealed(&builder.cluster, &state.after(&commands)?, app, &parts.env)?;
    let to_primary = |primary: &AppName| (primary.to_string(), Link { standby: true, ..Link::to(primary.clone()) });
    let set = body.standby_of.iter().map(to_primary).collect_map();
    commands.push(command::ChangeLinks { app: app.clone(), set, unset: Vec::new(), env, stage: true }.into());
    if let Some(source) = parts.source {
        let configured = state.after(&commands)?;
        commands.push(builder.command(&configured, app, source).await?.into());
    }
    Ok(commands)
}

/// Checks that its name is free, and that there are hosts for its replicas.
pub(crate) fn check_new(state: &State, body: &CreateService) -> ApiResult<()> {
    let name = &body.name;
    if state.app(name).is_some() || state.volumes_of(name).is_some() {
        return Err(ApiError::conflict(format!(
            "an app, a service or a volume already uses the name {name}; choose another"
        )));
    }
    match replicas_of(body)? {
        Replicas::None => {}
        Replicas::Members(layout) => check_replicas(state, body, layout)?,
        Replicas::Volumes(_) => volume_replica::check_sites(state, name)?,
    }
    Ok(())
}

fn replicas_of(body: &CreateService) -> ApiResult<Replicas> {
    let wanted = SetReplicas {
        replicas: body.replicas.unwrap_or(1),
        strict: body.strict,
        failover: body.failover,
        stream: body.stream,
    };
    let kind = if body.standby_of.is_some() { None } else { body.kind.as_deref() };
    match kind {
        Some(kind) => Replicas::of(Kind::named(kind).map_err(ApiError::invalid)?.name, &wanted),
        None if wanted.replicas == 1 && body.failover.is_none() && !body.strict && !body.stream => Ok(Replicas::None),
        None => Err(ApiError::invalid(
            "only a built-in kind can be created with replicas; for your own service, set `replicas` under [volumes] in its pontoon.toml",
        )),
    }
}

fn check_replicas(state: &State, body: &CreateService, layout: Layout) -> ApiResult<()> {
    /// As in the recipe.
    const MEMORY: MemoryBytes = MemoryBytes::mib(256);
    let first = volumes::new_host(state, &body.name, body.host.as_ref())?;
    Ok(check_room(state, &body.name, &first, body.memory.unwrap_or(MEMORY), layout)?)
}

/// So that a new service is not older than those that were updated, and shares their images.
fn newest_refresh(state: &State, kind: Kind) -> Option<String> {
    let same = state.apps().filter(|app| state.service(&app.name).is_some_and(|service| service.kind == kind.name));
    same.filter_map(|app| runtime_of(state, &app.name)?.refresh()).max().map(str::to_owned)
}

/// A standby has the source, password and size of its primary.
fn parts_of_standby(cluster: &Cluster, state: &State, body: &CreateService, primary: &AppName) -> ApiResult<Parts> {
    if body.kind.is_some()
        || body.like.is_some()
        || body.password.is_some()
        || body.memory.is_some()
        || !body.extensions.is_empty()
    {
        return Err(ApiError::invalid(
            "a standby has the kind, password, extensions and memory of its primary; leave these out",
        ));
    }
    let settings = settings_of(state, primary)?;
    if settings.promote.is_none() {
        return Err(ApiError::invalid(format!(
            "a {} service cannot have a standby; rely on its backups",
            settings.kind
        )));
    }
    if state.primary_of(primary).is_some() || state_of(state, primary) != ServiceState::Ready {
        return Err(ApiError::conflict(format!("{primary} is not a running primary; see `pontoon db list`")));
    }
    if state.has_other_version_than_release(primary) {
        return Err(ApiError::conflict(format!(
            "the version of {primary} has changed since its last update; run `pontoon db update {primary}` first"
        )));
    }
    let host = volumes::standby_host(state, primary, body.host.as_ref())?;
    parts_like(state, primary, credentials_of(cluster, state, primary)?, Some(host))
}

/// A service with the source and size of `original`.
fn parts_like(
    state: &State,
    original: &AppName,
    env: BTreeMap<String, String>,
    host: Option<HostName>,
) -> ApiResult<Parts> {
    let release = state.live_release(original);
    let build = release.and_then(|release| state.build_of(original, release.bundle.digest));
    let build =
        build.ok_or_else(|| ApiError::conflict(format!("the source of {original} is gone; deploy it again first")))?;
    let (app, process) = (find_app(state, original)?, release.and_then(|release| release.main_process()));
    let size = process.map(|process| app.scale_of(process).size).unwrap_or_default();
    Ok(Parts {
        source: Some(build.source.digest),
        env,
        host,
        scale: Some(SetScale {
            process: process.cloned(),
            count: Some(1),
            sites: None,
            memory: Some(size.memory),
            cpu: Some(size.cpu),
        }),
    })
}

async fn check_source(fetcher: &Fetcher, body: &CreateService, parts: &Parts) -> ApiResult<()> {
    if let Some((original, source)) = body.standby_of.as_ref().or(body.like.as_ref()).zip(parts.source) {
        fetcher.ensure(&source).await.map_err(|_| {
            ApiError::conflict(format!(
                "the source of {original} is no longer stored; `pontoon db update {original} --scripts-only` stores it again, as \
                 does a deploy of your own service"
            ))
        })?;
    }
    Ok(())
}

/// Of the service whose backup the new one gets.
fn saved_setup<'a>(state: &'a State, body: &CreateService) -> Option<&'a ServiceSetup> {
    let data = body.data.as_ref()?;
    state.copies_of(&data.from)?.snapshot(data.snapshot?)?.service.as_ref()
}

/// The built-in kind of a backup that `original` could not load, as it has only taken over the name of its service.
fn kind_of_predecessor(state: &State, original: &AppName, saved: &ServiceSetup) -> Option<Kind> {
    let present = state.service_setup(original)?;
    if present.kind == saved.kind && extension_packages(saved).all(|name| present.packages.contains(name)) {
        return None;
    }
    Kind::named(&saved.kind).ok()
}

async fn parts(store: &BlobStore, state: &State, body: &CreateService) -> ApiResult<Parts> {
    let password = body.password.clone().unwrap_or_else(random_password);
    if password.is_empty() || password.len() > MAX_PASSWORD || password.contains(char::is_control) {
        return Err(ApiError::invalid(format!(
            "a password must have 1 to {MAX_PASSWORD} bytes, and no line breaks or other control characters"
        )));
    }
    let mut kind = body.kind.as_deref().map(Kind::named).transpose().map_err(ApiError::invalid)?;
    let mut saved = saved_setup(state, body).cloned();
    let of_backup = body.data.as_ref().and_then(|data| Some(state.version_of_backup(&data.from, data.snapshot?)));
    let version = body.version.or(of_backup).or(body.like.as_ref().and_then(|like| state.postgres_version(like)));
    let mut env = BTreeMap::from([(ServiceSettings::PASSWORD.to_owned(), password)]);
    // A folder may have an adapted copy of PostgreSQL's recipe.
    if kind.is_none_or(|kind| kind.name == ServiceSettings::POSTGRES) {
        env.insert(ServiceSettings::REPLICATION_PASSWORD.to_owned(), random_password());
    }
    if let Some(original) = &body.like {
        if body.kind.is_some() || body.memory.is_some() || !body.extensions.is_empty() {
            return Err(ApiError::invalid("`like` gives the kind, extensions and memory; leave these out"));
        }
        settings_of(state, original)?;
        kind = saved.as_ref().and_then(|saved| kind_of_predecessor(state, original, saved));
        // With the original's source, a copy that stays empty would have the version from before an upgrade.
        if body.data.is_none() && state.has_other_version_than_release(original) {
            (kind, saved) = (Kind::named(ServiceSettings::POSTGRES).ok(), state.service_setup(original));
        }
        if kind.is_none() {
            volumes::new_host(state, &body.name, body.host.as_ref())?;
            return parts_like(state, original, env, body.host.clone());
        }
    }
    let saved = saved.as_ref().filter(|saved| kind.is_some_and(|kind| kind.name == saved.kind));
    let source = match kind {
        Some(kind) => {
            let mut additions = Additions {
                refresh: newest_refresh(state, kind),
                replica: replicas_of(body)?.of_volumes(),
                packages: saved.into_iter().flat_map(extension_packages).cloned().collect(),
                version,
                revision: Some(ServiceSettings::REVISION),
                needs_repository: saved
                    .is_some_and(|saved| needs_postgres_repository(state.feature_level(), &saved.packages)),
            };
            additions.add_extensions(kind, &body.extensions).map_err(ApiError::invalid)?;
            Some(Recipe::of(kind).store(store, &additions).await?)
        }
        None if !body.extensions.is_empty() => {
            return Err(ApiError::invalid("add the packages of your own service under [build] in its pontoon.toml"));
        }
        None if body.memory.is_some() => {
            return Err(ApiError::invalid("set the memory of your own service under [scale] in its pontoon.toml"));
        }
        None => None,
    };
    // Also without a wish, so that a cluster that can run no service says so now.
    volumes::new_host(state, &body.name, body.host.as_ref())?;
    let scale = body.memory.or(saved.map(|saved| saved.memory)).map(|memory| SetScale {
        process: "server".parse().ok(),
        count: Some(1),
        memory: Some(memory),
        cpu: saved.map(|saved| saved.cpu),
        ..SetScale::default()
    });
    Ok(Parts { source, env, host: body.host.clone(), scale })
}

/// What a new service is made of.
struct Parts {
    source: Option<Digest>,
    env: BTreeMap<String, String>,
    host: Option<HostName>,
    scale: Option<SetScale>,
}
