//! `pontoon project`, and a project as one file (docs/decisions/0071).
//!
//! [`current`] reads a project from the cluster, in the shape of the [`mod@file`]. [`compare`] makes a [`mod@plan`] of
//! the two, [`dry_run`] asks a controller what would become of it, and [`apply`] carries it out.

mod apply;
mod commands;
mod compare;
mod current;
mod dry_run;
mod export;
pub(crate) mod file;
mod load;
mod plan;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use pontoon_model::{AppName, ProjectName};

use crate::args::GlobalArgs;
use crate::client::Client;
use crate::output;
use crate::session::Session;
use current::Current;
use load::Wanted;
use plan::Plan;

/// The exit code of `plan` if there is something to change.
const DIFFERS: u8 = 3;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Manage projects: apps with their members and variables, as commands or as one file
    #[command(subcommand)]
    Project(Verb),
}

#[derive(Debug, Subcommand)]
pub enum Verb {
    #[command(flatten)]
    Commands(commands::Verb),
    /// Write a project's apps, databases and settings as one file, without the values of secrets
    Export(export::ExportArgs),
    /// Show what `apply` would change; the exit code is 3 if there is anything
    Plan(FileArgs),
    /// Make a project as its file describes it
    Apply(FileArgs),
}

#[derive(Debug, Args)]
pub struct FileArgs {
    /// The project's file
    #[arg(default_value = file::NAME)]
    pub file: PathBuf,
    /// Make this project instead, such as shop-staging; its apps and databases are named after it
    #[arg(long)]
    pub project: Option<ProjectName>,
    /// Take the secrets that the project lacks from this .env file, or - for standard input
    #[arg(long, value_name = "FILE")]
    pub secrets: Option<PathBuf>,
    /// Neither add nor remove domains
    #[arg(long)]
    pub no_domains: bool,
    /// Also remove what the file does not list, except databases, apps with volumes, and secrets
    #[arg(long)]
    pub prune: bool,
    /// Allow new links to this app or database of another project, which gives access to its data
    #[arg(long, value_name = "NAME")]
    pub share: Vec<AppName>,
}

/// Returns the exit code.
pub fn run(Command::Project(verb): Command, global: &GlobalArgs) -> anyhow::Result<u8> {
    match verb {
        Verb::Commands(verb) => Session::run(global, async |session| commands::run(session, verb).await),
        Verb::Export(args) => Session::run(global, async |session| export::run(session, args).await),
        Verb::Plan(args) => return Session::run(global, async |session| print_plan(session, &args).await),
        Verb::Apply(args) => Session::run(global, async |session| apply::run(session, &args).await),
    }
    .map(|()| 0)
}

async fn print_plan(session: &Session, args: &FileArgs) -> anyhow::Result<u8> {
    let plan = plan(&session.client, args, &|_| Ok(())).await?;
    output::print(session.format, &plan, Plan::to_string)?;
    plan.check()?;
    Ok(if plan.changes.is_empty() { 0 } else { DIFFERS })
}

/// Also for a caller who could not apply it. `check_path` sees each folder and file that would be uploaded.
pub(crate) async fn plan(
    client: &Client,
    args: &FileArgs,
    check_path: &dyn Fn(&Path) -> anyhow::Result<()>,
) -> anyhow::Result<Plan> {
    let wanted = Wanted::load(args)?;
    let current = Current::read(client, &wanted.file.project).await?;
    let mut plan = compare::plan(&wanted, &current);
    plan.changes.iter().flat_map(|change| change.action.paths()).try_for_each(check_path)?;
    dry_run::complete(client, &wanted, &current, &mut plan, dry_run::SiteLoss::Shown).await?;
    Ok(plan)
}
