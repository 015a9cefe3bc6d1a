//! `pontoon deploy --dry-run`: shows what a deploy would do. It detects the source as a controller would, and needs no
//! cluster.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use pontoon_api::builds::proposal::Proposal;
use pontoon_api::builds::runtimes;
use pontoon_api::manifest::{Variable, initial_scale};
use pontoon_api::{Release, call};
use pontoon_model::{AppName, Language, ProcessName, Runtime, Scale};
use pontoon_source::{Detected, History, Prepared, proposal};
use serde_json::json;
use tokio::time::timeout;

use super::deploy_args::{DeployArgs, manifest_of, note_compose_file};
use super::origin::{length_of, pack_on_thread, processes};
use super::{releases, which_app};
use crate::args::{Format, GlobalArgs};
use crate::client::{Client, ClientError};
use crate::context::ContextError;
use crate::error::Usage;
use crate::pack::Packed;
use crate::progress::size;
use crate::runtime::block_on;
use crate::session::Session;
use crate::{output, wait};

/// For the cluster's answer, without which the dry run goes on: somebody who is offline should not wait for retries.
pub(super) const HISTORY_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn run(global: &GlobalArgs, args: &DeployArgs) -> anyhow::Result<()> {
    if args.is_archive() && args.manifest.is_some() {
        return Err(Usage("--manifest is for a folder; an archive needs its pontoon.toml at the top".into()).into());
    }
    let manifest = if args.is_archive() { Default::default() } else { manifest_of(args)? };
    note_compose_file(args);
    let app = args.app.app.clone().or(manifest.name).or_else(|| which_app::name_from_folder(&args.path)).context(
        "the name of this folder is not a valid app name: use --app NAME, or write name = \"...\" to pontoon.toml",
    )?;
    let mut history =
        History { app: Some(app.clone()), now: Some(pontoon_kit::clock::unix_millis()), ..history(global, &app)? };
    history.stored.extend(super::settings::collect(&args.set)?);
    let inspecting = async {
        let (upload, Prepared { inspection, detected, .. }) = inspect(args, history.clone()).await?;
        if let Some(unknown) = detected.manifest.autoscale.keys().find(|name| !detected.processes.contains_key(name)) {
            anyhow::bail!("pontoon.toml: [autoscale] names the process type {unknown}, which has no command");
        }
        let proposal = history.runtime.is_none().then(|| proposal::of(&inspection, &detected, &history));
        print(global.output, &upload, detected, proposal.as_ref())
    };
    block_on(wait::unless_interrupted(inspecting, "nothing was deployed"))
}

/// What a deploy would send.
struct Upload {
    files: Vec<PathBuf>,
    ignored: Vec<PathBuf>,
    size: u64,
    warnings: Vec<String>,
    docker_note: Option<String>,
}

async fn inspect(args: &DeployArgs, history: History) -> anyhow::Result<(Upload, Prepared)> {
    if args.is_archive() {
        let (size, prepared) = (length_of(&args.path)?, prepare(&args.path, history).await?);
        let found = &prepared.inspection;
        let files = found.paths().filter(|path| found.has_file(path)).map(PathBuf::from).collect();
        let warnings = found.secret_warnings().collect();
        return Ok((Upload { files, ignored: Vec::new(), size, warnings, docker_note: None }, prepared));
    }
    let packed = pack_on_thread(args).await?;
    let prepared = prepare(packed.file.path(), history).await?;
    let docker_note = packed.docker_note(&prepared.detected.label());
    let Packed { files, ignored, size, mut warnings, .. } = packed;
    warnings.extend(prepared.inspection.secret_warnings());
    Ok((Upload { files, ignored, size, warnings, docker_note }, prepared))
}

/// Detects an archive as a controller would.
pub(super) async fn prepare(archive: &Path, history: History) -> anyhow::Result<Prepared> {
    let archive = archive.canonicalize().with_context(|| format!("cannot read {}", archive.display()))?;
    let preparing = pontoon_kit::spawn_blocking(move || {
        // A converted archive is written beside the original, whose folder may be read-only.
        let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
        let copy = folder.path().join("source");
        if fs::hard_link(&archive, &copy).is_err() {
            fs::copy(&archive, &copy).with_context(|| format!("cannot copy {}", archive.display()))?;
        }
        Ok(pontoon_source::prepare(&copy, &history)?)
    });
    preparing.await.context("inspecting the source failed unexpectedly")?
}

/// What only the cluster knows. Without its answer the app counts as new, and a note says so.
fn history(global: &GlobalArgs, app: &AppName) -> anyhow::Result<History> {
    let asked = Session::run(global, async |session| {
        let answer = timeout(HISTORY_TIMEOUT, ask(&session.client, app)).await;
        Ok(answer.with_context(|| format!("no controller answered within {} s", HISTORY_TIMEOUT.as_secs()))??)
    });
    let Err(error) = asked else { return asked };
    if error.is::<Usage>() || error.downcast_ref().is_some_and(ClientError::is_wrong_usage) {
        return Err(error);
    }
    let why = match error.downcast_ref::<ContextError>() {
        Some(_) if global.context.is_some() => return Err(error),
        Some(ContextError::Missing { .. }) => "no cluster is configured".to_owned(),
        _ => error.to_string(),
    };
    output::note(&format!(
        "note: this assumes that {app} is a new app, because its releases cannot be read ({why}). An existing app may keep \
         its language version and its web process"
    ));
    Ok(History::default())
}

async fn ask(client: &Client, app: &AppName) -> Result<History, ClientError> {
    let shown = match client.send(call::show_app(app)).await {
        Err(error) if error.is_not_found() => return Ok(History::default()),
        shown => shown?,
    };
    let releases = client.send(call::list_releases(app)).await?;
    let stored = match client.send(call::show_settings(app)).await {
        // Viewers may not read commands.
        Err(error) if error.code().is_some() => Default::default(),
        settings => settings?.stored,
    };
    let mut builder_variables = match client.send(call::show_env(app)).await {
        Err(error) if error.code().is_some() => Default::default(),
        variables => variables?,
    };
    builder_variables.retain(|name, _| History::is_for_builder(name));
    Ok(History {
        stored,
        builder_variables,
        ignores_declarations: releases.iter().any(|release| release.live && !release.follows_declarations),
        runtime: releases.iter().max_by_key(|release| release.number).map(runtime_of),
        // With a live release, the scale has exactly its process types.
        live_has_web: shown.live.map(|_| shown.scale.contains_key(&ProcessName::web())),
        ignores_platform_files: releases.iter().any(|release| release.live && !release.reads_platform_files),
        keeps_former_defaults: releases.iter().any(|release| release.live && !release.has_framework_defaults),
        ..History::default()
    })
}

/// From a label such as `python-3.11,ffmpeg`. Detection ignores the packages.
fn runtime_of(release: &Release) -> Runtime {
    let label = releases::runtime(&release.runtime, release.language);
    let label = label.split(',').next().unwrap_or_default();
    runtimes::named(label).map_or_else(|| label.to_owned(), |known| known.name()).into()
}

/// What a new app takes, besides its build.
struct Needs {
    servos: BTreeMap<String, u32>,
    /// Their kinds, by variable.
    databases: BTreeMap<String, String>,
    variables: Vec<String>,
    /// Their paths.
    volumes: Vec<String>,
}

impl Needs {
    fn of(
        Detected { manifest, processes, settings, data_folders, dockerfile_volumes, .. }: &Detected,
    ) -> anyhow::Result<Self> {
        let (scale, mut servos) = (initial_scale(&manifest.scale).map_err(anyhow::Error::msg)?, BTreeMap::new());
        for process in processes.keys().filter(|name| **name != ProcessName::release()) {
            let own = scale.iter().find(|scale| scale.process.as_ref() == Some(process));
            let in_sites: u32 = own.iter().flat_map(|scale| &scale.sites).flat_map(|sites| sites.values()).sum();
            let by_default = if settings.service.is_some() { 1 } else { Scale::default_of(process).count.total() };
            let count = own.and_then(|scale| scale.count).unwrap_or(by_default) + in_sites;
            servos.insert(process.to_string(), count);
        }
        let (mut databases, mut variables) = (BTreeMap::new(), Vec::new());
        for (name, variable) in &manifest.env {
            match variable {
                Variable::Service(kind) => drop(databases.insert(name.clone(), kind.clone())),
                Variable::Required => variables.push(name.clone()),
                Variable::Value(_) | Variable::Generate(_) => {}
            }
        }
        variables.extend(manifest.files.values().filter(|name| !manifest.env.contains_key(*name)).cloned());
        let mut volumes = Vec::from_iter(settings.volumes.values().map(|volume| volume.path.clone()));
        if volumes.is_empty() {
            volumes.extend(data_folders.iter().flat_map(|folders| folders.iter().chain(dockerfile_volumes)).cloned());
        }
        Ok(Self { servos, databases, variables, volumes })
    }

    fn lines(&self) -> Vec<String> {
        let servos = Vec::from_iter(self.servos.iter().map(|(process, count)| format!("{process}={count}")));
        let databases = Vec::from_iter(self.databases.iter().map(|(variable, kind)| format!("{kind} as {variable}")));
        let all = [
            ("servos of a new app", &servos),
            ("databases", &databases),
            ("required variables", &self.variables),
            ("volumes", &self.volumes),
        ];
        let given = all.into_iter().filter(|(_, items)| !items.is_empty());
        given.map(|(what, items)| format!("{what}: {}", output::escaped(&items.join(", ")))).collect()
    }
}

/// The databases, commands and secrets that the plan for a new app adds to what its source declares.
fn additions(proposal: &Proposal, needs: &Needs) -> Vec<String> {
    let databases = proposal.databases.iter().filter(|one| !needs.databases.contains_key(&one.variable));
    let databases = databases.map(|one| format!("{} as {} ({})", one.kind, one.variable, one.because));
    let others = [
        ("release command", proposal::describe_release_command(proposal)),
        ("start command", proposal::describe_start_command(proposal)),
        ("secrets", proposal::describe_secrets(proposal)),
    ];
    databases.chain(others.into_iter().filter_map(|(label, text)| Some(format!("{label}: {}", text?)))).collect()
}

fn print(format: Format, packed: &Upload, detected: Detected, proposal: Option<&Proposal>) -> anyhow::Result<()> {
    let (runtime, because) = (detected.label(), detected.because.clone());
    let notes = packed.warnings.iter().cloned().chain(detected.notes.iter().map(ToString::to_string));
    let notes: Vec<_> = notes.chain(packed.docker_note.clone()).collect();
    // What the source cannot tell, and what most often goes wrong.
    let mut rules = Vec::new();
    if detected.language != Language::Static {
        let has_web = detected.processes.contains_key(&ProcessName::web()) && !detected.builder.is_image();
        rules.extend(has_web.then_some("web must listen on 0.0.0.0, at the port in $PORT"));
        rules.push("uploads and database files that it writes outside of volumes become a volume; caches are lost");
    }
    let (build, needs) = (&detected.manifest.build.command, Needs::of(&detected)?);
    let plan = detected.plan_lines();
    let commands: BTreeMap<_, _> =
        detected.processes.into_iter().map(|(name, process)| (name, process.command)).collect();
    let value = json!({
        "runtime": runtime, "because": because, "processes": commands, "build": build, "notes": notes,
        "servos": needs.servos, "databases": needs.databases, "required_variables": needs.variables, "volumes": needs.volumes,
        "files": packed.files, "ignored": packed.ignored, "size": packed.size, "plan": plan,
        "settings": detected.effective, "proposal": proposal,
    });
    Ok(output::print(format, &value, |_| {
        let mut lines = vec![format!("{runtime}, detected by {because}")];
        lines.extend(build.iter().map(|command| format!("built with: {command}")));
        lines.extend(processes(&commands).chain(needs.lines()));
        lines.extend(plan.iter().map(|line| output::escaped(line).to_string()));
        let proposed = proposal.into_iter().flat_map(|proposal| additions(proposal, &needs));
        lines.extend(proposed.map(|addition| format!("proposed for a new app: {}", output::escaped(&addition))));
        lines.extend(rules.iter().map(|rule| (*rule).to_owned()).chain(notes.iter().cloned()));
        lines.push(format!("\n{} files to upload ({}):", packed.files.len(), size(packed.size)));
        lines.extend(packed.files.iter().map(|path| format!("  {}", path.display())));
        if !packed.ignored.is_empty() {
            lines.push("\nleft out:".into());
            lines.extend(packed.ignored.iter().map(|path| format!("  {}", path.display())));
        }
        lines.join("\n")
    })?)
}
