//! `pontoon deploy`: pack, upload, build, wait until it is live.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use pontoon_api::builds::proposal::SetUpApp;
use pontoon_api::query::UploadQuery;
use pontoon_api::{App, AppScale, Build, CreateApp, ErrorCode, StartBuild, call};
use pontoon_model::{AppName, ProcessName, check_version_name};

use super::canary::{self, CanaryShare};
use super::deploy_args::{DeployArgs, manifest_of, note_compose_file};
use super::origin::{self, Origin};
use super::staged::Staged;
use super::which_app::{self, Chosen};
use super::{launch, retry, secrets, settings};
use crate::args::Format;
use crate::client::Client;
use crate::error::{Interrupted, Usage};
use crate::manifest::Manifest;
use crate::pack::Packed;
use crate::progress::Progress;
use crate::scale::total;
use crate::session::Session;
use crate::verb::apps::app::inherited_data;
use crate::{output, wait};

/// The process type whose command runs before a release starts; it never has running servos.
const RELEASE: &str = "release";

/// Deploys, prints the URL, and returns the app's name.
pub async fn run(session: &Session, args: DeployArgs) -> anyhow::Result<AppName> {
    // The message after Ctrl-C; it changes once the build has started, which then continues on its own.
    let on_interrupt = RefCell::new("nothing was deployed".to_owned());
    tokio::select! {
        result = deploy(session, args, &on_interrupt) => result.map_err(|error| wait::with_outcome(error, &on_interrupt.borrow())),
        signal = tokio::signal::ctrl_c() => {
            signal.context("cannot listen for Ctrl-C")?;
            Err(Interrupted(on_interrupt.borrow().clone()).into())
        }
    }
}

async fn deploy(session: &Session, mut args: DeployArgs, on_interrupt: &RefCell<String>) -> anyhow::Result<AppName> {
    let client = &session.client;
    if let Some((version, Err(why))) = args.version.as_deref().map(|version| (version, check_version_name(version))) {
        return Err(Usage(format!("{version:?} {why}")).into());
    }
    if args.pull {
        return Err(Usage(
            "--pull is for compose files; for a Dockerfile, set `refresh` under [build] in pontoon.toml".into(),
        )
        .into());
    }
    let is_archive = args.is_archive();
    if is_archive && args.app.app.is_none() {
        return Err(Usage("deploying an archive needs an app name: add --app NAME".into()).into());
    }
    if is_archive && args.manifest.is_some() {
        return Err(Usage("--manifest is for a folder; an archive needs its pontoon.toml at the top".into()).into());
    }
    let manifest = if is_archive { Manifest::default() } else { manifest_of(&args)? };
    note_compose_file(&args);
    let chosen = which_app::choose(client, &args, &manifest).await?;
    let app = chosen.name.clone();
    let secrets = secrets::read(&manifest.secrets, &args.path).await?;
    let (mut stored, shows_plan) = (settings::collect(&args.set)?, args.shows_plan());

    let mut before = match client.send(call::show_app(&app)).await {
        Err(error) if error.is_not_found() => None,
        found => Some(found?),
    };
    if args.canary.is_some() && before.as_ref().is_none_or(|app| app.live.is_none()) {
        bail!("{app} has no live release, which a canary needs; deploy it once without --canary");
    }
    if before.is_none() && !chosen.may_create {
        bail!("there is no app {app}: check the name, or create it with `pontoon app create {app}`");
    }
    if before.as_ref().is_some_and(|app| app.live.is_some()) {
        crate::staged_env::note(client, &app, |_| false).await;
    }
    let origin = Origin::of(&mut args).await?;
    let plan = match origin.file() {
        Some(archive) if shows_plan => launch::agree(client, &args, (&app, before.as_ref()), archive).await?,
        _ => None,
    };
    if let Some(plan) = &plan {
        let own = SetUpApp { create: before.is_none(), settings: std::mem::take(&mut stored), ..SetUpApp::of(&app) };
        set_up(client, &own.following(plan), &chosen, on_interrupt).await?;
    } else if before.is_none() {
        before = create_app(client, &app, &Progress::start()).await?;
    }

    let progress = Arc::new(Progress::start());
    let sending = async {
        settings::stage(client, &app, stored).await?;
        let query = UploadQuery { plan: args.is_push(), ..UploadQuery::default() };
        origin::send(client, &app, (&origin, &query), &progress).await
    };
    let source = match sending.await {
        Ok(source) => source,
        Err(error) if plan.is_some() => return Err(error.context(launch::how_to_continue(&app))),
        Err(error) => return Err(undo(client, &app, before.is_none(), error, &progress).await),
    };
    progress.line(&origin::describe(&source, &origin, args.image.as_deref()));
    source.plan.iter().for_each(|line| progress.line(&format!("  {}", output::escaped(line))));
    source.notes.iter().for_each(|note| progress.line(&output::escaped(note)));
    if let Origin::Packed(packed) = &origin {
        packed.docker_note(&source.runtime).iter().for_each(|note| progress.line(&output::escaped(note)));
    }
    drop(origin);
    let done = launch::unasked(client, &app, &source, args.no_database).await;
    let done = done.context("cannot set up the app; `git push -o no-database` leaves its databases out")?;
    done.iter().for_each(|line| progress.line(&output::escaped(line)));
    if plan.is_none() {
        which_app::remember(&chosen, |line| progress.line(line))?;
    }
    let mut staged = Staged::new(client, &app);
    secrets::stage(client, &app, &mut staged, secrets, &progress).await?;

    *on_interrupt.borrow_mut() =
        format!("the deployment continues in the cluster; `pontoon ps --app {app}` shows its progress");
    let wanted = StartBuild {
        source: source.digest,
        beside: args.beside(),
        version: args.version.clone(),
        canary: args.canary.as_ref().and_then(CanaryShare::plan),
        preview: args.preview_settings(),
        commit: args.commit.clone(),
        force: args.force,
    };
    let rolling_out = async {
        let build = client.send(call::start_build(&app, &wanted)).await?;
        let deployment = wait::build(client, &app, build, &progress).await?;
        wait::deployment(client, &app, deployment, &progress).await
    };
    let deployment = retry::offer(client, &app, staged.undo_if_failed(rolling_out.await).await).await?;
    if deployment.wanted > 0 {
        progress.step(&format!("{0} of {0} {1} ready", deployment.wanted, wait::servos(deployment.wanted)));
    }
    let progress = Arc::into_inner(progress).context("the upload still reports progress")?;
    if wanted.beside.is_some() {
        canary::print_running(session, &app, &deployment, progress).await?;
        return Ok(app);
    }
    let deployment = match args.watch {
        true => staged.undo_if_failed(wait::watched(client, &app, deployment, &progress).await).await?,
        false => deployment,
    };
    wait::live(session, &app, &deployment, progress).await?;
    if session.format == Format::Table {
        let now = client.send(call::show_app(&app)).await?;
        idle_hints(&now, &scaled_on_purpose(before.as_ref(), &manifest)).iter().for_each(|line| output::note(line));
        crate::second_copies::warn_of_only_copies(client, std::slice::from_ref(&app)).await;
    }
    Ok(app)
}

async fn set_up(
    client: &Client,
    request: &SetUpApp,
    chosen: &Chosen,
    on_interrupt: &RefCell<String>,
) -> anyhow::Result<()> {
    let app = &request.app;
    *on_interrupt.borrow_mut() = format!("{app} may have been set up, and is not deployed; the same command continues");
    let started = launch::send(client, request).await?;
    *on_interrupt.borrow_mut() = launch::how_to_continue(app);
    if request.create {
        note_created(client, app, output::note).await;
    }
    which_app::remember(chosen, output::note)?;
    launch::report(request).iter().for_each(|line| output::note(line));
    launch::until_attached(client, request, started).await.with_context(|| launch::how_to_continue(app))
}

/// Process types that somebody has scaled, or seen at their scale, before this deploy: 0 servos of them are no
/// surprise.
fn scaled_on_purpose<'a>(before: Option<&'a App>, manifest: &'a Manifest) -> BTreeSet<&'a ProcessName> {
    let live = before.filter(|app| app.live.is_some());
    let known = live.into_iter().flat_map(|app| app.scale.keys());
    known
        .chain(
            manifest
                .scale
                .iter()
                .filter(|scale| scale.count.is_some() || scale.sites.is_some())
                .filter_map(|scale| scale.process.as_ref()),
        )
        .collect()
}

/// A line for each process type that is new in this release and has no servos. Not for `web`: the summary covers it.
fn idle_hints(app: &App, scaled: &BTreeSet<&ProcessName>) -> Vec<String> {
    let is_idle = |(name, count): &(&ProcessName, &AppScale)| {
        total(count) == 0 && !scaled.contains(name) && !matches!(name.as_str(), "web" | RELEASE)
    };
    let line = |(name, _)| format!("{name}: 0 servos; start one with: pontoon scale {name}=1 --app {}", app.name);
    app.scale.iter().filter(is_idle).map(line).collect()
}

/// Checks that the directory exists and its pontoon.toml is valid, before `pontoon dev` starts a cluster to deploy it.
#[cfg(feature = "server")]
pub(crate) fn check(path: &std::path::Path) -> anyhow::Result<()> {
    manifest_of(&DeployArgs::for_dev(path.to_owned())).map(drop)
}

/// Destroys the app again if this command created it and its source was refused. Returns the error to report.
async fn undo(
    client: &Client,
    app: &AppName,
    created: bool,
    error: anyhow::Error,
    progress: &Progress,
) -> anyhow::Error {
    if !created {
        return error;
    }
    match client.send(call::destroy_app(app)).await {
        Ok(_) => {
            progress.line(&format!("removed the newly created app {app}"));
            error
        }
        Err(failure) => error.context(format!("app {app} was created and could not be removed ({failure})")),
    }
}

/// Creates the app. Returns the one that somebody else has created meanwhile, if there is one.
async fn create_app(client: &Client, app: &AppName, progress: &Progress) -> anyhow::Result<Option<App>> {
    match client.send(call::create_app(&CreateApp { name: app.clone(), project: None })).await {
        Ok(_) => note_created(client, app, |line| progress.line(line)).await,
        Err(error) if error.code() == Some(ErrorCode::Conflict) => {
            return Ok(Some(client.send(call::show_app(app)).await.map_err(|_| error)?));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(None)
}

async fn note_created(client: &Client, app: &AppName, say: impl Fn(&str)) {
    say(&format!("created the app {app}"));
    if let Some(note) = inherited_data(client, app).await {
        say(&note);
    }
}

/// Uploads a source that the client has made, and starts its build.
pub(crate) async fn start_build(client: &Client, app: &AppName, packed: &Packed) -> anyhow::Result<Build> {
    let progress = Arc::new(Progress::start());
    origin::print_report(packed, false, &progress);
    let upload = call::upload_source(app, &UploadQuery::default());
    let source = client.upload_shown(upload, packed.file.path(), packed.size, &progress).await?.digest;
    Ok(client.send(call::start_build(app, &StartBuild::of(source))).await?)
}

/// Follows a build and its deployment.
pub(crate) async fn until_live(
    client: &Client,
    app: &AppName,
    build: Build,
) -> anyhow::Result<pontoon_api::Deployment> {
    let progress = Progress::start();
    let deployment = wait::build(client, app, build, &progress).await?;
    wait::deployment(client, app, deployment, &progress).await
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn app(live: Option<u32>, scale: &[(&str, u32)]) -> App {
        let scale: serde_json::Map<_, _> = scale
            .iter()
            .map(|(name, count)| {
                (name.to_string(), serde_json::json!({ "count": count, "sites": {}, "memory": 1_048_576, "cpu": 500 }))
            })
            .collect();
        serde_json::from_value(serde_json::json!({
            "name": "shop", "created_at": 0, "domains": [], "urls": [], "live": live, "deployment": null, "ready": 0,
            "labels": {}, "scale": scale, "waiting": [],
        }))
        .unwrap()
    }

    #[test]
    fn new_process_types_without_servos_are_hinted_at_once() {
        let now = app(Some(1), &[("web", 1), ("worker", 0), ("tcp", 0), ("clock", 1), ("release", 0)]);
        let hints =
            |before: Option<&App>| idle_hints(&now, &scaled_on_purpose(before, &Manifest::default())).join("\n");
        expect![[r#"
            tcp: 0 servos; start one with: pontoon scale tcp=1 --app shop
            worker: 0 servos; start one with: pontoon scale worker=1 --app shop"#]]
        .assert_eq(&hints(None));
        // The first deploy failed before it could print the hints.
        assert_eq!(hints(Some(&app(None, &[("web", 1), ("worker", 0), ("tcp", 0)]))).lines().count(), 2);
        let before = app(Some(1), &[("web", 1), ("worker", 0)]);
        assert_eq!(hints(Some(&before)), "tcp: 0 servos; start one with: pontoon scale tcp=1 --app shop");
        let worker = pontoon_api::SetScale { process: "worker".parse().ok(), count: Some(0), ..Default::default() };
        let manifest = Manifest { scale: vec![worker], ..Manifest::default() };
        assert_eq!(idle_hints(&now, &scaled_on_purpose(None, &manifest)).len(), 1);
    }
}
