//! `pontoon restart`: replaces an app's servos with new ones of the same release.

use clap::Args;
use pontoon_api::call;
use pontoon_model::ServoId;

use crate::args::{AppArg, WaitArg};
use crate::session::{Session, app_of};
use crate::{output, wait};

#[derive(Debug, Args)]
pub struct RestartArgs {
    /// Replace only this servo, e.g. s12 [default: all]
    pub servo: Option<ServoId>,
    #[command(flatten)]
    pub app: AppArg,
    #[command(flatten)]
    pub wait: WaitArg,
}

pub async fn run(session: &Session, args: RestartArgs) -> anyhow::Result<()> {
    let app = app_of(&args.app)?;
    if let Some(servo) = args.servo {
        let changed = session.client.send(call::restart_servo(&app, servo)).await?;
        return Ok(output::print(session.format, &changed, |_| format!("replacing {servo} with a new servo"))?);
    }
    let changed = session.client.send(call::restart(&app)).await?;
    wait::change(session, &app, changed, &args.wait, "restarting").await
}
