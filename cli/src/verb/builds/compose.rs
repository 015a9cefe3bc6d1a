//! `pontoon deploy compose.yaml`: deploys each service that has changed as an app.

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use pontoon_api::{App, ChangeLabels, CreateApp, SetScale, Status, call};
use pontoon_model::{AppName, DeploymentId, Digest};
use serde_json::json;

use super::deploy::{self, DeployArgs};
use super::staged::Staged;
use crate::args::Format;
use crate::client::Client;
use crate::compose::{self, Project, Service};
use crate::error::Usage;
use crate::output::{self, or_none, table};
use crate::pack::Packed;
use crate::progress::Progress;
use crate::session::Session;
use crate::wait;

/// The label with the name of the project that an app belongs to.
const PROJECT: &str = "compose.project";
/// The label with the release that was deployed last, and the digest of its source.
const DEPLOYED: &str = "compose.deployed";
/// The feature level of `[container]` and `[build] variables = false`.
const NEEDED_LEVEL: u32 = 5;
/// A new cluster reaches its feature level within this time.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(5);

/// The project, and the source of each of its services.
fn load(args: DeployArgs) -> anyhow::Result<(Project, Vec<Packed>)> {
    if args.image.is_some() || args.preview || args.canary.is_some() || args.version.is_some() || args.watch {
        return Err(Usage("a compose file supports only --app (the project name) and --dry-run".into()).into());
    }
    let environment =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let project = compose::load(&args.path, args.app.app, environment.collect());
    let project =
        project.with_context(|| format!("{} cannot be deployed, and nothing was changed", args.path.display()))?;
    project.notes.iter().for_each(|note| output::note(&format!("note: {note}")));
    let sources = project.services.iter().map(Service::pack).collect::<Result<Vec<_>, _>>()?;
    Ok((project, sources))
}

pub(super) async fn run(session: &Session, args: DeployArgs) -> anyhow::Result<()> {
    let (project, sources) = load(args)?;
    let deploying = async {
        check_level(&session.client).await?;
        create_apps(&session.client, &project).await?;
        let mut apps = Vec::new();
        for (service, source) in project.services.iter().zip(&sources) {
            let app = deploy_one(&session.client, &project, service, source).await;
            apps.push(app.with_context(|| format!("{} and the services after it were not deployed", service.name))?);
        }
        Ok(apps)
    };
    let apps = wait::unless_interrupted(
        deploying,
        "the current service is still being deployed; run the command again for the rest",
    )
    .await?;
    let row = |(service, app): (&Service, &App)| {
        [
            service.name.clone(),
            app.name.to_string(),
            or_none(app.live),
            or_none(app.urls.first().filter(|_| service.is_web())),
        ]
    };
    Ok(output::print(session.format, &apps, |_| {
        table(["SERVICE", "APP", "LIVE", "URL"], project.services.iter().zip(&apps).map(row))
    })?)
}

pub(super) fn dry_run(format: Format, args: DeployArgs) -> anyhow::Result<()> {
    let (project, _) = load(args)?;
    let plan = |Service { name, app, image, manifest, env, .. }: &Service| json!({ "service": name, "app": app, "dockerfile": image.dockerfile, "manifest": manifest, "variables": env.keys().collect::<Vec<_>>() });
    let row = |service: &Service| {
        let volumes: Vec<String> =
            service.volumes.iter().map(|(name, volume)| format!("{name}:{}", volume.path)).collect();
        let memory = service.scale.memory.unwrap_or(Service::MEMORY);
        let memory = if service.has_memory_limit { memory.to_string() } else { format!("{memory} or more") };
        [service.name.clone(), service.app.to_string(), service.process.to_string(), memory, volumes.join(" ")]
    };
    let text = table(["SERVICE", "APP", "PROCESS", "MEMORY", "VOLUMES"], project.services.iter().map(row));
    Ok(output::print(format, &project.services.iter().map(plan).collect::<Vec<_>>(), |_| text)?)
}

/// Refuses early what the cluster would refuse only after the project's apps were created.
async fn check_level(client: &Client) -> anyhow::Result<()> {
    let deadline = Instant::now() + LEVEL_TIMEOUT;
    // If the token may not read the status, the deploy itself finds out.
    while let Ok(Status { feature_level: now @ ..NEEDED_LEVEL, .. }) = client.send(call::show_status()).await {
        ensure!(
            Instant::now() < deadline,
            "nothing was changed: a compose file needs feature level {NEEDED_LEVEL}, but the cluster is at {now}. Upgrade all \
             controllers first; `pontoon upgrade --check` lists them"
        );
        tokio::time::sleep(LEVEL_TIMEOUT / 10).await;
    }
    Ok(())
}

/// All of them first, because each has links to all.
async fn create_apps(client: &Client, project: &Project) -> anyhow::Result<()> {
    let known = client.send(call::list_apps()).await?;
    let is_ours = |app: &App| app.labels.get(PROJECT).is_some_and(|name| name == project.name.as_str());
    for app @ App { name, .. } in &known {
        let is_wanted = project.services.iter().any(|service| service.app == *name);
        ensure!(
            !is_wanted || is_ours(app) || app.live.is_none(),
            "the app {name} exists and is not part of this project; choose another name for the project with --app NAME"
        );
        if !is_wanted && is_ours(app) {
            output::note(&format!(
                "note: {name} is no longer in the file and keeps running; `pontoon app destroy {name}` removes it"
            ));
        }
    }
    for Service { app, .. } in &project.services {
        let found = known.iter().find(|known| known.name == *app);
        if found.is_none() {
            client.send(call::create_app(&CreateApp { name: app.clone() })).await?;
        }
        if !found.is_some_and(is_ours) {
            label(client, app, PROJECT, project.name.as_str()).await?;
        }
    }
    Ok(())
}

async fn label(client: &Client, app: &AppName, name: &str, value: &str) -> anyhow::Result<()> {
    let mut change = ChangeLabels::default();
    change.set.insert(name.into(), value.into());
    client.send(call::change_labels(app, &change)).await?;
    Ok(())
}

/// The scale changes first, because the new release may need it. So a failure restores it.
async fn deploy_one(client: &Client, project: &Project, service: &Service, source: &Packed) -> anyhow::Result<App> {
    let (name, process) = (&service.app, &service.process);
    let before = client.send(call::show_app(name)).await?;
    let error = match scale_and_deploy(client, project, service, source, &before).await {
        Ok(app) => return Ok(app),
        Err(error) => error,
    };
    let Some(old) = before.scale.get(process).filter(|_| before.live.is_some()) else { return Err(error) };
    let restoring = async {
        if client.send(call::show_app(name)).await?.scale.get(process).is_none_or(|now| now == old) {
            return Ok(());
        }
        output::note(&format!("restoring the previous scale of {name}"));
        let (count, memory, cpu) = (Some(old.count), Some(old.memory), Some(old.cpu));
        let scale = SetScale { process: Some(process.clone()), count, sites: None, memory, cpu };
        wait_for(client, name, client.send(call::set_scale(name, &scale)).await?.deployment).await
    };
    match restoring.await {
        Ok(()) => Err(error),
        Err(why) => bail!("{error:#}. The previous scale of {name} could not be restored: {why:#}"),
    }
}

async fn scale_and_deploy(
    client: &Client,
    project: &Project,
    service: &Service,
    source: &Packed,
    app: &App,
) -> anyhow::Result<App> {
    let name = &service.app;
    let (env, links) = (client.send(call::show_env(name)).await?, client.send(call::list_links(name)).await?);
    let others: Vec<&str> = env.keys().filter(|key| !service.env.contains_key(*key)).map(String::as_str).collect();
    if !others.is_empty() {
        output::note(&format!("note: {name} keeps variables that are not in the file: {}", others.join(", ")));
    }
    for volume in client
        .send(call::show_data(name))
        .await?
        .volumes
        .iter()
        .filter(|volume| !service.volumes.contains_key(&volume.name))
    {
        output::note(&format!(
            "note: the file does not mount the volume {} of {name}; its files are kept but not used",
            volume.name
        ));
    }
    // The cluster only scales process types that the live release has.
    let is_new_process = app.live.is_some() && !app.scale.contains_key(&service.process);
    if !is_new_process {
        wait_for(client, name, scale(client, service, app.live.is_none()).await?).await?;
    }
    let digest = Digest::of(&std::fs::read(source.file.path())?);
    let (mut new_env, mut new_links) = (service.env.clone(), project.links.clone());
    new_env.retain(|key, value| env.get(key) != Some(value));
    // A service that is alone needs no links, and then runs on hosts that have none.
    new_links.retain(|key, link| links.get(key) != Some(link) && project.services.len() > 1);
    let is_live = app.labels.get(DEPLOYED).is_some_and(|last| *last == format!("{} {digest}", or_none(app.live)));
    // One that runs once, such as a migration, does so at each deploy.
    if is_live && new_env.is_empty() && new_links.is_empty() && service.scale.count != Some(0) {
        output::note(&format!("{} is unchanged", service.name));
        return Ok(app.clone());
    }
    output::note(&format!("deploying {} as {name}", service.name));
    label(client, name, DEPLOYED, "unfinished").await?;
    let mut staged = Staged::new(client, name);
    let deploying = async {
        staged.links(new_links, &links).await?;
        staged.variables(new_env, &env).await?;
        deploy::until_live(client, name, deploy::start_build(client, name, source).await?).await
    };
    let deployed = deploying.await;
    let live = staged.undo_if_failed(deployed).await?;
    live.warnings.iter().for_each(|warning| output::note(&format!("warning: {}: {warning}", service.name)));
    if is_new_process {
        let mut deployment = scale(client, service, true).await?;
        // Its deployment had no servos, and only another one shows whether they start.
        if deployment.is_none() && live.wanted == 0 {
            deployment = client.send(call::restart(name)).await?.deployment;
        }
        wait_for(client, name, deployment).await?;
    }
    label(client, name, DEPLOYED, &format!("{} {digest}", live.release)).await?;
    Ok(client.send(call::show_app(name)).await?)
}

/// What the file does not say gets a default once, and is then left to `pontoon scale`.
async fn scale(client: &Client, service: &Service, is_new: bool) -> anyhow::Result<Option<DeploymentId>> {
    let count = service.scale.count.or(is_new.then_some(1));
    let memory = service.scale.memory.or(is_new.then_some(Service::MEMORY));
    if count.is_none() && memory.is_none() && service.scale.cpu.is_none() {
        return Ok(None);
    }
    Ok(client
        .send(call::set_scale(&service.app, &SetScale { count, memory, ..service.scale.clone() }))
        .await?
        .deployment)
}

async fn wait_for(client: &Client, app: &AppName, deployment: Option<DeploymentId>) -> anyhow::Result<()> {
    if let Some(id) = deployment {
        wait::deployment(client, app, id, &Progress::start()).await?;
    }
    Ok(())
}
