//! Starts a deploy of a project. Nothing is stored or proposed before all of it has been checked.

use std::collections::BTreeSet;
use std::io::BufWriter;

use pontoon_api::Changed;
use pontoon_api::builds::source::MAX_PACKED;
use pontoon_api::data::services::CreateService;
use pontoon_api::projects::{PlannedService, ProjectPlan};
use pontoon_core::operations::steps;
use pontoon_core::{State, command};
use pontoon_model::accounts::Role;
use pontoon_model::{BlobRef, ComposeSettings, ServiceSettings, TemplateOrigin};
use pontoon_source::compose::{Options, Postgres, Project, Service, Upload, Values};
use pontoon_source::{Detected, History};

use super::plan::{self, Plan};
use super::variables::sealed;
use super::{convert, refused};
use crate::apps::membership::check_name;
use crate::blobs::Incoming;
use crate::builds::source::examine;
use crate::builds::start::Builder;
use crate::data::services;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::Key;
use crate::rest::worker::on_worker;
use crate::rest::{Api, Cluster};
use crate::traffic::domain_rights;

/// A translated compose file, and what a template adds to it.
pub(super) struct Wanted {
    upload: Upload,
    pub(super) project: Project,
    pub(super) is_group: bool,
    /// All services are built, from the newest images that their tags name.
    pub(super) pulls: bool,
    /// They become variables of the project.
    pub(super) variables: Values,
    pub(super) local_variables: BTreeSet<String>,
    /// What the project keeps.
    pub(super) compose: ComposeSettings,
    pub(super) template: Option<TemplateOrigin>,
    /// The service that a replicated one replaces.
    pub(super) postgres: Option<Postgres>,
}

impl Wanted {
    pub(super) fn new(upload: Upload, project: Project, options: &Options) -> Self {
        let (is_group, variables, compose) = (options.is_group, project.generated.clone(), options.compose.clone());
        let (local_variables, template, postgres) = Default::default();
        Self { upload, project, is_group, pulls: false, variables, local_variables, compose, template, postgres }
    }
}

/// The source of a service's app.
pub(super) struct Source {
    pub(super) blob: BlobRef,
    pub(super) detected: Detected,
}

pub(super) async fn run(api: &Api, caller: &Caller, wanted: Wanted, dry_run: bool) -> ApiResult<Applied<ProjectPlan>> {
    check_scopes(caller, &api.cluster.feed.snapshot(), &wanted.project)?;
    if !dry_run {
        wanted.project.check_values().map_err(refused)?;
    }
    let (wanted, sources, files) = pack(api, wanted).await?;
    let newest = api.cluster.newest_state().await?;
    let new_database = wanted.postgres.as_ref().filter(|postgres| newest.project_of(&postgres.app).is_none());
    let key = Key::none().sent_by(caller);
    let state = api.cluster.state_to_seal_by().await?;
    let plan = Plan::new(&api.cluster, &state, &wanted, &sources)?;
    let mut body = describe(&state, &wanted, &plan);
    body.notes.extend(plan::notes_of_walls(&state, &wanted, &sources));
    if body.is_update {
        let unkept = crate::apps::unkept::unkept_files(api, &state).await;
        let replaced = body.services.iter().filter(|service| !service.changes.is_empty());
        body.notes.extend(
            replaced
                .filter_map(|service| pontoon_api::observability::usage::UnkeptFiles::warning(&unkept, &service.app)),
        );
    }
    if let Some(postgres) = new_database {
        services::create::check_new(&state, &database(postgres)).map_err(|error| not_replaced(postgres, error))?;
    }
    if dry_run {
        return Ok(Applied { index: state.index(), body });
    }
    if !body.missing_grants.is_empty() {
        return Err(ApiError::conflict(format!(
            "it needs access to its host. If you trust it, an admin can grant that:\n  {}",
            body.missing_grants.join("\n  ")
        )));
    }
    for (service, file) in wanted.project.services.iter().zip(files) {
        if !plan.changes[&service.name].is_empty() {
            api.replicator.replicate(file.keep(None).await?).await?;
        }
    }
    let mut first = Vec::new();
    if let Some(postgres) = new_database {
        let project = state.project(&wanted.project.name).map(|known| known.name.clone());
        let service = CreateService { project, ..database(postgres) };
        let commands = services::create::commands(&Builder::of(api), caller, &state, &service).await;
        first = commands.map_err(|error| not_replaced(postgres, error))?;
    }
    let command = |now: &State| {
        check_scopes(caller, now, &wanted.project)?;
        let deploy = deploy_command(&api.cluster, caller, &now.after(&first)?, &wanted, &sources, &plan)?;
        let operation = steps::deploy_project(&wanted.project.name, caller.as_author());
        let commands = first.iter().cloned().chain([deploy.into()]).collect();
        Ok(command::StartOperation { plan: operation, commands: Some(commands) })
    };
    let Applied { index, body: changed } = api.cluster.propose_sealed(key, command).await?.into();
    let (deploy, Changed { operation, .. }) = (Some(api.cluster.id_of_first_step(&changed).await?), changed);
    Ok(Applied { index, body: ProjectPlan { deploy, operation, ..body } })
}

/// Refuses if it would no longer change what `shown` does.
fn deploy_command(
    cluster: &Cluster,
    caller: &Caller,
    state: &State,
    wanted: &Wanted,
    sources: &[Source],
    shown: &Plan,
) -> ApiResult<command::DeployProject> {
    let plan = Plan::new(cluster, state, wanted, sources)?;
    for service in plan.services.values() {
        for domain in service.domains.iter().filter(|domain| is_new_domain(state, &service.app, domain)) {
            domain_rights::check(state, caller, Some(&wanted.project.name), &service.app, domain)?;
        }
    }
    if plan.changes != shown.changes {
        return Err(ApiError::conflict(format!("{} has just been changed; try again", wanted.project.name)));
    }
    let domains = plan.services.values().flat_map(|service| &service.domains);
    let mut copies = wanted.project.copies;
    copies.declines_replica &= state.feature_level() >= pontoon_core::level::SECOND_COPIES;
    let keeps_settings = state.feature_level() >= pontoon_core::level::COMPOSE_ADDRESSES;
    Ok(command::DeployProject {
        compose: if keeps_settings { wanted.compose.clone() } else { ComposeSettings::default() },
        near: domains.flat_map(|domain| pontoon_core::rules::domains::projects_near(state, domain)).collect(),
        project: wanted.project.name.clone(),
        is_group: wanted.is_group,
        services: plan.services,
        variables: sealed(cluster, state, &wanted.project.name, &wanted.variables)?,
        local_variables: wanted.local_variables.clone(),
        copies,
        template: wanted.template.clone(),
    })
}

fn is_new_domain(state: &State, app: &pontoon_model::AppName, domain: &pontoon_model::Domain) -> bool {
    state.edge().domain(domain).is_none_or(|row| row.app != *app)
}

fn check_scopes(caller: &Caller, state: &State, project: &Project) -> ApiResult<()> {
    caller.check_project_if_any(state, &project.name)?;
    for Service { name, app, .. } in &project.services {
        if state.app(app).is_none() {
            caller
                .check_role(&project.name, Role::Admin)
                .map_err(|error| error.within(&format!("{name} is a new service")))?;
            check_name(state, caller, app)?;
        } else {
            caller.check_app(app, Role::Developer)?;
        }
        if caller.is_of_projects() && state.app(app).is_some_and(|app| app.project.is_none()) {
            caller.check_admin(&format!(", as it moves {app} into {}", project.name))?;
        }
    }
    Ok(())
}

/// Returns the source of each service, and its file.
async fn pack(api: &Api, mut wanted: Wanted) -> ApiResult<(Wanted, Vec<Source>, Vec<Incoming>)> {
    let (mut sources, mut files) = (Vec::new(), Vec::new());
    for at in 0..wanted.project.services.len() {
        let (folder, name) = (api.store.temporary_folder(), wanted.project.services[at].name.clone());
        let packing = on_worker(move || {
            let file = tempfile::NamedTempFile::new_in(folder).map_err(|error| ApiError::internal(&error))?;
            wanted.project.pack(at, &wanted.upload, BufWriter::new(file.as_file())).map_err(refused)?;
            Ok((wanted, file))
        });
        let file;
        (wanted, file) = packing.await.map_err(|error| error.within(&name))?;
        let incoming =
            api.store.copy(file.path(), MAX_PACKED).await.map_err(|error| ApiError::from(error).within(&name))?;
        let (_, detected) =
            examine(file.path().to_owned(), History::default()).await.map_err(|error| error.within(&name))?;
        sources.push(Source { blob: incoming.blob(), detected });
        files.push(incoming);
    }
    Ok((wanted, sources, files))
}

fn database(postgres: &Postgres) -> CreateService {
    CreateService {
        kind: Some(ServiceSettings::POSTGRES.into()),
        password: Some(postgres.password.clone()),
        replicas: Some(3),
        ..CreateService::named(postgres.app.clone())
    }
}

fn not_replaced(postgres: &Postgres, error: ApiError) -> ApiError {
    error.within(&format!("cannot replace {}", postgres.service))
}

fn describe(state: &State, wanted: &Wanted, plan: &Plan) -> ProjectPlan {
    let project = &wanted.project;
    let mut whole = project.plan();
    for (planned, service) in whole.services.iter_mut().zip(&project.services) {
        planned.changes = plan.changes[&service.name].iter().map(ToString::to_string).collect();
        let first = service.exposure.as_ref().and_then(|exposure| exposure.addresses.first());
        if first.is_some_and(|address| address.is_default && address.domain.path() == "/") && wanted.template.is_some()
        {
            planned.url = Some(convert::url_of_app(state, &service.app));
        }
    }
    let managed = wanted.postgres.iter().map(|postgres| PlannedService {
        changes: state.app(&postgres.app).map_or(vec!["new: a replicated PostgreSQL".into()], |_| Vec::new()),
        ..PlannedService::unchanged(&postgres.service, &postgres.app)
    });
    ProjectPlan {
        is_update: state.project(&project.name).is_some_and(|known| !known.services.is_empty()),
        services: managed.chain(whole.services).collect(),
        notes: whole.notes.into_iter().chain(plan::notes(state, wanted)).collect(),
        missing_grants: plan::missing_grants(state, project),
        ..whole
    }
}
