//! Deploys of compose files.

use std::collections::BTreeSet;
use std::path::PathBuf;

use axum::body::Body;
use axum::extract::State as Context;
use http::HeaderMap;
use pontoon_api::projects::ProjectPlan;
use pontoon_api::query::DeployProjectQuery;
use pontoon_core::State;
use pontoon_core::placement::groups;
use pontoon_model::ProjectName;
use pontoon_source::compose::{self, Options, Project, Tree, Upload};

use super::deploy::{self, Wanted};
use super::variables::variables;
use super::{plan, refused};
use crate::builds::download::Downloads;
use crate::builds::git::{Repositories, remote_settings};
use crate::builds::source;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Path, Query};
use crate::rest::worker::on_worker;

pub(crate) async fn deploy(
    Context(api): Context<Api>,
    Context(sources): Context<GitSources>,
    caller: Caller,
    Path(name): Path<ProjectName>,
    Query(DeployProjectQuery { file, dry_run, pull }): Query<DeployProjectQuery>,
    headers: HeaderMap,
    body: Body,
) -> ApiResult<Applied<ProjectPlan>> {
    let allowed = api.cluster.feed.look(|state| caller.check_project_if_any(state, &name));
    let (_permit, mut incoming) = source::receive(&api, allowed, &headers, body).await?;
    let path = incoming.flushed().await?.to_owned();
    let upload = read(path, file).await?;
    drop(incoming);
    deploy_upload(&api, &sources, &caller, name, upload, pull, dry_run).await
}

/// `file` is the compose file in the archive, if it has none of the usual names.
pub(crate) async fn read(archive: PathBuf, file: Option<String>) -> ApiResult<Upload> {
    on_worker(move || Upload::read(&archive, file.as_deref()).map_err(refused)).await
}

pub(crate) async fn deploy_upload(
    api: &Api,
    sources: &GitSources,
    caller: &Caller,
    name: ProjectName,
    mut upload: Upload,
    pull: bool,
    dry_run: bool,
) -> ApiResult<Applied<ProjectPlan>> {
    let state = api.cluster.state_to_seal_by().await?;
    caller.check_project_if_any(&state, &name)?;
    check_no_template(&state, &name)?;
    let mut variables = variables(&api.cluster, &state, &name)?;
    variables.append(&mut upload.settings.variables);
    let is_of_cli = upload.is_of_cli;
    let mut wanted = load(&state, sources, upload, Options::new(name, variables)).await?;
    wanted.pulls = pull;
    if state.project(&wanted.project.name).is_some_and(|project| project.preview_of.is_some()) {
        keep_small(&mut wanted.project);
    }
    match is_of_cli {
        true => wanted.local_variables = local_variables(&state, &wanted.project),
        false => check_none_is_lost(&state, &wanted.project)?,
    }
    deploy::run(api, caller, wanted, dry_run).await
}

/// Takes out of a preview what is meant for production.
fn keep_small(project: &mut Project) {
    project.copies.replica = None;
    for service in &mut project.services {
        service.scale.count = service.scale.count.map(|count| count.min(1));
    }
}

/// A folder that happens to have the name of a template must not replace it.
fn check_no_template(state: &State, name: &ProjectName) -> ApiResult<()> {
    let running = state.project(name).filter(|project| !project.services.is_empty());
    let Some(template) = running.and_then(|project| project.template.as_ref()) else { return Ok(()) };
    Err(ApiError::conflict(format!(
        "the project {name} was made from the template {}/{}; choose another name. To replace the template with this file, run `pontoon \
         project remove {name}` first, which keeps its volumes",
        template.source, template.name
    )))
}

/// The variables whose values are not those of the project.
fn local_variables(state: &State, project: &Project) -> BTreeSet<String> {
    let is_stored =
        |name: &String| state.project(&project.name).is_some_and(|known| known.variables.contains_key(name));
    let local = project.used_variables.iter().filter(|(name, has_value)| **has_value && !is_stored(name));
    local.map(|(name, _)| name.clone()).collect()
}

/// Otherwise a push would replace a password of a `.env` that git ignores with the file's default.
fn check_none_is_lost(state: &State, project: &Project) -> ApiResult<()> {
    let local = state.project(&project.name).into_iter().flat_map(|known| &known.local_variables);
    let lost: Vec<_> = local.filter(|name| project.used_variables.get(*name) == Some(&false)).cloned().collect();
    if lost.is_empty() {
        return Ok(());
    }
    Err(ApiError::conflict(format!(
        "it has no value for {}, which its last deploy got from a shell or a .env file. Store the values with `pontoon project env import \
         {1} .env` or `pontoon project env set {1} NAME=VALUE`; an empty one gives the default of ${{NAME:-default}}",
        lost.join(", "),
        project.name
    )))
}

/// What is needed to fetch build contexts.
#[derive(Clone)]
pub(crate) struct GitSources {
    pub(crate) downloads: Downloads,
    pub(crate) repositories: Repositories,
}

/// Translates the compose file of an upload, with the repositories that it builds from.
pub(super) async fn load(
    state: &State,
    sources: &GitSources,
    upload: Upload,
    mut options: Options,
) -> ApiResult<Wanted> {
    let known = state.apps().filter(|app| plan::belongs_to(state, app, &options.name)).map(|app| &app.name);
    let was_group = groups::would_be_group(state, &options.name, known);
    options.is_group = was_group;
    let (mut upload, first) = translate(upload, &options).await?;
    let apps = first.services.iter().map(|service| &service.app);
    options.is_group = groups::would_be_group(state, &options.name, apps);
    if options.is_group == was_group && first.services.iter().all(|service| service.image.missing.is_none()) {
        return Ok(Wanted::new(upload, first, was_group));
    }
    let mut notes = Vec::new();
    for repository in first.services.iter().filter_map(|service| service.image.missing.clone()) {
        if upload.checkout(&repository).is_some() {
            continue;
        }
        let shown = repository.shown();
        let within = |error: ApiError| error.within(&format!("cannot fetch {shown}"));
        let settings = remote_settings(&sources.downloads, &repository.url).await.map_err(within)?;
        let files =
            sources.repositories.fetch(&repository.url, &repository.reference, &settings).await.map_err(within)?;
        let added = repository.clone();
        upload = on_worker(move || upload.add_checkout(added, files).map(|()| upload).map_err(refused)).await?;
        if upload.checkout(&repository).is_some_and(|folder| upload.entry(&folder.join(".gitmodules")).is_some()) {
            notes.push(format!("the submodules of {shown} are not fetched"));
        }
    }
    let (upload, mut project) = translate(upload, &options).await?;
    project.notes.extend(notes);
    Ok(Wanted::new(upload, project, options.is_group))
}

async fn translate(upload: Upload, options: &Options) -> ApiResult<(Upload, Project)> {
    let options = options.clone();
    on_worker(move || {
        let project = compose::load(&upload, &upload.settings.file, &options).map_err(refused)?;
        Ok((upload, project))
    })
    .await
}
