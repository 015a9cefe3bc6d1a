//! `pontoon project apply`. It keeps no state: each run compares anew, so it continues after any interruption.

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use pontoon_api::data::services::UpdateService;
use pontoon_api::dry_run::AppChange;
use pontoon_api::projects::{ChangeProject, NamedProject};
use pontoon_api::query::{AppQuery, DomainQuery};
use pontoon_api::states::{BuildState, OperationState};
use pontoon_api::{Build, Call, ChangeEnv, Changed, CreateApp, call};
use pontoon_model::{AppName, DeploymentId, ProcessName, ProjectName};

use super::current::Current;
use super::dry_run::{self, SiteLoss};
use super::load::Wanted;
use super::plan::{Action, Change, Plan};
use super::{FileArgs, compare};
use crate::client::Client;
use crate::progress::Progress;
use crate::session::Session;
use crate::verb::builds::{deploy, git, unattended};
use crate::verb::data::service::replicas;
use crate::verb::scaling::scale;
use crate::{operation, output, wait};

/// For the work that an earlier run, or somebody else, has begun.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// For the first web servo of an app that is to get a domain. An image may have to be fetched.
const READY_TIMEOUT: Duration = Duration::from_secs(5 * 60);
const CONTINUES: &str = "the changes above are made or under way; the same command makes the others";
const NOT_RESTARTED: &str = "these apps lack the new secrets; fix the cause, then run `pontoon restart` for each";

pub(super) async fn run(session: &Session, args: &FileArgs) -> anyhow::Result<()> {
    let (client, wanted) = (&session.client, Wanted::load(args)?);
    let project = &wanted.file.project;
    until_idle(session, &wanted).await?;
    let current = Current::read(client, project).await?;
    let mut plan = compare::plan(&wanted, &current);
    dry_run::complete(client, &wanted, &current, &mut plan, SiteLoss::Skipped).await?;
    plan.problems.append(&mut plan.forbidden);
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

async fn make(session: &Session, project: &ProjectName, changes: &[Change]) -> anyhow::Result<()> {
    for group in changes.chunk_by(Change::is_joined_with) {
        let failed = |change: &Change| {
            format!(
                "cannot apply \"{change}\"; `pontoon project plan` shows what is left; run `apply` again to continue"
            )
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
        for change in group {
            until_grown(&session.client, change).await.with_context(|| failed(change))?;
        }
    }
    Ok(())
}

/// Further servos start only once the files of the first are in a volume, and some files rule them out.
async fn until_grown(client: &Client, change: &Change) -> anyhow::Result<()> {
    let (Action::Request(AppChange::Scale(wanted)), Some(app)) = (&change.action, &change.app) else { return Ok(()) };
    if wanted.count <= Some(1) {
        return Ok(());
    }
    scale::until_scaled(client, app, &[wanted.process.clone().unwrap_or_else(ProcessName::web)]).await?;
    scale::check_still_set(client, app, std::slice::from_ref(wanted)).await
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
        (_, None) => bail!("it is not a change of a project"),
        (Action::Deploy { source, manifest, .. }, Some(app)) => {
            unattended::deploy(client, app, source, manifest.as_deref()).await?;
        }
        (Action::Request(request), Some(app)) => return send(session, project, app, request).await,
    }
    Ok(None)
}

async fn send(
    session: &Session,
    project: &ProjectName,
    app: &AppName,
    change: &AppChange,
) -> anyhow::Result<Option<DeploymentId>> {
    let client = &session.client;
    match change {
        AppChange::CreateApp => {
            client.send(call::create_app(&CreateApp { name: app.clone(), project: Some(project.clone()) })).await?;
            crate::verb::apps::app::inherited_data(client, app).await.iter().for_each(|note| output::note(note));
        }
        AppChange::CreateDatabase(service) => {
            let created = client.send(call::create_service(service)).await?;
            operation::follow(client, operation::started(created.operation)?).await?;
        }
        AppChange::AddExtensions(extensions) => {
            let update = UpdateService { extensions: extensions.clone(), ..UpdateService::default() };
            let build = client.send(call::update_service(app, &update)).await?;
            operation::follow(client, operation::started(build.operation)?).await?;
        }
        AppChange::Replicas(wanted) => output::note(&replicas::change(session, app, wanted).await?),
        AppChange::AddDomain(add) => {
            let records = client.send(call::add_domain(app, add)).await?.records.filter(|records| !records.is_empty());
            records.iter().for_each(|records| output::note(&output::dns_records(records)));
        }
        AppChange::MoveDomain(request) => {
            until_web_is_ready(client, app).await?;
            client.send(call::move_domain(app, request)).await?;
        }
        AppChange::Settings(change) => {
            follow(client, client.send(call::change_settings(app, change)).await?.build).await?;
        }
        AppChange::Deploy { .. } => bail!("a deploy needs its folder"),
        AppChange::Connect(request) => git::connect_and_deploy(session, app, Some(request)).await?,
        AppChange::Sync => git::connect_and_deploy(session, app, None).await?,
        AppChange::Disconnect => drop(client.send(call::disconnect_git(app)).await?),
        AppChange::Scale(scale) => return start(client, call::set_scale(app, scale)).await,
        AppChange::Traffic(change) => return start(client, call::change_traffic(app, change)).await,
        AppChange::Access(change) => return start(client, call::change_access(app, change)).await,
        AppChange::AwaitDomain(domain) => return start(client, call::await_domain(app, domain)).await,
        AppChange::RemoveDomain(domain) => {
            return start(client, call::remove_domain(app, &DomainQuery { domain: domain.clone() })).await;
        }
        AppChange::Links(change) => return start(client, call::change_links(app, change)).await,
        AppChange::Secrets(set) => {
            let change = ChangeEnv { set: set.clone(), unset: Vec::new(), stage: false };
            return start(client, call::change_env(app, &change)).await;
        }
        AppChange::PutJob(name, job) => return start(client, call::put_job(app, name, job)).await,
        AppChange::RemoveJob(name) => return start(client, call::remove_job(app, name)).await,
        AppChange::RemoveApp => return start(client, call::destroy_app(app)).await,
    }
    Ok(None)
}

/// A new count of servos has no deployment to wait for. The cluster decides afterwards whether the domain may move.
async fn until_web_is_ready(client: &Client, app: &AppName) -> anyhow::Result<()> {
    let (shown, began) = (client.send(call::show_app(app)).await?, Instant::now());
    let web = shown.scale.get(&ProcessName::web()).filter(|_| shown.live.is_some());
    let is_wanted = web.is_some_and(|scale| scale.count > 0 || !scale.sites.is_empty());
    while is_wanted && began.elapsed() < READY_TIMEOUT {
        if client.send(call::list_servos(app)).await?.iter().any(|servo| servo.routed) {
            break;
        }
        tokio::time::sleep(5 * wait::POLL).await;
    }
    Ok(())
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
