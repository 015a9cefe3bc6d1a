//! Deploys of compose files.

use std::collections::BTreeSet;
use std::path::PathBuf;

use axum::body::Body;
use axum::extract::State as Context;
use http::HeaderMap;
use pontoon_api::projects::ProjectPlan;
use pontoon_api::query::DeployProjectQuery;
use pontoon_core::State;
use pontoon_core::level;
use pontoon_core::placement::groups;
use pontoon_model::ProjectName;
use pontoon_source::compose::{self, Options, Project, Tree, Upload};

use super::deploy::{self, Wanted};
use super::{options, plan, refused};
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
    Query(query): Query<DeployProjectQuery>,
    headers: HeaderMap,
    body: Body,
) -> ApiResult<Applied<ProjectPlan>> {
    let allowed = api.cluster.feed.look(|state| caller.check_project_if_any(state, &name));
    let (_permit, mut incoming) = source::receive(&api, allowed, &headers, body).await?;
    let path = incoming.flushed().await?.to_owned();
    let upload = read(path).await?;
    drop(incoming);
    deploy_upload(&api, &sources, &caller, name, upload, &query).await
}

pub(crate) async fn read(archive: PathBuf) -> ApiResult<Upload> {
    on_worker(move || Upload::read(&archive).map_err(refused)).await
}

pub(crate) async fn deploy_upload(
    api: &Api,
    sources: &GitSources,
    caller: &Caller,
    name: ProjectName,
    mut upload: Upload,
    query: &DeployProjectQuery,
) -> ApiResult<Applied<ProjectPlan>> {
    let state = api.cluster.state_to_seal_by().await?;
    caller.check_project_if_any(&state, &name)?;
    check_no_template(&state, &name)?;
    let chosen = choose_file(&state, &name, &mut upload, query)?;
    let mut options = options::of_project(&api.cluster, &state, &name)?;
    options.variables = std::mem::take(&mut upload.settings.variables);
    options.choices = query.choices().map_err(ApiError::invalid)?;
    options.proposes = query.propose && options.has_level_8 && options::is_new(&state, &name);
    if !options.has_level_8 && !options.choices.is_empty() {
        return Err(ApiError::conflict(level::refusal("choosing addresses", level::COMPOSE_ADDRESSES)));
    }
    let is_of_cli = upload.is_of_cli;
    let mut wanted = load(&state, sources, upload, options).await.map_err(|error| chosen.in_error(error))?;
    if query.named_after_folder {
        check_same_folder(&state, &wanted.project, query)?;
    }
    wanted.pulls = query.pull;
    wanted.compose.addresses = wanted.project.addresses.clone();
    (wanted.compose.file, wanted.compose.folder) = (Some(chosen.file.clone()), query.folder.or(wanted.compose.folder));
    if state.project(&wanted.project.name).is_some_and(|project| project.preview_of.is_some()) {
        keep_small(&mut wanted.project);
    }
    match is_of_cli {
        true => wanted.local_variables = local_variables(&state, &wanted.project),
        false => check_none_is_lost(&state, &wanted.project)?,
    }
    let Applied { index, body } = deploy::run(api, caller, wanted, query.dry_run).await?;
    let ChosenFile { file, others, is_ambiguous } = chosen;
    Ok(Applied { index, body: ProjectPlan { file: Some(file), other_files: others, is_ambiguous, ..body } })
}

pub(crate) struct ChosenFile {
    file: String,
    /// Empty unless the cluster has chosen.
    others: Vec<String>,
    is_ambiguous: bool,
}

impl ChosenFile {
    fn in_error(&self, error: ApiError) -> ApiError {
        match self.others.as_slice() {
            [] => error,
            others => error.within(&format!("{} (the other compose files are {})", self.file, others.join(", "))),
        }
    }
}

pub(crate) fn choose_file(
    state: &State,
    name: &ProjectName,
    upload: &mut Upload,
    query: &DeployProjectQuery,
) -> ApiResult<ChosenFile> {
    let only = |file: &str| ChosenFile { file: file.to_owned(), others: Vec::new(), is_ambiguous: false };
    if upload.is_of_cli {
        return Ok(only(&upload.settings.file.file_name().unwrap_or_default().to_string_lossy()));
    }
    if let Some(file) = &query.file {
        return upload.choose(file).then(|| only(file)).ok_or_else(|| refused(format!("the upload has no {file}")));
    }
    let (found, is_new) = (upload.compose_files(), options::is_new(state, name));
    if query.if_preferred && !found.is_preferred {
        return Err(ApiError::not_found("it has no compose file that it is meant to be deployed with"));
    }
    let kept = state.project(name).and_then(|known| known.compose.file.as_ref());
    if let Some(file) = kept.filter(|file| upload.choose(file)) {
        return Ok(only(file));
    }
    let usual = found.usual().filter(|_| !(query.propose && is_new));
    let best = match query.dry_run {
        _ if usual.is_some() || !is_new => usual,
        true => found.files.first(),
        false => found.best("name one").map_err(refused)?,
    };
    let missing = || refused(format!("the upload has no {}", kept.cloned().unwrap_or(compose::FILES.join(" or "))));
    let file = best.filter(|file| upload.choose(file)).ok_or_else(missing)?;
    let others = found.files.iter().filter(|other| *other != file).cloned().collect();
    Ok(ChosenFile { file: file.clone(), others, is_ambiguous: found.is_ambiguous && usual.is_none() })
}

/// Many repositories keep their compose file in a folder such as `deploy`.
fn check_same_folder(state: &State, project: &Project, query: &DeployProjectQuery) -> ApiResult<()> {
    let name = &project.name;
    let Some(known) = state.project(name).filter(|_| !options::is_new(state, name)) else { return Ok(()) };
    let is_same = match known.compose.folder {
        Some(folder) => query.folder == Some(folder),
        // 1.1 has not recorded its folder.
        None if !known.compose.fills_variables => {
            known.services.keys().all(|service| project.services.iter().any(|own| own.name == *service))
        }
        None => false,
    };
    if is_same {
        return Ok(());
    }
    Err(ApiError::conflict(format!(
        "the project {name} exists, and was not deployed from this folder. Give this one another name with --app NAME, \
         or give --app {name} to replace that project's services and use its data"
    )))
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
        return Ok(Wanted::new(upload, first, &options));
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
    Ok(Wanted::new(upload, project, &options))
}

async fn translate(upload: Upload, options: &Options) -> ApiResult<(Upload, Project)> {
    let options = options.clone();
    on_worker(move || {
        let project = compose::load(&upload, &upload.settings.file, &options).map_err(refused)?;
        Ok((upload, project))
    })
    .await
}
