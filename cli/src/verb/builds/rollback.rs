//! `pontoon rollback`: deploys an earlier release again, as a new one.

use clap::Args;
use pontoon_api::{Rollback, call};

use crate::args::{AppArg, WaitArg};
use crate::release_ref::ReleaseRef;
use crate::session::{Session, app_of};
use crate::wait;

#[derive(Debug, Args)]
pub struct RollbackArgs {
    /// Release to go back to, e.g. v2 or 1.1.0 [default: the previously live one]
    pub to: Option<ReleaseRef>,
    /// Leave the app's variables as they are, instead of restoring those of the earlier release
    #[arg(long)]
    pub keep_env: bool,
    #[command(flatten)]
    pub app: AppArg,
    #[command(flatten)]
    pub wait: WaitArg,
}

pub async fn run(session: &Session, args: RollbackArgs) -> anyhow::Result<()> {
    let app = app_of(&args.app)?;
    let to = match args.to {
        Some(release) => Some(release.find(session, &app).await?),
        None => None,
    };
    let changed = session.client.send(call::rollback(&app, &Rollback { to, keep_env: args.keep_env })).await?;
    let what = match args.keep_env {
        true => "rolling back; the variables stay as they are",
        false => "rolling back, with the variables of that release",
    };
    wait::change(session, &app, changed, &args.wait, what).await
}
