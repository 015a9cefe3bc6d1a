//! `pontoon db rotate-password`.

use clap::Args;
use pontoon_api::call;
use pontoon_api::data::services::RotatePassword;

use super::{NameArg, find};
use crate::session::Session;
use crate::{operation, output};

#[derive(Debug, Args)]
pub struct RotateArgs {
    #[command(flatten)]
    pub service: NameArg,
    /// Keep the old password valid, for clients that are not attached; run the command again to revoke it
    #[arg(long)]
    pub keep_old: bool,
}

pub(super) async fn run(session: &Session, RotateArgs { service, keep_old }: RotateArgs) -> anyhow::Result<()> {
    let client = &session.client;
    let name = &service.name;
    let answer = client.send(call::rotate_password(name, &RotatePassword { keep_old })).await;
    operation::until_done(client, operation::started(answer?.operation)?).await?;
    let old = match keep_old {
        true => format!("The old one works until you run `pontoon db rotate-password {name}` again"),
        false => "The old one no longer works".to_owned(),
    };
    let done = format!("{name} and its attached apps have a new password, which `pontoon db url {name}` shows. {old}");
    Ok(output::print(session.format, &find(session, name).await?, |_| done)?)
}
