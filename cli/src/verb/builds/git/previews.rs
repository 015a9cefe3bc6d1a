//! `pontoon git previews` and `pontoon git approve`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use pontoon_api::call;
use pontoon_api::git_sync::{ApprovePull, Previews, SetPreviews};
use pontoon_model::{AppName, CollectMap, ProcessName};

use super::connect::seconds;
use super::status;
use crate::args::{AppArg, parse_duration};
use crate::output;
use crate::session::{Session, app_of};
use crate::silent::read_login;
use crate::verb::apps::env::{parse_file, parse_pair};
use crate::verb::builds::deploy_args::parse_process;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Turn previews on, or replace all their settings; existing previews are made anew
    On(OnArgs),
    /// Turn previews off, and destroy them with their data
    Off(AppArg),
}

#[derive(Debug, Args)]
pub struct OnArgs {
    /// Most previews at a time; further pull requests wait
    #[arg(long, value_name = "N", default_value_t = SetPreviews::default().limit)]
    limit: u32,
    /// Scale a preview to zero after this long without a request
    #[arg(long, value_name = "TIME", default_value = "30m", value_parser = parse_duration)]
    sleep_after: Duration,
    /// Set a variable in previews, which get none of the app's; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair)]
    env: Vec<(String, String)>,
    /// Read such variables from a .env file
    #[arg(long, value_name = "FILE")]
    env_file: Option<PathBuf>,
    /// Also run this process type, e.g. worker or worker=2; can be repeated
    #[arg(long, value_name = "TYPE", value_parser = parse_process)]
    with: Vec<(ProcessName, u32)>,
    /// Let anybody visit previews [default: only the members of the app's project]
    #[arg(long, conflicts_with = "user")]
    public: bool,
    /// Protect previews with basic auth instead; the password is read from the terminal or from standard input
    #[arg(long)]
    user: Option<String>,
    /// Give each preview a copy of this attached database; not with --public
    #[arg(long, value_name = "SERVICE")]
    fork: Option<AppName>,
    /// Give each preview an empty database like this attached one
    #[arg(long, value_name = "SERVICE", conflicts_with = "fork")]
    empty: Option<AppName>,
    #[command(flatten)]
    app: AppArg,
}

#[derive(Debug, Args)]
pub struct ApproveArgs {
    /// Number of the pull request
    number: u32,
    /// Whole id of the commit that you have reviewed
    commit: String,
    #[command(flatten)]
    app: AppArg,
}

pub(super) async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let args = match verb {
        Verb::On(args) => args,
        Verb::Off(app) => {
            let changed = session.client.send(call::end_previews(&app_of(&app)?)).await?;
            return Ok(output::print(session.format, &changed, |_| "previews are off, and none is left".to_owned())?);
        }
    };
    let app = app_of(&args.app)?;
    let mut env = args.env_file.as_deref().map(parse_file).transpose()?.unwrap_or_default();
    env.extend(args.env);
    let wanted = SetPreviews {
        limit: args.limit,
        sleep_after_seconds: seconds(args.sleep_after),
        env,
        processes: args.with.into_iter().collect_map(),
        login: args.user.as_deref().map(read_login).transpose()?,
        empty: args.empty.is_some(),
        fork: args.fork.or(args.empty),
        public: args.public,
    };
    let changed = session.client.send(call::set_previews(&app, &wanted)).await?;
    if let Some(error) = checked(session, &app, changed.index).await?.error {
        bail!("previews are on, but do not work yet: {error}");
    }
    status::show(session, &args.app).await
}

pub(super) async fn approve(session: &Session, ApproveArgs { number, commit, app }: ApproveArgs) -> anyhow::Result<()> {
    let app = app_of(&app)?;
    let changed = session.client.send(call::approve_pull(&app, &ApprovePull { number, commit })).await?;
    let Previews { pull_requests, error, .. } = checked(session, &app, changed.index).await?;
    error.iter().for_each(|error| output::note(&format!("warning: {error}")));
    let found =
        pull_requests.into_iter().find(|pull| pull.number == number).and_then(|pull| Some((pull.app, pull.head?)));
    let (preview, head) = found.with_context(|| format!("pull request {number} was closed meanwhile"))?;
    status::follow(session, &preview.unwrap_or(app), &head).await
}

async fn checked(session: &Session, app: &AppName, index: u64) -> anyhow::Result<Previews> {
    let status = status::until(session, app, "preparing the previews", |status| {
        status.previews.as_ref().is_none_or(|previews| previews.checked >= index)
    });
    status.await?.previews.context("previews were turned off meanwhile")
}
