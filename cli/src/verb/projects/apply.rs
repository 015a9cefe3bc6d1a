//! `pontoon project apply`. It keeps no state: each run compares anew, so it continues after any interruption.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use pontoon_api::data::services::UpdateService;
use pontoon_api::projects::{ChangeProject, NamedProject};
use pontoon_api::query::{AppQuery, DomainQuery, OperationsQuery};
use pontoon_api::states::{BuildState, OperationState};
use pontoon_api::traffic::edge::AddDomain;
use pontoon_api::{Build, Call, ChangeEnv, Changed, CreateApp, Endpoint, call};
use pontoon_model::{DeploymentId, ProjectName};

use super::current::Current;
use super::load::Wanted;
use super::plan::{Action, Change, Phase, Plan, Problem};
use super::{FileArgs, compare};
use crate::client::Client;
use crate::progress::Progress;
use crate::session::Session;
use crate::verb::builds::{deploy, git, unattended};
use crate::verb::data::service::replicas;
use crate::{operation, output, wait};

/// For the work that an earlier run, or somebody else, has begun.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30 * 60);
const CONTINUES: &str = "the changes above are made or under way; the same command makes the others";
const NOT_RESTARTED: &str = "these apps lack the new secrets; fix the cause, then run `pontoon restart` for each";

pub(super) async fn run(session: &Session, args: &FileArgs) -> anyhow::Result<()> {
    let (client, wanted) = (&session.client, Wanted::load(args)?);
    let project = &wanted.file.project;
    until_idle(session, &wanted).await?;
    let current = Current::read(client, project).await?;
    let mut plan = compare::plan(&wanted, &current);
    check_rights(client, &wanted, &current, &mut plan).await?;
    plan.check()?;
    if plan.changes.is_empty() {
        return Ok(output::print(session.format, &plan, Plan::to_string)?);
    }
    let restarted = Vec::from_iter(plan.changes.iter().filter(|one| one.restarts).filter_map(|one| one.app.clone()));
    wait::warn_before_restart(client, &restarted).await;
    wait::unless_interrupted(make(session, project, &plan.changes), CONTINUES).await?;

    let after = compare::plan(&wanted, &Current::read(client, project).await?);
    let problems = after.problems.iter().map(|problem| problem.message.clone());
    let left = Vec::from_iter(problems.chain(after.changes.iter().map(Change::to_string))).join("\n  ");
    ensure!(left.is_empty(), "all changes were made, but {project} still differs from its file:\n  {left}");
    let done = Plan { changes: plan.changes, ..after };
    let summary =
        format!("made {}; {project} is as its file describes it", output::counted(done.changes.len() as u64, "change"));
    output::print(session.format, &done, |_| summary)?;
    done.notes.iter().for_each(|note| output::note(&format!("note: {note}")));
    Ok(())
}

/// A plan made meanwhile would repeat or cancel that work.
async fn until_idle(session: &Session, wanted: &Wanted) -> anyhow::Result<()> {
    let (client, file, all) = (&session.client, &wanted.file, AppQuery::default());
    let (progress, began) = (Progress::start(), Instant::now());
    loop {
        let (apps, builds, operations) = tokio::try_join!(
            client.send(call::list_apps().linearizable()),
            client.send(call::list_builds(&all)),
            client.send(call::list_operations(&all)),
        )?;
        let deploying = apps.iter().filter(|app| app.deployment.is_some()).map(|app| &app.name);
        let building = builds.iter().filter(|build| matches!(build.state, BuildState::Queued | BuildState::Running));
        let running = operations.iter().filter(|operation| operation.state == OperationState::Running);
        let mut busy = deploying.chain(building.map(|build| &build.app)).chain(running.flat_map(|one| &one.app));
        let Some(app) = busy.find(|app| file.apps.contains_key(*app) || file.databases.contains_key(*app)) else {
            return replicas::until_joined(session, &Vec::from_iter(file.databases.keys().cloned())).await;
        };
        ensure!(began.elapsed() < BUSY_TIMEOUT, "{app} is still busy; nothing was changed. Try again later");
        progress.now(&format!("waiting for a deploy or an operation of {app} to end"));
        tokio::time::sleep(5 * wait::POLL).await;
    }
}

/// Who may create an app or the project may also change it.
async fn check_rights(client: &Client, wanted: &Wanted, current: &Current, plan: &mut Plan) -> anyhow::Result<()> {
    let mut needs = Vec::new();
    for change in &plan.changes {
        let existing = change.app.as_ref().filter(|app| current.projects.contains_key(*app));
        let endpoint = change.action.endpoint();
        let creates = matches!(endpoint, Endpoint::CreateApp | Endpoint::CreateService);
        if existing.is_some()
            || endpoint == Endpoint::CreateProject
            || current.exists && (creates || change.app.is_none())
        {
            needs.push((existing.cloned(), endpoint, change.line, format!("you may not do this: {change}")));
        }
    }
    for (name, _) in wanted.file.apps.iter().filter(|(_, app)| !app.secrets.is_empty()) {
        if current.facts.get(name).is_some_and(|facts| facts.variables.is_none()) {
            let what = format!("you may not check the secrets of {name}");
            needs.push((Some(name.clone()), Endpoint::ShowEnv, wanted.line(Some(name), &["secrets"]), what));
        }
    }
    let mut allowed = BTreeMap::new();
    for (app, endpoint, line, what) in needs {
        if !allowed.contains_key(&app) {
            let project = Some(plan.project.clone()).filter(|_| app.is_none() && current.exists);
            let query = OperationsQuery { app: app.clone(), project };
            allowed.insert(app.clone(), client.send(call::show_operations(&query)).await?.allowed);
        }
        if !allowed[&app].contains(endpoint.name()) {
            plan.problems
                .push(Problem { line, message: format!("{what}; ask an admin for the right, or to apply it") });
        }
    }
    Ok(())
}

async fn make(session: &Session, project: &ProjectName, changes: &[Change]) -> anyhow::Result<()> {
    let are_joined =
        |one: &Change, next: &Change| (one.phase, &one.app) == (Phase::Settings, &next.app) && next.phase == one.phase;
    for group in changes.chunk_by(are_joined) {
        let failed = |change: &Change| {
            format!("cannot apply \"{change}\"; `pontoon project plan` shows what is left, and apply continues")
        };
        let mut last = None;
        for change in group {
            output::note(&change.to_string());
            let started = make_one(session, project, change).await;
            last = started.with_context(|| failed(change))?.map(|deployment| (change, deployment)).or(last);
        }
        if let Some((change @ Change { app: Some(app), .. }, deployment)) = last {
            wait::deployment(&session.client, app, deployment, &Progress::start())
                .await
                .with_context(|| failed(change))?;
        }
    }
    Ok(())
}

/// Returns the deployment that it has started, unless it has waited for that.
async fn make_one(session: &Session, project: &ProjectName, change: &Change) -> anyhow::Result<Option<DeploymentId>> {
    let client = &session.client;
    match (&change.action, &change.app) {
        (Action::CreateProject, _) => {
            client.send(call::create_project(&NamedProject { project: project.clone() })).await?;
        }
        (Action::ShareSecrets(set), _) => {
            let change = ChangeProject { set: set.clone(), ..ChangeProject::default() };
            let changed = client.send(call::change_project(project, &change)).await?;
            wait::restarts(client, &changed, NOT_RESTARTED).await?;
        }
        (action, None) => bail!("{} is not a change of a project", action.endpoint().name()),
        (Action::CreateApp, Some(app)) => {
            client.send(call::create_app(&CreateApp { name: app.clone(), project: Some(project.clone()) })).await?;
            crate::verb::apps::app::inherited_data(client, app).await.iter().for_each(|note| output::note(note));
        }
        (Action::CreateDatabase(service), Some(_)) => {
            let created = operation::accepted(client, client.send(call::create_service(service)).await).await?;
            operation::follow(client, operation::started(created.operation)?).await?;
        }
        (Action::AddExtensions(extensions), Some(app)) => {
            let update = UpdateService { extensions: extensions.clone(), ..UpdateService::default() };
            let build = client.send(call::update_service(app, &update)).await?;
            operation::follow(client, operation::started(build.operation)?).await?;
        }
        (Action::Replicas(wanted), Some(app)) => output::note(&replicas::change(session, app, wanted).await?),
        (Action::AddDomain(domain), Some(app)) => {
            let added = client.send(call::add_domain(app, &AddDomain { domain: domain.to_string() })).await?;
            let records = added.records.filter(|records| !records.is_empty());
            records.iter().for_each(|records| output::note(&output::dns_records(records)));
        }
        (Action::Settings(change), Some(app)) => {
            follow(client, client.send(call::change_settings(app, change)).await?.build).await?
        }
        (Action::Deploy { source, manifest }, Some(app)) => {
            unattended::deploy(client, app, source, manifest.as_deref()).await?
        }
        (Action::Connect(request), Some(app)) => git::connect_and_deploy(session, app, Some(request)).await?,
        (Action::Sync, Some(app)) => git::connect_and_deploy(session, app, None).await?,
        (Action::Disconnect, Some(app)) => drop(client.send(call::disconnect_git(app)).await?),
        (Action::Scale(scale), Some(app)) => return start(client, call::set_scale(app, scale)).await,
        (Action::Traffic(change), Some(app)) => return start(client, call::change_traffic(app, change)).await,
        (Action::Access(change), Some(app)) => return start(client, call::change_access(app, change)).await,
        (Action::RemoveDomain(domain), Some(app)) => {
            return start(client, call::remove_domain(app, &DomainQuery { domain: domain.to_string() })).await;
        }
        (Action::Links(change), Some(app)) => return start(client, call::change_links(app, change)).await,
        (Action::Secrets(set), Some(app)) => {
            let change = ChangeEnv { set: set.clone(), unset: Vec::new(), stage: false };
            return start(client, call::change_env(app, &change)).await;
        }
        (Action::PutJob(name, job), Some(app)) => return start(client, call::put_job(app, name, job)).await,
        (Action::RemoveJob(name), Some(app)) => return start(client, call::remove_job(app, name)).await,
        (Action::RemoveApp, Some(app)) => return start(client, call::destroy_app(app)).await,
    }
    Ok(None)
}

/// Sends a change, without waiting for the deployment that it may start.
async fn start(client: &Client, request: Call<Changed>) -> anyhow::Result<Option<DeploymentId>> {
    let changed = client.send(request).await?;
    changed.notes.iter().for_each(|note| output::note(note));
    Ok(changed.deployment)
}

async fn follow(client: &Client, build: Option<Build>) -> anyhow::Result<()> {
    match build {
        Some(build) => deploy::until_live(client, &build.app.clone(), build).await.map(drop),
        None => Ok(()),
    }
}
