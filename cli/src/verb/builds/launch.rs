//! The first deploy of an app: shows the plan, asks once, and has the cluster carry it out (docs/decisions/0067).
//!
//! The next plan leaves out what exists, so the same command continues after a failure.

use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use pontoon_api::builds::proposal::{AppSetUp, Proposal, SetUpApp};
use pontoon_api::git_sync::ConnectGit;
use pontoon_api::manifest::Variable;
use pontoon_api::query::{AppQuery, InspectQuery};
use pontoon_api::{App, ErrorCode, Source, call};
use pontoon_model::{AppName, ProcessName, ServiceSettings};
use pontoon_source::{History, Prepared, listed, proposal};

use super::deploy_args::DeployArgs;
use super::{dry_run, which_app};
use crate::client::Client;
use crate::{operation, output, second_copies};

const UPGRADE_FIRST: &str = "cannot set up the app; if the cluster runs 1.1, run `pontoon upgrade` first";

/// The plan that the user has agreed to. `None` if the app has been built before, or lacks nothing.
pub(super) async fn agree(
    client: &Client,
    args: &DeployArgs,
    (app, existing): (&AppName, Option<&App>),
    archive: &Path,
) -> anyhow::Result<Option<Proposal>> {
    let Some(mut history) = history(client, app, existing).await? else { return Ok(None) };
    history.stored.extend(args.set.clone());
    let Prepared { inspection, detected, .. } = dry_run::prepare(archive, history.clone()).await?;
    let mut plan = proposal::of(&inspection, &detected, &history);
    if args.no_database {
        plan = plan.without_databases();
    }
    if existing.is_some() && !plan.has_steps() {
        return Ok(None);
    }
    let name = format!("{app} ({})", if existing.is_some() { "exists, never deployed" } else { "new" });
    let runtime =
        args.image.clone().unwrap_or_else(|| format!("{}, detected by {}", detected.label(), detected.because));
    let mut rows = vec![("app".to_owned(), name), ("runtime".to_owned(), runtime)];
    rows.extend(proposal::describe(&plan, app)?);
    if !detected.builder_variables.is_empty() {
        rows.push(("follows".to_owned(), listed(&detected.builder_variables)));
    }
    let standbys = plan.databases.iter().filter(|one| one.kind == ServiceSettings::POSTGRES).count() as u64;
    let project = existing.and_then(|app| app.project.as_ref());
    let cost = second_copies::cost_of_new_app(client, project, standbys).await;
    rows.extend(cost.filter(|_| !detected.settings.declines_replica).map(|cost| ("copies".to_owned(), cost)));
    for (name, _) in detected.manifest.env.iter().filter(|(_, variable)| **variable == Variable::Required) {
        let is_planned = plan.secrets.contains_key(name) || plan.databases.iter().any(|one| one.variable == *name);
        if !is_planned && !history.variables.contains(name) && !detected.manifest.secrets.contains_key(name) {
            rows.push(("missing".to_owned(), format!("{name}; nothing is built until you have set it")));
        }
    }
    show(&rows);
    // A name that was typed may be a misspelling of an app that exists.
    let default = existing.is_some() || args.app.app.is_none();
    if !args.yes && !which_app::confirm("Set this up and deploy?", default)? {
        bail!("nothing was changed; --app NAME, --set KEY=VALUE and --no-database change the plan");
    }
    Ok(Some(plan))
}

pub(super) fn show(rows: &[(String, String)]) {
    let width = rows.iter().map(|(label, _)| label.len()).max().unwrap_or_default();
    rows.iter().for_each(|(label, text)| output::note(&format!("  {label:width$}  {}", output::escaped(text))));
}

async fn was_built(client: &Client, app: &App) -> anyhow::Result<bool> {
    Ok(app.newest.is_some() || !client.send(call::list_builds(&AppQuery::of(&app.name))).await?.is_empty())
}

async fn history(client: &Client, app: &AppName, existing: Option<&App>) -> anyhow::Result<Option<History>> {
    let mut history = History { app: Some(app.clone()), ..History::default() };
    if let Some(row) = existing {
        if was_built(client, row).await? {
            return Ok(None);
        }
        let variables = match client.send(call::show_env(app)).await {
            // A token that may only deploy could not set anything up either.
            Err(error) if error.code() == Some(ErrorCode::Forbidden) => return Ok(None),
            env => env?,
        };
        history.variables = variables.keys().cloned().collect();
        history.builder_variables = variables.into_iter().filter(|(name, _)| History::is_for_builder(name)).collect();
        history.memory = row.scale.get(&ProcessName::web()).map(|scale| scale.memory);
    }
    if existing.is_some() {
        history.stored = client.send(call::show_settings(app)).await?.stored;
    }
    // A member of a project may not list them.
    let hosts = client.send(call::list_hosts()).await.unwrap_or_default();
    history.most_memory = hosts.iter().map(|host| host.memory).max();
    Ok(Some(history))
}

/// What the user has said about the plan of `git connect`.
#[derive(Clone, Copy)]
pub(super) struct Consent {
    pub(super) yes: bool,
    pub(super) no_database: bool,
}

/// Before a repository is connected, which starts the first build. Scripts get no plan, unless they ask for it.
pub(super) async fn for_repository(
    client: &Client,
    app: &AppName,
    repository: &ConnectGit,
    consent: Consent,
) -> anyhow::Result<()> {
    if !consent.yes && !crate::confirm::can_ask() {
        return Ok(());
    }
    match client.send(call::show_app(app)).await {
        Ok(row) if !was_built(client, &row).await? => {}
        // It may be a project.
        Err(error) if !error.is_not_found() => return Err(error.into()),
        _ => return Ok(()),
    }
    let query = InspectQuery { app: Some(app.clone()), ..InspectQuery::default() };
    let proposed = match client.send(call::inspect_git(&query, repository)).await {
        Ok(source) => source.proposal,
        Err(error) if error.code().is_none() => return Err(error.into()),
        Err(refusal) => {
            output::note(&format!("{app} gets no plan: {refusal}"));
            None
        }
    };
    let chosen = proposed.map(|plan| if consent.no_database { plan.without_databases() } else { plan });
    let Some(plan) = chosen.filter(Proposal::has_steps) else { return Ok(()) };
    show(&proposal::describe(&plan, app)?);
    if !consent.yes && !which_app::confirm("Set this up and deploy?", true)? {
        bail!("nothing was changed; --no-database changes the plan");
    }
    let request = SetUpApp::of(app).following(&plan);
    let started = send(client, &request).await?;
    report(&request).iter().for_each(|line| output::note(line));
    until_attached(client, &request, started).await.with_context(|| how_to_continue(app))
}

/// For a push and for MCP, which cannot ask. Returns what was done, or why not. The build waits for the databases.
pub(crate) async fn unasked(
    client: &Client,
    app: &AppName,
    source: &Source,
    no_database: bool,
) -> anyhow::Result<Vec<String>> {
    let Some(plan) = source.proposal.clone() else { return Ok(Vec::new()) };
    let plan = if no_database { plan.without_databases() } else { plan };
    if !plan.has_steps() {
        return Ok(Vec::new());
    }
    let request = SetUpApp::of(app).following(&plan);
    match client.send(call::set_up_app(&request)).await {
        Ok(_) => {}
        // Such a token has always been enough to deploy.
        Err(error) if error.code() == Some(ErrorCode::Forbidden) => {
            let variables = plan.databases.iter().map(|one| &one.variable).chain(plan.secrets.keys());
            let needs = match Vec::from_iter(variables) {
                names if names.is_empty() => "its migrations".to_owned(),
                names => listed(&names),
            };
            return Ok(vec![format!("warning: {app} is deployed without {needs}: {error}")]);
        }
        Err(error) if error.code() == Some(ErrorCode::NotFound) => return Err(error).context(UPGRADE_FIRST),
        Err(error) => return Err(error.into()),
    }
    let mut lines = report(&request);
    for one in &plan.databases {
        lines.push(format!("creating {} for {}, as {}", one.name(app)?, one.variable, one.because));
    }
    Ok(lines)
}

pub(super) async fn send(client: &Client, request: &SetUpApp) -> anyhow::Result<AppSetUp> {
    match client.send(call::set_up_app(request)).await {
        Err(error) if error.code() == Some(ErrorCode::NotFound) => Err(error).context(UPGRADE_FIRST),
        Err(error) if error.code().is_some() && !request.databases.is_empty() => {
            Err(error).context("cannot carry out the plan; --no-database leaves its databases out")
        }
        answer => Ok(answer?),
    }
}

/// What a request has done at once.
pub(super) fn report(SetUpApp { app, secrets, settings, .. }: &SetUpApp) -> Vec<String> {
    let generated = (!secrets.is_empty()).then(|| format!("generated {}", listed(&Vec::from_iter(secrets.keys()))));
    let stored = |key| format!("stored the setting {key}; `pontoon settings unset {key} --app {app}` removes it");
    generated.into_iter().chain(settings.keys().map(stored)).collect()
}

pub(super) async fn until_attached(client: &Client, request: &SetUpApp, started: AppSetUp) -> anyhow::Result<()> {
    for database in &request.databases {
        let (name, variable) = (database.name(&request.app)?, &database.variable);
        let failure = || format!("cannot set up {name}; if the app does not need it, add --no-database");
        if let Some(operation) = started.databases.get(&name) {
            operation::until_done(client, *operation).await.with_context(failure)?;
        }
        let variables = client.send(call::show_env(&request.app).linearizable()).await?;
        ensure!(variables.contains_key(variable), "{}; `pontoon operation list` says why", failure());
        if started.databases.contains_key(&name) {
            output::note(&format!("created {name}, and attached it as {variable}"));
        }
    }
    Ok(())
}

pub(super) fn how_to_continue(app: &AppName) -> String {
    format!("the app {app} exists with all that is reported above, and is not deployed; the same command continues")
}
