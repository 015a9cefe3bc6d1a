//! Templates and their sources.

use std::collections::BTreeMap;

use axum::extract::State as Context;
use futures_util::StreamExt;
use pontoon_api::Changed;
use pontoon_api::projects::{
    DeployTemplate, FoundTemplates, ProjectPlan, PutTemplateSource, TemplateDetails, TemplateSource,
};
use pontoon_api::query::TemplateQuery;
use pontoon_core::{State, check_env_value, command};
use pontoon_model::accounts::Role;
use pontoon_model::{Domain, ProjectName, TemplateOrigin};
use pontoon_source::compose::{Options, Values};
use pontoon_source::templates::{Definition, Rendered, Setting};

use super::upload::{self, GitSources};
use super::{catalogues, deploy, options, refused};
use crate::builds::download::Downloads;
use crate::builds::source::permit;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{CaughtUp, Json, Key, Path, Query, Snapshot};
use crate::rest::params::check_name;
use crate::rest::worker::on_worker;
use crate::rest::{Api, Cluster};

/// Catalogues that one search downloads at the same time.
const AT_ONCE: usize = 4;

pub(crate) async fn sources(
    Context(downloads): Context<Downloads>,
    caller: Caller,
    Snapshot(state): Snapshot,
) -> Json<Vec<TemplateSource>> {
    // That of a private catalogue may have a token.
    let shown = |url| if caller.can_read_all() { url } else { "(hidden)".to_owned() };
    let (all, default) = (catalogues::listed(&downloads, &state), state.template_sources().is_empty());
    Json(all.into_iter().map(|(name, url)| TemplateSource { name, url: shown(url), default }).collect())
}

pub(crate) async fn put_source(
    Context(api): Context<Api>,
    Context(downloads): Context<Downloads>,
    key: Key,
    Path(name): Path<String>,
    Json(PutTemplateSource { url }): Json<PutTemplateSource>,
) -> ApiResult<Applied<Changed>> {
    check_name("source", &name)?;
    let _permit = permit(&api)?;
    catalogues::read(&downloads, &name, &url).await?;
    api.cluster.change(key, command::SetTemplateSource { name, url: Some(catalogues::url_of(&url)?.into()) }).await
}

pub(crate) async fn remove_source(
    Context(cluster): Context<Cluster>,
    Context(downloads): Context<Downloads>,
    key: Key,
    Path(name): Path<String>,
) -> ApiResult<Applied<Changed>> {
    if downloads.default_catalogues.contains_key(&name) && cluster.newest_state().await?.template_sources().is_empty() {
        return Err(ApiError::conflict(format!(
            "{name} is a default catalogue. Adding a source replaces these, and `default_catalogues = {{}}` in the controllers' \
             configuration turns them off"
        )));
    }
    cluster.change(key, command::SetTemplateSource { name, url: None }).await
}

pub(crate) async fn search(
    Context(api): Context<Api>,
    Context(downloads): Context<Downloads>,
    Query(TemplateQuery { search }): Query<TemplateQuery>,
    _: CaughtUp,
) -> ApiResult<Json<FoundTemplates>> {
    let (_permit, words) = (permit(&api)?, search.unwrap_or_default());
    let downloads = &downloads;
    let read = |(name, url): (String, String)| async move { catalogues::read(downloads, &name, &url).await };
    let mut all = futures_util::stream::iter(api.cluster.feed.look(|state| catalogues::listed(downloads, state)))
        .map(read)
        .buffered(AT_ONCE);
    let mut found = FoundTemplates { templates: Vec::new(), errors: Vec::new() };
    while let Some(catalogue) = all.next().await {
        match catalogue {
            Ok(listed) => {
                found.templates.extend(listed.into_iter().filter(|one| one.matches(&words)).map(|one| one.template))
            }
            Err(error) => found.errors.push(error.into_detail().message),
        }
    }
    Ok(Json(found))
}

pub(crate) async fn show(
    Context(api): Context<Api>,
    Context(downloads): Context<Downloads>,
    Path((source, name)): Path<(String, String)>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<TemplateDetails>> {
    let _permit = permit(&api)?;
    let (template, definition) = catalogues::find(&downloads, &state, &source, &name).await?;
    let compose = definition.compose().map_err(refused)?;
    let options = Options::new(ProjectName::of_other_apps(), Values::new());
    let inputs = Filling { options, domains: BTreeMap::new() }.render(&api, definition, |_, _| Ok(())).await?.inputs;
    Ok(Json(TemplateDetails { template, compose, inputs }))
}

pub(crate) async fn deploy(
    Context(api): Context<Api>,
    Context(sources): Context<GitSources>,
    caller: Caller,
    Path(name): Path<ProjectName>,
    Json(body): Json<DeployTemplate>,
) -> ApiResult<Applied<ProjectPlan>> {
    caller.check_role(&name, Role::Admin)?;
    body.set.iter().try_for_each(|(name, value)| check_env_value(name, value))?;
    let (_permit, state) = (permit(&api)?, api.cluster.state_to_seal_by().await?);
    let origin = origin(&state, &name, &body)?;
    let (_, definition) = catalogues::find(&sources.downloads, &state, &body.source, &body.template).await?;
    let digest = definition.digest();
    if body.digest.is_some_and(|seen| seen != digest) {
        return Err(ApiError::conflict("the template has just changed in its catalogue; try again"));
    }
    let mut options = options::of_template(&api.cluster, &state, &name)?;
    options.stored.extend(body.set.clone());
    let (filling, given) = (Filling { options, domains: origin.domains.clone() }, body.set.clone());
    let complete =
        move |rendered: &mut Rendered, setting: &Setting| rendered.complete(setting, given.keys()).map_err(refused);
    let rendered = filling.render(&api, definition, complete).await?;

    let mut wanted = upload::load(&state, &sources, rendered.upload, rendered.options).await?;
    wanted.project.notes.extend(rendered.notes);
    let known = state.project(&name);
    let has_database = known.is_some_and(|known| known.services.values().any(|service| service.is_managed));
    let is_new = known.is_none_or(|known| known.group.is_none() && known.services.is_empty());
    if body.replicated_postgres && !is_new && !has_database {
        return Err(ApiError::conflict(format!(
            "{name} may have data in its own PostgreSQL; only a new project can get a replicated one"
        )));
    }
    if body.replicated_postgres || has_database {
        let unfit = "it has no plain PostgreSQL whose user and database its other services get from their variables, so that cannot be \
                     replaced";
        wanted.postgres = Some(wanted.project.replace_postgres().ok_or_else(|| refused(unfit))?);
    }
    let replaceable_postgres =
        wanted.project.replaceable_postgres().filter(|_| is_new).map(|postgres| postgres.service);
    wanted.variables.extend(rendered.generated.into_iter().chain(body.set));
    (wanted.template, wanted.pulls) = (Some(origin), body.pull);
    let Applied { index, body } = deploy::run(&api, &caller, wanted, body.dry_run).await?;
    Ok(Applied { index, body: ProjectPlan { template_digest: Some(digest), replaceable_postgres, ..body } })
}

/// Refuses to replace another project, whose volumes and passwords the template would get.
fn origin(state: &State, name: &ProjectName, body: &DeployTemplate) -> ApiResult<TemplateOrigin> {
    let known = state.project(name).filter(|known| known.group.is_some() || !known.services.is_empty());
    let before = known.and_then(|known| known.template.clone());
    if known.is_some()
        && before.as_ref().is_none_or(|before| (&before.source, &before.name) != (&body.source, &body.template))
    {
        return Err(ApiError::conflict(format!(
            "the project {name} was not made from this template; choose another name with --project"
        )));
    }
    let mut domains = before.map(|before| before.domains).unwrap_or_default();
    for (service, host) in &body.domains {
        let domain: Domain = host.parse().map_err(refused)?;
        domain.check_reachable().map_err(refused)?;
        if domain.host() != host || host.contains('*') {
            return Err(ApiError::invalid(format!(
                "{host:?} is not a plain host name; write one such as wiki.example.org"
            )));
        }
        domains.insert(service.clone(), host.clone());
    }
    Ok(TemplateOrigin { source: body.source.clone(), name: body.template.clone(), domains })
}

/// What a template is filled with.
struct Filling {
    options: Options,
    domains: BTreeMap<String, String>,
}

impl Filling {
    async fn render(
        self,
        api: &Api,
        definition: Definition,
        then: impl FnOnce(&mut Rendered, &Setting) -> ApiResult<()> + Send + 'static,
    ) -> ApiResult<Rendered> {
        let temporary = api.store.temporary_folder();
        on_worker(move || {
            let setting = Setting { options: &self.options, domains: &self.domains, temporary: &temporary };
            let mut rendered = definition.render(&setting).map_err(refused)?;
            then(&mut rendered, &setting).map(|()| rendered)
        })
        .await
    }
}
