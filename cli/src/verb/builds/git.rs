//! `pontoon git`: connects a repository, prepares one for deploys with `git push`, and is the hook that deploys them on a controller.

mod connect;
#[cfg(feature = "server")]
mod deploy;
#[cfg(feature = "server")]
mod pre_receive;
mod previews;
mod remote;
mod status;
mod webhook;

use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail};
use clap::Subcommand;
use pontoon_api::{ErrorCode, call};
use pontoon_model::{AppName, ProjectName};

use crate::args::AppArg;
use crate::client::Client;
use crate::session::Session;

pub(crate) use connect::connect_and_deploy;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Deploy a branch of a repository now, and after every push
    Connect(connect::ConnectArgs),
    /// Show the connected repository, its newest commit, and the previews of its pull requests
    #[command(visible_alias = "status")]
    Show(AppArg),
    /// Check the repository now, and retry what has failed
    Sync(AppArg),
    /// Stop deploying from the repository and destroy its previews; the app is not stopped
    Disconnect(AppArg),
    /// Run each pull request as an app of its own
    #[command(subcommand)]
    Previews(previews::Verb),
    /// Let a commit of an outsider's pull request run as a preview, without variables and data
    Approve(previews::ApproveArgs),
    /// Set the branch and folder that `git push` deploys; one that is left out goes back to its default
    Set(connect::SourceArgs),
    /// Add the cluster to this repository as a remote: `git push` then deploys the app
    Remote(remote::RemoteArgs),
    /// Print a URL that deploys the app after each push to GitHub, GitLab, Gitea, Forgejo or Bitbucket
    Webhook(webhook::WebhookArgs),
    /// Deploy what is pushed; run by git on a controller
    #[cfg(feature = "server")]
    #[command(hide = true)]
    PreReceive(pre_receive::HookArgs),
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Connect(args) => connect::connect(session, args).await,
        Verb::Show(app) => status::show(session, &app).await,
        Verb::Sync(app) => connect::sync(session, &app).await,
        Verb::Disconnect(app) => connect::disconnect(session, &app).await,
        Verb::Previews(verb) => previews::run(session, verb).await,
        Verb::Approve(args) => previews::approve(session, args).await,
        Verb::Set(args) => connect::set(session, &args).await,
        Verb::Remote(args) => remote::add(session, &args).await,
        Verb::Webhook(args) => webhook::create(session, &args).await,
        #[cfg(feature = "server")]
        Verb::PreReceive(args) => pre_receive::run(session, args).await,
    }
}

/// The apps that a push to `name` changes: that app, or those of that project.
async fn deployed_apps(client: &Client, name: &AppName) -> anyhow::Result<Vec<AppName>> {
    let (app, project) = (client.send(call::show_app(name)).await, client.send(call::show_project(&name.into())).await);
    let apps: Vec<_> = match project {
        Ok(project) => project.services.into_iter().map(|service| service.app).collect(),
        // A token of one app is not told whether a project exists.
        Err(error) if error.is_not_found() || error.code() == Some(ErrorCode::Forbidden) => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let is_project = ProjectName::from(name) != ProjectName::of_other_apps() && !apps.is_empty();
    match app {
        _ if is_project && (app.is_err() || apps.contains(name)) => Ok(apps),
        app => Ok(vec![app?.name]),
    }
}

/// Runs git with `input`, and returns its output without the last line end.
fn git(arguments: &[&str], input: &str) -> anyhow::Result<String> {
    let mut command = Command::new("git");
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().context("cannot run git: is it installed?")?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input.as_bytes()).context("cannot write to git's input")?;
    }
    let output = child.wait_with_output().context("cannot read git's output")?;
    if !output.status.success() {
        let command = arguments.first().unwrap_or(&"");
        bail!("`git {command}` failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim_end_matches('\n').to_owned())
}
