//! Services: apps whose manifest has `[service]`.

use std::collections::BTreeMap;

use axum::extract::State as Context;
use pontoon_api::builds::source::MAX_PACKED;
use pontoon_api::data::services::{
    Attachment, CreateService, CreatedService, Kind, Service, ServiceUrl, UpdateService,
};
use pontoon_api::states::ServiceState;
use pontoon_api::{Build, SetScale, StartBuild};
use pontoon_core::data::postgres_replication::{Members, check_room};
use pontoon_core::data::{volume_replica, volumes};
use pontoon_core::{State, command, level};
use pontoon_kit::clock;
use pontoon_model::accounts::Role;
use pontoon_model::{AppName, Digest, Failover, HostName, Link, MemoryBytes, ReplicationRow, Runtime, ServiceSettings};
use pontoon_proto::ReportedUsage;

use super::recipes::{Additions, Recipe, is_built_in, is_bundle_built_in};
use super::replication::{self, Replicas};
use super::volumes::describe::last_snapshot;
use crate::apps::scale::set_scale;
use crate::apps::{env, membership};
use crate::builds;
use crate::builds::start::Builder;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot, state_at};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::find_app;
use crate::rest::{Api, Cluster};

/// In bytes. The limit of some database clients.
const MAX_PASSWORD: usize = 100;

pub(crate) async fn list(
    Context(api): Context<Api>,
    caller: Caller,
    paging: Paging<Service>,
    Snapshot(state): Snapshot,
) -> Paged<Service> {
    let usage = match state.replications().next() {
        Some(_) => api.usage.of_all(api.consensus.id(), &api.members.peers).await,
        None => Vec::new(),
    };
    paging.page(
        state.apps().filter(|app| caller.can_read(&app.name)).filter_map(|app| service(&state, &app.name, &usage)),
    )
}

fn service(state: &State, name: &AppName, usage: &[ReportedUsage]) -> Option<Service> {
    let ServiceSettings { kind, variable, connect, promote, supports, .. } = state.service(name)?.clone();
    let attachment = |(app, name, link): (&AppName, &String, &Link)| {
        Some(Attachment { app: app.clone(), link: name.clone(), variable: link.variable.clone()? })
    };
    Some(Service {
        name: name.clone(),
        kind,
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
        return if (Members { state, row }).is_serving() { ServiceState::Ready } else { ServiceState::Waiting };
    }
    match state.servos_of(name).filter(|servo| servo.process == *process).min_by_key(|servo| servo.desired) {
        Some(servo) => state.servo_word(servo).into(),
        None if app.scale_of(process).count.total() == 0 => ServiceState::Stopped,
        None => ServiceState::Waiting,
    }
}

pub(crate) async fn url(
    Context(cluster): Context<Cluster>,
    Path(name): Path<AppName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<ServiceUrl>> {
    let attached =
        state.links_to(&name).filter(|(_, _, link)| link.variable.is_some()).min_by_key(|(_, _, link)| link.read);
    let url = url_of(&cluster, &state, &name, attached.map_or(name.as_str(), |(_, link, _)| link))?;
    Ok(Json(ServiceUrl { read_url: state.replication_of(&name).map(|_| ReplicationRow::read_url(&url)), url }))
}

pub(crate) fn url_of(cluster: &Cluster, state: &State, service: &AppName, link: &str) -> ApiResult<String> {
    let user = variable_of(cluster, state, service, ServiceSettings::USER)?;
    Ok(settings_of(state, service)?.with_user(user.as_deref()).url_for(link, &password_of(cluster, state, service)?))
}

pub(super) fn settings_of<'a>(state: &'a State, name: &AppName) -> ApiResult<&'a ServiceSettings> {
    state
        .service(name)
        .ok_or_else(|| ApiError::not_found(format!("there is no service {name}; see `pontoon service list`")))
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

/// What a new service is made of.
struct Plan {
    source: Option<Digest>,
    env: BTreeMap<String, String>,
    host: Option<HostName>,
    scale: Option<SetScale>,
}

pub(crate) async fn create(
    Context(api): Context<Api>,
    caller: Caller,
    Json(body): Json<CreateService>,
) -> ApiResult<Applied<CreatedService>> {
    let (name, state) = (&body.name, api.cluster.state_to_seal_by().await?);
    let original = body.standby_of.as_ref().or(body.like.as_ref());
    original.iter().try_for_each(|original| caller.check_app(original, Role::Admin))?;
    let project =
        body.project.clone().or(original.and_then(|original| state.app(original)).map(|app| app.project_name()));
    let (project, key) = (membership::project_for(&caller, project)?, Key::none().sent_by(&caller));
    check_new(&state, &body)?;
    let plan = match &body.standby_of {
        Some(primary) => plan_standby(&api.cluster, &state, &body, primary)?,
        None => plan(&api, &state, &body).await?,
    };
    check_source(&api, &body, &plan).await?;
    membership::create(&api.cluster, &caller, key, (name, project), false).await?;
    let created = set_up(&api, key, &body, plan).await;
    if created.is_err() {
        api.cluster.propose(Key::none(), command::DestroyApp { name: name.clone() }).await?;
    }
    created
}

/// Makes the existing app `name` an empty service like `original`. Returns the index of its build.
pub(crate) async fn set_up_like(api: &Api, name: &AppName, original: &AppName) -> ApiResult<u64> {
    let body = CreateService { like: Some(original.clone()), ..CreateService::named(name.clone()) };
    let plan = plan(api, &api.cluster.feed.snapshot(), &body).await?;
    check_source(api, &body, &plan).await?;
    Ok(set_up(api, Key::none(), &body, plan).await?.index)
}

async fn check_source(api: &Api, body: &CreateService, plan: &Plan) -> ApiResult<()> {
    if let Some((original, source)) = body.standby_of.as_ref().or(body.like.as_ref()).zip(plan.source) {
        api.fetcher.ensure(&source).await.map_err(|_| {
            ApiError::conflict(format!(
                "the source of {original} is no longer stored; `pontoon service update {original} --scripts-only` stores it again, as \
                 does a deploy of your own service"
            ))
        })?;
    }
    Ok(())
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
        Replicas::Members => check_replicas(state, body)?,
        Replicas::Volumes(_) => volume_replica::check_sites(state, name)?,
    }
    Ok(())
}

fn replicas_of(body: &CreateService) -> ApiResult<Replicas> {
    let count = body.replicas.unwrap_or(1);
    match body.kind.as_deref().filter(|_| body.standby_of.is_none()) {
        Some(kind) => Replicas::of(Kind::named(kind).map_err(ApiError::invalid)?.name, count, body.failover),
        None if count == 1 && body.failover.is_none() => Ok(Replicas::None),
        None => Err(ApiError::invalid(
            "only a built-in kind can be created with replicas; for your own service, set `replicas` under [volumes] in its pontoon.toml",
        )),
    }
}

fn check_replicas(state: &State, body: &CreateService) -> ApiResult<()> {
    /// As in the recipe.
    const MEMORY: MemoryBytes = MemoryBytes::mib(256);
    let first = volumes::new_host(state, &body.name, body.host.as_ref())?;
    Ok(check_room(state, &body.name, &first, body.memory.unwrap_or(MEMORY))?)
}

async fn plan(api: &Api, state: &State, body: &CreateService) -> ApiResult<Plan> {
    let password = body.password.clone().unwrap_or_else(random_password);
    if password.is_empty() || password.len() > MAX_PASSWORD || password.contains(char::is_control) {
        return Err(ApiError::invalid(format!(
            "a password must have 1 to {MAX_PASSWORD} bytes, and no line breaks or other control characters"
        )));
    }
    let kind = body.kind.as_deref().map(Kind::named).transpose().map_err(ApiError::invalid)?;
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
        volumes::new_host(state, &body.name, body.host.as_ref())?;
        return plan_like(state, original, env, body.host.clone());
    }
    let source = match kind {
        Some(kind) => {
            let mut additions = Additions {
                refresh: newest_refresh(state, kind),
                replica: replicas_of(body)?.of_volumes(),
                packages: Vec::new(),
            };
            additions.add_extensions(kind, &body.extensions).map_err(ApiError::invalid)?;
            Some(store_recipe(api, kind, &additions).await?)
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
    let scale = body.memory.map(|memory| SetScale {
        process: "server".parse().ok(),
        count: Some(1),
        memory: Some(memory),
        ..SetScale::default()
    });
    Ok(Plan { source, env, host: body.host.clone(), scale })
}

fn runtime_of<'a>(state: &'a State, name: &AppName) -> Option<&'a Runtime> {
    state.live_release(name)?.settings.runtime.as_ref()
}

/// So that a new service is not older than those that were updated, and shares their images.
fn newest_refresh(state: &State, kind: Kind) -> Option<String> {
    let same = state.apps().filter(|app| state.service(&app.name).is_some_and(|service| service.kind == kind.name));
    same.filter_map(|app| runtime_of(state, &app.name)?.refresh()).max().map(str::to_owned)
}

async fn store_recipe(api: &Api, kind: Kind, additions: &Additions) -> ApiResult<Digest> {
    let mut incoming = api.store.begin(MAX_PACKED).await?;
    incoming.write(&Recipe::of(kind).pack(additions).map_err(|error| ApiError::internal(&error))?).await?;
    Ok(incoming.keep(None).await?.digest)
}

/// A standby has the source, password and size of its primary.
fn plan_standby(cluster: &Cluster, state: &State, body: &CreateService, primary: &AppName) -> ApiResult<Plan> {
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
        return Err(ApiError::conflict(format!("{primary} is not a running primary; see `pontoon service list`")));
    }
    let host = volumes::standby_host(state, primary, body.host.as_ref())?;
    plan_like(state, primary, credentials_of(cluster, state, primary)?, Some(host))
}

/// A service with the source and size of `original`.
fn plan_like(
    state: &State,
    original: &AppName,
    env: BTreeMap<String, String>,
    host: Option<HostName>,
) -> ApiResult<Plan> {
    let release = state.live_release(original);
    let build = release.and_then(|release| state.build_of(original, release.bundle.digest));
    let build =
        build.ok_or_else(|| ApiError::conflict(format!("the source of {original} is gone; deploy it again first")))?;
    let (app, process) = (find_app(state, original)?, release.and_then(|release| release.main_process()));
    let size = process.map(|process| app.scale_of(process).size).unwrap_or_default();
    Ok(Plan {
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

async fn set_up(api: &Api, key: Key, body: &CreateService, plan: Plan) -> ApiResult<Applied<CreatedService>> {
    let app = &body.name;
    if let Some(host) = plan.host {
        api.cluster.propose(Key::none(), command::PlaceVolumes { app: app.clone(), host }).await?;
    }
    if replicas_of(body)? == Replicas::Members {
        api.cluster.propose(Key::none(), command::SetReplicated { app: app.clone(), replicated: true }).await?;
    }
    if let Some(scale) = plan.scale {
        api.cluster.propose(Key::none(), set_scale(app, scale)).await?;
    }
    let configure = |state: &State| {
        let env = env::sealed(&api.cluster, state, app, &plan.env)?;
        let link = body
            .standby_of
            .iter()
            .map(|primary| (primary.to_string(), Link { standby: true, ..Link::to(primary.clone()) }));
        Ok(command::ChangeLinks { app: app.clone(), set: link.collect(), unset: Vec::new(), env, stage: true })
    };
    let (_, index) = api.cluster.propose_sealed(Key::none(), configure).await?;
    let Some(source) = plan.source else { return Ok(Applied { index, body: CreatedService { build: None } }) };
    state_at(&api.cluster.feed, index).await?;
    let build = StartBuild::of(source);
    let Applied { index, body } = Builder::of(api).start(&Caller::for_apps([app]), key, app, build).await?;
    Ok(Applied { index, body: CreatedService { build: Some(body) } })
}

pub(crate) async fn update(
    Context(api): Context<Api>,
    key: Key,
    Path(name): Path<AppName>,
    Json(body): Json<UpdateService>,
) -> ApiResult<Applied<Build>> {
    let replica = volume_replica::wanted(&api.cluster.feed.snapshot(), &name);
    update_recipe(&api, key, &name, &body, replica).await
}

/// Starts a build of the current built-in recipe for an existing service. Its release is deployed like any other.
pub(crate) async fn update_recipe(
    api: &Api,
    key: Key,
    name: &AppName,
    how: &UpdateService,
    replica: Option<Failover>,
) -> ApiResult<Applied<Build>> {
    let state = api.cluster.state_to_seal_by().await?;
    let kind = check_update(api, &state, name, how).await?;
    let runtime = runtime_of(&state, name);
    // By the hour, so that services that are updated together share their images.
    let now = clock::rfc3339(clock::unix_millis() / 1000)[.."2026-12-24T18".len()].replace('T', "-");
    let mut additions = Additions {
        packages: runtime.into_iter().flat_map(Runtime::packages).map(str::to_owned).collect(),
        refresh: if how.refresh { Some(now) } else { runtime.and_then(Runtime::refresh).map(str::to_owned) },
        replica,
    };
    additions.add_extensions(kind, &how.extensions).map_err(ApiError::invalid)?;
    if kind.name == ServiceSettings::POSTGRES {
        stage_replication_password(&api.cluster, &state, name).await?;
    }
    let source = store_recipe(api, kind, &additions).await?;
    let build = StartBuild::of(source);
    let started = Builder::of(api).start(&Caller::for_apps([name]), key, name, build).await?;
    builds::convert::started(&api.cluster, &api.wait_reasons, name, started).await
}

async fn check_update(api: &Api, state: &State, name: &AppName, how: &UpdateService) -> ApiResult<Kind> {
    let own = |how_else: &str| {
        ApiError::conflict(format!(
            "{name} runs a source of your own; update it with `pontoon deploy ./FOLDER --app {name}`{how_else}"
        ))
    };
    let kind = &settings_of(state, name)?.kind;
    let kind = Kind::ALL.into_iter().find(|known| known.name == kind).ok_or_else(|| own(""))?;
    // Agents of earlier versions cannot refresh images.
    let has_old_agent = how.refresh && state.hosts_that_belong().any(|host| !host.has_level_5());
    if state.feature_level() < level::SERVICE_CAPABILITIES || has_old_agent {
        return Err(ApiError::conflict("some controllers or agents run an older Pontoon; upgrade them first"));
    }
    let release = state.live_release(name);
    let release =
        release.ok_or_else(|| ApiError::conflict(format!("{name} has not started yet; wait until it is ready")))?;
    if let Some(build) = state.build_of(name, release.bundle.digest).filter(|_| !how.replace) {
        // Earlier versions have deleted the source.
        let has_source = api.fetcher.ensure(&build.source.digest).await.is_ok();
        let digest = if has_source { build.source.digest } else { release.bundle.digest };
        api.fetcher.ensure(&digest).await?;
        let (path, check) = (api.store.path(&digest), if has_source { is_built_in } else { is_bundle_built_in });
        let read = pontoon_kit::spawn_blocking(move || check(std::fs::File::open(path)?)).await;
        if !read.map_err(|error| ApiError::internal(&error))?.map_err(|error| ApiError::internal(&error))? {
            return Err(own(&format!(
                ", or go back to the built-in one with `pontoon service update {name} --replace`"
            )));
        }
    }
    Ok(kind)
}

/// A service of an earlier version has none. A standby gets that of its primary.
async fn stage_replication_password(cluster: &Cluster, state: &State, name: &AppName) -> ApiResult<()> {
    let variable = ServiceSettings::REPLICATION_PASSWORD;
    if find_app(state, name)?.env.contains_key(variable) {
        return Ok(());
    }
    let password = match state.primary_of(name) {
        None => random_password(),
        Some(primary) => variable_of(cluster, state, primary, variable)?.ok_or_else(|| {
            ApiError::conflict(format!("{name} is a standby; `pontoon service update {primary}` updates both"))
        })?,
    };
    let stage = |state: &State| {
        let set = env::sealed(cluster, state, name, &[(variable.to_owned(), password.clone())].into())?;
        Ok(command::StageEnv { app: name.clone(), set, unset: Vec::new() })
    };
    let (_, index) = cluster.propose_sealed(Key::none(), stage).await?;
    state_at(&cluster.feed, index).await.map(drop)
}
