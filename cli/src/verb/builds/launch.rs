//! The first deploy of an app: shows the plan, asks once, and sets up what the app needs (docs/decisions/0067).
//!
//! Nothing is undone after a failure. The next plan leaves out what exists, so the same command continues.

use std::path::Path;

use anyhow::{Context as _, bail};
use pontoon_api::builds::proposal::{Proposal, ProposedDatabase};
use pontoon_api::manifest::Variable;
use pontoon_api::query::AppQuery;
use pontoon_api::states::{OperationKind, OperationState};
use pontoon_api::{App, ChangeEnv, call};
use pontoon_model::{AppName, OperationId, ProcessName, SettingKey};
use pontoon_source::{History, Prepared, proposal};

use super::deploy::DeployArgs;
use super::{dry_run, settings, which_app};
use crate::client::Client;
use crate::{operation, output};

/// The feature level that has stored settings.
const STORED_SETTINGS: u32 = 7;

/// The plan that the user has agreed to. `None` if the app has been built before, or lacks nothing.
pub(super) async fn agree(
    client: &Client,
    args: &DeployArgs,
    (app, existing): (&AppName, Option<&App>),
    archive: &Path,
) -> anyhow::Result<Option<Proposal>> {
    let Some(mut history) = history(client, app, existing).await? else { return Ok(None) };
    if history.is_below_level_7 && !args.set.is_empty() {
        bail!("--set needs feature level 7; finish the upgrade with `pontoon upgrade --finalize`. Nothing was changed");
    }
    history.stored.extend(args.set.clone());
    let Prepared { inspection, detected, .. } = dry_run::prepare(archive, history.clone()).await?;
    let mut plan = proposal::of(&inspection, &detected, &history);
    if args.no_database {
        (plan.databases, plan.migration, plan.migrating_start) = (Vec::new(), None, None);
    }
    if existing.is_some() && plan.databases.is_empty() && plan.secrets.is_empty() && plan.migrating_start.is_none() {
        return Ok(None);
    }
    for database in &plan.databases {
        creation_in_progress(client, app, database).await?;
    }
    let name = format!("{app} ({})", if existing.is_some() { "exists, never deployed" } else { "new" });
    let runtime =
        args.image.clone().unwrap_or_else(|| format!("{}, detected by {}", detected.label(), detected.because));
    let mut rows = vec![("app".to_owned(), name), ("runtime".to_owned(), runtime)];
    rows.extend(proposal::describe(&plan, app)?);
    for (name, _) in detected.manifest.env.iter().filter(|(_, variable)| **variable == Variable::Required) {
        let is_planned = plan.secrets.contains_key(name) || plan.databases.iter().any(|one| one.variable == *name);
        if !is_planned && !history.variables.contains(name) && !detected.manifest.secrets.contains_key(name) {
            rows.push(("missing".to_owned(), format!("{name}; nothing is built until you have set it")));
        }
    }
    let width = rows.iter().map(|(label, _)| label.len()).max().unwrap_or_default();
    rows.iter().for_each(|(label, text)| output::note(&format!("  {label:width$}  {}", output::escaped(text))));
    // A name that was typed may be a misspelling of an app that exists.
    let default = existing.is_some() || args.app.app.is_none();
    if !args.yes && !which_app::confirm("Set this up and deploy?", default)? {
        bail!("nothing was changed; --app NAME, --set KEY=VALUE and --no-database change the plan");
    }
    Ok(Some(plan))
}

async fn history(client: &Client, app: &AppName, existing: Option<&App>) -> anyhow::Result<Option<History>> {
    let mut history = History { app: Some(app.clone()), ..History::default() };
    if let Some(row) = existing {
        if row.newest.is_some() || !client.send(call::list_builds(&AppQuery::of(app))).await?.is_empty() {
            return Ok(None);
        }
        history.variables = match client.send(call::show_env(app)).await {
            // A token that may only deploy could not set anything up either.
            Err(error) if error.code() == Some(pontoon_api::ErrorCode::Forbidden) => return Ok(None),
            env => env?.into_keys().collect(),
        };
        history.memory = row.scale.get(&ProcessName::web()).map(|scale| scale.memory);
    }
    history.is_below_level_7 = client.send(call::show_status()).await?.feature_level < STORED_SETTINGS;
    history.keeps_former_defaults = history.is_below_level_7;
    if existing.is_some() && !history.is_below_level_7 {
        history.stored = client.send(call::show_settings(app)).await?.stored;
    }
    // A member of a project may not list them.
    let hosts = client.send(call::list_hosts()).await.unwrap_or_default();
    history.most_memory = hosts.iter().map(|host| host.memory).max();
    Ok(Some(history))
}

/// The operation of an earlier attempt. A database that merely has the name is refused: it may hold anybody's data.
async fn creation_in_progress(
    client: &Client,
    app: &AppName,
    database: &ProposedDatabase,
) -> anyhow::Result<Option<OperationId>> {
    let name = database.name(app)?;
    if client.send(call::list_apps()).await?.iter().all(|other| other.name != name) {
        return Ok(None);
    }
    let operations = client.send(call::list_operations(&AppQuery::of(&name))).await?;
    match operations.iter().find(|one| one.kind == OperationKind::CreateService && one.state == OperationState::Running)
    {
        Some(running) => Ok(Some(running.id)),
        None => bail!(
            "{name} exists already, and is not attached to {app}. Choose another name with --app. Or, to use its data, \
             run `pontoon app create {app}` if necessary, then `pontoon db attach {name} --as {} --app {app}`, and \
             deploy again",
            database.variable
        ),
    }
}

/// Gives an existing app what its plan has. Each step says what it has made.
pub(super) async fn set_up(client: &Client, app: &AppName, plan: &Proposal) -> anyhow::Result<()> {
    if !plan.secrets.is_empty() {
        let change = ChangeEnv { set: proposal::generate_secrets(plan), unset: Vec::new(), stage: true };
        client.send(call::change_env(app, &change)).await?;
        output::note(&format!("generated {}", pontoon_source::listed(&Vec::from_iter(plan.secrets.keys()))));
    }
    if let Some(command) = &plan.migrating_start {
        settings::stage(client, app, [(SettingKey::Start, command.clone())].into()).await?;
        output::note(&format!("stored the start command; `pontoon settings unset start --app {app}` removes it"));
    }
    // Before the database, without which a second attempt would not propose it again.
    if let Some(command) = &plan.migration
        && plan.has_stored_settings
    {
        settings::stage(client, app, [(SettingKey::Release, command.clone())].into()).await?;
        output::note(&format!("stored the release command; `pontoon settings unset release --app {app}` removes it"));
    }
    for database in &plan.databases {
        let name = database.name(app)?;
        let failure = || format!("cannot set up {name}; if the app does not need it, add --no-database");
        attach(client, app, database).await.with_context(failure)?;
        output::note(&format!("created {name}, and attached it as {}", database.variable));
    }
    Ok(())
}

async fn attach(client: &Client, app: &AppName, database: &ProposedDatabase) -> anyhow::Result<()> {
    let is_attached =
        async || anyhow::Ok(client.send(call::show_env(app).linearizable()).await?.contains_key(&database.variable));
    // An earlier attempt may have finished while the question was open.
    if is_attached().await? {
        return Ok(());
    }
    let id = match creation_in_progress(client, app, database).await? {
        Some(id) => id,
        None => {
            let answer = client.send(call::create_service(&proposal::creation(database, app)?)).await;
            operation::started(operation::accepted(client, answer).await?.operation)?
        }
    };
    operation::until_done(client, id).await?;
    anyhow::ensure!(is_attached().await?, "somebody else has created it, and not for {app}");
    Ok(())
}

pub(super) fn how_to_continue(app: &AppName) -> String {
    format!("the app {app} exists with all that is reported above, and is not deployed; the same command continues")
}
