//! Deploys a branch of a repository elsewhere, after a webhook has told a controller of a push.

use clap::Args;
use nix::sys::resource::{Resource, setrlimit};
use pontoon_model::AppName;

use super::{deploy, git};
use crate::output;
use crate::session::Session;

/// Where the fetched commit is kept.
const FETCHED: &str = "refs/fetched/branch";
/// Largest file that git may write: the limit of a push.
const MAX_FILE: u64 = 1024 * 1024 * 1024;

#[derive(Debug, Args)]
pub struct PullArgs {
    #[arg(long)]
    app: AppName,
    #[arg(long)]
    url: String,
    #[arg(long)]
    branch: String,
}

pub(super) async fn run(session: &Session, PullArgs { app, url, branch }: PullArgs) -> anyhow::Result<()> {
    let lock = deploy::lock_file()?;
    // Fetches only after that, so that one deploy is enough for all pushes that came meanwhile.
    lock.lock()?;
    setrlimit(Resource::RLIMIT_FSIZE, MAX_FILE, MAX_FILE)?;
    git(&["fetch", "--quiet", "--depth=1", "--no-tags", "--", &url, &format!("+refs/heads/{branch}:{FETCHED}")], "")?;
    let new = git(&["rev-parse", FETCHED], "")?;
    // The branch that `git push` to the controller deploys, so that both can be used.
    let deployed = format!("refs/heads/{}", deploy::branch().as_deref().unwrap_or("main"));
    if git(&["rev-parse", "--quiet", "--verify", &deployed], "").is_ok_and(|old| old == new) {
        output::note(&format!("{branch} is already deployed"));
        return Ok(());
    }
    deploy::run(session, &app, &new, deploy::packed(&new)?).await?;
    git(&["update-ref", &deployed, &new], "").map(drop)
}
