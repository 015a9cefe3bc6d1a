//! The tools. None deletes anything, runs a command of the caller's, rolls data back or returns a variable.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use pontoon_api::query::{LogQuery, OutputQuery, UploadQuery};
use pontoon_api::states::{BuildState, DeploymentState};
use pontoon_api::{Changed, Rollback, StartBuild, call};
use pontoon_model::{AppName, BuildId, DeploymentId, ProjectName, ReleaseNumber};
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::answer::{Secrets, marked};
use crate::client::Client;
use crate::manifest::{self, Manifest};
use crate::verb::builds::{launch, origin};
use crate::verb::projects::{self, FileArgs};
use crate::wait;

/// Clients give up on a call after a minute.
const LONGEST_WAIT: u64 = 45;
const MOST_LINES: u32 = 500;

/// Its comments are what the model reads.
#[derive(Deserialize, JsonSchema)]
#[serde(tag = "tool", content = "arguments", rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Call {
    /// The cluster's health, and its present problems with their next steps.
    Status {},
    /// The apps and databases that the token can see.
    Apps {},
    /// One app: its URLs, its servos (containers) with why they have exited, and its newest releases.
    App { app: AppName },
    /// What Pontoon has seen to be wrong with an app, each with its fix.
    Findings { app: AppName },
    /// The newest output of an app, or of one of its builds.
    Logs {
        app: AppName,
        /// How many lines: 100 by default, at most 500.
        lines: Option<u32>,
        /// The id of a build, such as b12.
        build: Option<String>,
    },
    /// What `pontoon project apply` would change for a project's file. Only a person can apply it.
    Plan {
        /// pontoon-project.toml by default.
        file: Option<PathBuf>,
        /// Another project than the file names, such as shop-staging.
        project: Option<ProjectName>,
    },
    /// Uploads a folder, and starts to build and deploy it. Returns an id for wait. The app must exist. With its first
    /// deploy it gets the databases and secrets that its source needs.
    Deploy {
        app: AppName,
        /// In the server's own folder; that folder by default.
        folder: Option<PathBuf>,
        /// True if a first deploy must create no database.
        no_database: Option<bool>,
    },
    /// Waits for a deploy, restart or rollback. The state is live, failed, or running: then call it again.
    Wait {
        app: AppName,
        /// As the other tool has returned it.
        id: String,
        /// At most 45, which is the default.
        seconds: Option<u64>,
    },
    /// Replaces the servos of an app with new ones of the same release. Returns an id for wait.
    Restart { app: AppName },
    /// Deploys the code of an earlier release again. Variables and data stay. Returns an id for wait.
    Rollback {
        app: AppName,
        /// The number of the release; by default the one that was live before.
        to: Option<u32>,
    },
}

#[derive(PartialEq)]
pub(super) enum Effect {
    Reads,
    Changes,
}

pub(super) struct Description {
    pub(super) name: String,
    pub(super) text: String,
    pub(super) arguments: Map<String, Value>,
    pub(super) effect: Effect,
}

pub(super) fn described() -> Vec<Description> {
    let settings = SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
    let schema = settings.into_generator().into_root_schema_for::<Call>().to_value();
    let describe = |variant: &Value| {
        let name = variant["properties"]["tool"]["const"].as_str()?;
        let changes = matches!(name, "deploy" | "restart" | "rollback");
        Some(Description {
            name: name.to_owned(),
            text: variant["description"].as_str()?.to_owned(),
            arguments: variant["properties"]["arguments"].as_object()?.clone(),
            effect: if changes { Effect::Changes } else { Effect::Reads },
        })
    };
    schema["oneOf"].as_array().into_iter().flatten().filter_map(describe).collect()
}

impl Call {
    pub(super) async fn run(self, client: &Client) -> anyhow::Result<Value> {
        let (app, data) = match self {
            Self::Status {} => return status(client).await,
            Self::Apps {} => return apps(client).await,
            Self::Plan { file, project } => return plan(client, file, project).await,
            Self::Deploy { app, folder, no_database } => {
                return deploy(client, &app, folder, no_database == Some(true)).await;
            }
            Self::Restart { app } => return started(client.send(call::restart(&app)).await?),
            Self::Rollback { app, to } => {
                let request = Rollback { to: to.map(ReleaseNumber), keep_env: true };
                return started(client.send(call::rollback(&app, &request)).await?);
            }
            Self::Wait { app, id, seconds } => return wait_for(client, &app, &id, seconds).await,
            Self::App { app } => (app.clone(), show_app(client, &app).await?),
            Self::Findings { app } => (app.clone(), client.send(call::show_findings(&app).untyped()).await?),
            Self::Logs { app, lines, build } => (app.clone(), logs(client, &app, lines, build).await?),
        };
        Ok(Secrets::of(client, &app).await?.quoting(data))
    }
}

async fn status(client: &Client) -> anyhow::Result<Value> {
    let status = client.send(call::show_status()).await?;
    Ok(marked(json!({
        "version": status.version,
        "hosts": format!("{} of {} up", status.hosts_up, status.hosts),
        "servos": format!("{} of {} ready", status.servos_ready, status.servos),
        "problems": status.problems,
        "actions": Vec::from_iter(status.problem_details.iter().flat_map(|problem| &problem.actions)),
    })))
}

async fn apps(client: &Client) -> anyhow::Result<Value> {
    let summary = |app: &pontoon_api::App| {
        let servos = format!("{} of {} ready", app.ready, app.wanted());
        json!({ "name": app.name, "project": app.project, "live": app.live, "servos": servos })
    };
    Ok(json!({ "apps": Vec::from_iter(client.send(call::list_apps()).await?.iter().map(summary)) }))
}

async fn show_app(client: &Client, app: &AppName) -> anyhow::Result<Value> {
    let (shown, servos, mut releases) = tokio::try_join!(
        client.send(call::show_app(app)),
        client.send(call::list_servos(app)),
        client.send(call::list_releases(app)),
    )?;
    releases.sort_by_key(|release| release.number);
    let newest = releases.iter().skip(releases.len().saturating_sub(5)).map(|release| {
        let pontoon_api::Release { number, state, reason, failure, .. } = release;
        json!({ "number": number, "state": state, "reason": reason, "failure": failure })
    });
    Ok(json!({ "app": shown, "servos": servos, "releases": Vec::from_iter(newest) }))
}

async fn logs(client: &Client, app: &AppName, lines: Option<u32>, build: Option<String>) -> anyhow::Result<Value> {
    let most = lines.unwrap_or(100).min(MOST_LINES);
    let request = match build {
        Some(id) => call::build_log(
            app,
            id.parse().map_err(anyhow::Error::msg)?,
            &OutputQuery { follow: false, tail: Some(most) },
        ),
        None => call::app_logs(app, &LogQuery { follow: false, tail: Some(most), past: true }),
    };
    // Each servo sends that many.
    let (mut stream, mut kept) = (client.lines(request).await?, VecDeque::new());
    while let Some(line) = stream.next().await.transpose()? {
        kept.push_back(format!("{}: {}", line.source, line.text));
        if kept.len() > most as usize {
            kept.pop_front();
        }
    }
    Ok(json!({ "output": kept }))
}

async fn plan(client: &Client, file: Option<PathBuf>, project: Option<ProjectName>) -> anyhow::Result<Value> {
    let file = within_directory(&file.unwrap_or_else(|| projects::file::NAME.into()))?;
    let args = FileArgs { file, project, secrets: None, no_domains: false, prune: false, share: Vec::new() };
    Ok(serde_json::to_value(projects::plan(client, &args, &|path| within_directory(path).map(drop)).await?)?)
}

async fn deploy(client: &Client, app: &AppName, folder: Option<PathBuf>, no_database: bool) -> anyhow::Result<Value> {
    let folder = within_directory(&folder.unwrap_or_else(|| ".".into()))?;
    let manifest = Manifest::load_whole(&folder.join(manifest::FILE))?.unwrap_or_default();
    client.send(call::show_app(app)).await?;
    let is_database = client.send(call::list_services()).await?.iter().any(|service| service.name == *app);
    ensure!(!is_database, "{app} is a database, and this would replace its server; ask the person to change it");
    let secrets = Secrets::of(client, app).await?;
    let packed = origin::pack(&folder, None).await?;
    let upload = call::upload_source(app, &UploadQuery { plan: true, ..UploadQuery::default() });
    let source = client.upload(upload, packed.file.path(), packed.size, Arc::new(drop)).await?;
    let set_up = launch::unasked(client, app, &source, no_database).await?;
    let build = client.send(call::start_build(app, &StartBuild::of(source.digest))).await?;
    let mut notes = [set_up, source.notes, packed.warnings].concat();
    if !manifest.secrets.is_empty() {
        notes.push("the commands under [secrets] were not run; a person's `pontoon deploy` sets those".to_owned());
    }
    let data = json!({ "runtime": source.runtime, "processes": source.processes, "notes": notes });
    let mut answer = secrets.quoting(data);
    answer["id"] = build.id.to_string().into();
    Ok(answer)
}

/// Otherwise a model could upload any folder of the machine, and read it from the app's log.
fn within_directory(path: &Path) -> anyhow::Result<PathBuf> {
    let top = std::env::current_dir()?.canonicalize()?;
    let home = std::env::home_dir().and_then(|home| home.canonicalize().ok());
    ensure!(
        !has_private_files(&top, home.as_deref()),
        "this server runs in {}, which has more than an app, so it uploads nothing; ask the person to add `--folder \
         PATH` to the command `pontoon mcp`",
        top.display()
    );
    let resolved = path.canonicalize().ok().filter(|resolved| resolved.starts_with(&top));
    resolved.with_context(|| format!("{} is not in {}, where this server was started", path.display(), top.display()))
}

/// Whether it is a home folder, or has one in it.
fn has_private_files(folder: &Path, home: Option<&Path>) -> bool {
    let is_homes = |path: &Path| ["/home", "/Users"].map(Path::new).contains(&path);
    let is_at_top = folder.parent().is_none_or(is_homes) || is_homes(folder) || folder == Path::new("/root");
    is_at_top || home.is_some_and(|home| home.starts_with(folder))
}

fn started(changed: Changed) -> anyhow::Result<Value> {
    let id = changed.deployment.context("nothing had to be deployed")?;
    Ok(json!({ "id": id.to_string(), "notes": changed.notes }))
}

async fn wait_for(client: &Client, app: &AppName, id: &str, seconds: Option<u64>) -> anyhow::Result<Value> {
    let until = Instant::now() + Duration::from_secs(seconds.unwrap_or(LONGEST_WAIT).min(LONGEST_WAIT));
    let (state, mut data) = loop {
        match look_at(client, app, id).await? {
            (State::Running, _) if Instant::now() < until => tokio::time::sleep(3 * wait::POLL).await,
            found => break found,
        }
    };
    data["findings"] = serde_json::to_value(crate::findings::soon(client, app).await.findings)?;
    let mut answer = Secrets::of(client, app).await?.quoting(data);
    answer["state"] = serde_json::to_value(state)?;
    Ok(answer)
}

#[derive(serde::Serialize)]
#[serde(rename_all = "lowercase")]
enum State {
    Running,
    Live,
    Failed,
}

/// `id` is that of a build or of a deployment.
async fn look_at(client: &Client, app: &AppName, id: &str) -> anyhow::Result<(State, Value)> {
    ensure!(id.starts_with(['b', 'd']), "{id:?} is not an id that deploy, restart or rollback has returned");
    let deployment: DeploymentId = match id.parse::<BuildId>() {
        Ok(id) => {
            let build = wait::appeared(async || client.send(call::show_build(app, id)).await).await?;
            let Some(deployment) = build.deployment else {
                let state = if build.state == BuildState::Failed { State::Failed } else { State::Running };
                return Ok((state, json!({ "step": "build", "reason": build.reason, "output": build.last_lines })));
            };
            deployment
        }
        Err(_) => id.parse().map_err(anyhow::Error::msg)?,
    };
    let found = wait::appeared(async || client.send(call::show_deployment(app, deployment)).await).await?;
    let mut data = json!({ "release": found.release, "reason": found.reason, "output": found.last_lines });
    data["warnings"] = found.warnings.into();
    let state = match found.state {
        DeploymentState::Failed => State::Failed,
        DeploymentState::Done => match client.send(call::show_app(app)).await? {
            shown if shown.live == Some(found.release) => {
                data["urls"] = shown.urls.into();
                State::Live
            }
            _ => bail!("{} went live, but is no longer; the tool app shows what is", found.release),
        },
        _ => State::Running,
    };
    Ok((state, data))
}
