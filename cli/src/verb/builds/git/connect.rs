//! `pontoon git connect`, `sync`, `disconnect` and `set`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use pontoon_api::call;
use pontoon_api::git_sync::{CommitDeploy, ConnectGit, GitConnection};
use pontoon_api::states::CommitState;
use pontoon_model::AppName;
use pontoon_model::git::GitSource;

use super::status;
use crate::args::{AppArg, parse_duration};
use crate::error::Usage;
use crate::session::{Session, app_of};
use crate::silent::read_secret;
use crate::verb::builds::compose::plan;
use crate::verb::builds::deploy::until_live;
use crate::verb::builds::deploy_args::AddressArgs;
use crate::verb::builds::launch::{self, Consent};
use crate::wait;
use crate::{output, small_file};

#[derive(Debug, Args)]
pub struct SourceArgs {
    /// Branch to deploy [default: the repository's default branch; for `git push`, main or master]
    #[arg(long)]
    branch: Option<String>,
    /// Folder of the app, from the top of the repository, e.g. apps/web
    #[arg(long, value_name = "FOLDER")]
    dir: Option<String>,
    /// Use this file as the app's pontoon.toml, or as the project's compose file; from the top of the repository, e.g. apps/web/pontoon.toml
    #[arg(long, value_name = "FILE")]
    manifest: Option<String>,
    #[command(flatten)]
    app: AppArg,
}

impl SourceArgs {
    fn source(&self) -> GitSource {
        GitSource {
            branch: self.branch.clone(),
            dir: self.dir.clone(),
            manifest: self.manifest.clone(),
            ..GitSource::default()
        }
    }
}

#[derive(Debug, Args)]
pub struct ConnectArgs {
    /// HTTPS or SSH URL of the repository [default: the connected one, whose other settings then stay]
    #[arg(value_name = "URL")]
    repository: Option<String>,
    #[command(flatten)]
    source: SourceArgs,
    /// Deploy only commits that change this file or folder, or the manifest; can be repeated [default: the app's folder]
    #[arg(long, value_name = "PATH")]
    watch: Option<Vec<String>>,
    /// Deploy the highest version among the tags that match, e.g. 'v*', instead of the branch; '' turns that off
    #[arg(long, value_name = "PATTERN")]
    tags: Option<String>,
    /// Deploy a commit only after its checks have passed; needs a token
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    wait_for_ci: Option<bool>,
    /// Read an access token from standard input: for a private repository, commit statuses and previews. USER:TOKEN only fetches
    #[arg(long)]
    token_stdin: bool,
    /// Private SSH key without a passphrase, for an SSH URL
    #[arg(long, value_name = "FILE")]
    deploy_key: Option<PathBuf>,
    /// Start page of the forge, if it is not the top of the repository's host
    #[arg(long, value_name = "URL", requires = "token_stdin")]
    forge_url: Option<String>,
    /// URL at which the forge reaches a controller, for the webhook [default: the dashboard's address, or the one that you use]
    #[arg(long, value_name = "URL")]
    controller_url: Option<String>,
    /// Check the repository this often, besides after webhooks [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    poll: Option<Duration>,
    /// For a new app or project: carry out its plan without asking, which may create databases, secrets and addresses
    #[arg(short, long)]
    yes: bool,
    /// Leave the databases out of that plan
    #[arg(long)]
    no_database: bool,
    #[command(flatten)]
    addresses: AddressArgs,
}

pub(super) fn seconds(time: Duration) -> u32 {
    time.as_secs().try_into().unwrap_or(u32::MAX)
}

pub(super) async fn connect(session: &Session, args: ConnectArgs) -> anyhow::Result<()> {
    let (client, app) = (&session.client, app_of(&args.source.app)?);
    let known = match client.send(call::show_git(&app)).await {
        // Its compose file may make a project of that name.
        Err(error) if error.is_not_found() && args.repository.is_some() => None,
        shown => shown?.connection,
    };
    let url = args.repository.or(known.as_ref().map(|known| known.url.clone()));
    let read = |path: PathBuf| {
        small_file::read(&path, small_file::MOST_PEM).with_context(|| format!("cannot read {}", path.display()))
    };
    let addresses = args.addresses.choices()?;
    let mut wanted = ConnectGit {
        url: url.ok_or_else(|| Usage(format!("{app} has no repository yet: give its URL")))?,
        source: GitSource { watch: args.watch, tags: args.tags, wait_for_ci: args.wait_for_ci, ..args.source.source() },
        deploy_key: args.deploy_key.map(read).transpose()?,
        token: args.token_stdin.then(|| read_secret("token", true)).transpose()?,
        forge_url: args.forge_url,
        controller_url: args.controller_url.or(Some(usual_controller_url(session, known).await?)),
        poll_seconds: args.poll.map(seconds),
    };
    output::note("checking the repository");
    plan::for_repository(client, &(&app).into(), &mut wanted, (addresses, args.yes)).await?;
    launch::for_repository(client, &app, &wanted, Consent { yes: args.yes, no_database: args.no_database }).await?;
    let changed = client.send(call::connect_git(&app, &wanted)).await?;
    changed.notes.iter().for_each(|note| output::note(note));
    let left = format!("{app} is connected, and the next push or `pontoon git sync --app {app}` tries again");
    follow_branch(session, &app, changed.index).await.inspect_err(|_| output::note(&left))
}

async fn usual_controller_url(session: &Session, known: Option<GitConnection>) -> anyhow::Result<String> {
    let dashboard = session.client.send(call::show_dashboard()).await?.map(|dashboard| dashboard.url);
    let known = known.and_then(|known| known.controller_url);
    Ok(dashboard.or(known).unwrap_or_else(|| session.client.current_url().to_owned()))
}

/// For `project apply`, so it prints neither a result nor the webhook's secret. Without a request, it only syncs.
pub(crate) async fn connect_and_deploy(
    session: &Session,
    app: &AppName,
    request: Option<&ConnectGit>,
) -> anyhow::Result<()> {
    let client = &session.client;
    let index = match request.cloned() {
        None => client.send(call::sync_git(app)).await?.index,
        Some(request) => {
            let known = client.send(call::show_git(app)).await?.connection;
            let request = ConnectGit { controller_url: Some(usual_controller_url(session, known).await?), ..request };
            let index = client.send(call::connect_git(app, &request)).await?.index;
            output::note(&format!("`pontoon git connect --app {app}` says whether you must add a webhook by hand"));
            index
        }
    };
    let connection = until_checked(session, app, index).await?;
    match (connection.head, connection.error) {
        (Some(CommitDeploy { state: CommitState::Deploying, build: Some(id), .. }), _) => {
            let build = wait::appeared(async || client.send(call::show_build(app, id)).await).await?;
            until_live(client, app, build).await.map(drop)
        }
        (_, Some(why)) | (Some(CommitDeploy { state: CommitState::Failed, reason: Some(why), .. }), _) => bail!(why),
        _ if client.send(call::show_app(app)).await?.live.is_some() => Ok(()),
        _ => bail!("no commit can be deployed yet; `pontoon git show --app {app}` says why"),
    }
}

pub(super) async fn sync(session: &Session, app: &AppArg) -> anyhow::Result<()> {
    let app = app_of(app)?;
    // A check during a deploy does not look for newer commits.
    status::until(session, &app, "waiting for the deploy in progress", |status| {
        let head = status.connection.as_ref().and_then(|connection| connection.head.as_ref());
        head.is_none_or(|head| head.state != CommitState::Deploying)
    })
    .await?;
    follow_branch(session, &app, session.client.send(call::sync_git(&app)).await?.index).await
}

async fn until_checked(session: &Session, app: &AppName, index: u64) -> anyhow::Result<GitConnection> {
    let status = status::until(session, app, "fetching the newest commit", |status| {
        status.connection.as_ref().is_none_or(|connection| connection.checked >= index)
    });
    status.await?.connection.with_context(|| format!("{app} was disconnected meanwhile"))
}

async fn follow_branch(session: &Session, app: &AppName, index: u64) -> anyhow::Result<()> {
    let connection = until_checked(session, app, index).await?;
    if connection.head.is_none() && connection.error.is_none() {
        output::note("no tag matches yet, so nothing was deployed");
    }
    if let Some(head) =
        connection.head.filter(|head| connection.error.is_none() || head.state == CommitState::Deploying)
    {
        status::follow(session, app, &head).await?;
    }
    match connection.error {
        Some(error) => bail!(error),
        None => Ok(()),
    }
}

pub(super) async fn disconnect(session: &Session, app: &AppArg) -> anyhow::Result<()> {
    let app = app_of(app)?;
    let changed = session.client.send(call::disconnect_git(&app)).await?;
    changed.notes.iter().for_each(|note| output::note(note));
    Ok(output::print(session.format, &changed, |_| format!("{app} is disconnected; its servos were left as they are"))?)
}

pub(super) async fn set(session: &Session, args: &SourceArgs) -> anyhow::Result<()> {
    session.client.send(call::set_git_source(&app_of(&args.app)?, &args.source())).await?;
    status::show(session, &args.app).await
}
