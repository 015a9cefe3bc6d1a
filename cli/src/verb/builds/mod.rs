//! From source to a live release: builds, deployments, rollbacks, previews and canaries.

#[cfg(feature = "server")]
mod base_images;
mod build;
mod canary;
pub(crate) mod compose;
pub(crate) mod deploy;
pub(crate) mod deploy_args;
mod deployments;
mod dry_run;
pub(crate) mod git;
mod images;
mod import;
pub(crate) mod launch;
pub(crate) mod origin;
mod registry;
mod releases;
mod retry;
mod rollback;
mod secrets;
mod settings;
mod staged;
mod template;
pub(crate) mod unattended;
pub(crate) mod which_app;

use clap::Subcommand;

use crate::args::GlobalArgs;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Build an app from a directory and deploy it
    Deploy(Box<deploy_args::DeployArgs>),
    /// Show or change an app's commands, port, health check and volumes
    #[command(subcommand)]
    Settings(settings::Verb),
    /// Write a pontoon.toml from app.json, fly.toml, render.yaml, railway.json or nixpacks.toml
    Import(import::ImportArgs),
    /// Deploy from a repository or with `git push`, and preview pull requests
    #[command(subcommand)]
    Git(Box<git::Verb>),
    /// Deploy apps from the catalogues of Coolify and Dokploy
    #[command(subcommand)]
    Template(template::Verb),
    /// Log in to registries with private images
    #[command(subcommand)]
    Registry(registry::Verb),
    /// List builds, cancel one, or show its log
    #[command(subcommand)]
    Build(build::Verb),
    /// List an app's deployments, or cancel one
    #[command(subcommand)]
    Deployment(deployments::Verb),
    /// List an app's releases
    #[command(subcommand)]
    Release(releases::Verb),
    /// Roll back to an earlier release
    Rollback(rollback::RollbackArgs),
    /// Run a release as a preview, at its own host name
    #[command(subcommand)]
    Preview(canary::Preview),
    /// Send a share of an app's requests to another release
    #[command(subcommand)]
    Canary(canary::Canary),
    /// Make a preview, a canary or the build of another app the live release
    Promote(canary::PromoteArgs),
    /// Update apps to newer images of their tags, or build base images
    #[command(subcommand)]
    Image(images::Verb),
}

/// Returns the exit code.
pub fn run(command: Command, global: &GlobalArgs) -> anyhow::Result<u8> {
    match command {
        Command::Deploy(args) if args.retry => Session::run(global, async |session| retry::run(session, &args).await),
        Command::Deploy(mut args) => match (compose::which_file::take(global, &mut args)?, args.dry_run) {
            (true, true) => compose::dry_run(global.output, *args),
            (true, false) => Session::run(global, async |session| compose::run(session, *args).await),
            (false, true) => dry_run::run(global, &args),
            (false, false) => Session::run(global, async |session| deploy::run(session, *args).await.map(drop)),
        },
        Command::Settings(verb) => Session::run(global, async |session| settings::run(session, verb).await),
        Command::Import(args) => import::run(global.output, &args),
        Command::Git(verb) => Session::run(global, async |session| git::run(session, *verb).await),
        Command::Template(verb) => Session::run(global, async |session| template::run(session, verb).await),
        Command::Registry(verb) => Session::run(global, async |session| registry::run(session, verb).await),
        Command::Build(verb) => Session::run(global, async |session| build::run(session, verb).await),
        Command::Deployment(verb) => Session::run(global, async |session| deployments::run(session, verb).await),
        Command::Release(releases::Verb::List(app)) => {
            Session::run(global, async |session| releases::run(session, &app).await)
        }
        Command::Rollback(args) => Session::run(global, async |session| rollback::run(session, args).await),
        Command::Preview(verb) => Session::run(global, async |session| canary::preview(session, verb).await),
        Command::Canary(verb) => Session::run(global, async |session| canary::canary(session, verb).await),
        Command::Promote(args) => Session::run(global, async |session| canary::promote(session, args).await),
        Command::Image(verb) => images::run(global, verb),
    }
    .map(|()| 0)
}
