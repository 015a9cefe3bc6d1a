//! `pontoon app label`: an app's labels.

use clap::Args;
use pontoon_api::call;
use pontoon_model::AppName;

use crate::labels::{Change, change, parse};
use crate::output::{self, table};
use crate::session::Session;

#[derive(Debug, Args)]
pub struct LabelArgs {
    /// Name of the app
    pub app: AppName,
    /// Labels to set (KEY=VALUE) or remove (KEY-) [default: list the labels]
    #[arg(value_name = "KEY=VALUE|KEY-", value_parser = parse)]
    pub changes: Vec<Change>,
}

pub async fn run(session: &Session, args: LabelArgs) -> anyhow::Result<()> {
    let LabelArgs { app, changes } = args;
    if changes.is_empty() {
        let labels = session.client.send(call::show_labels(&app)).await?;
        output::print(session.format, &labels, |labels| {
            table(["LABEL", "VALUE"], labels.iter().map(|(name, value)| [name.to_string(), value.to_string()]))
        })?;
        return Ok(());
    }
    let change = change(changes)?;
    let changed = session.client.send(call::change_labels(&app, &change)).await?;
    output::print(session.format, &changed, |_| format!("labels of {app} changed"))?;
    Ok(())
}
