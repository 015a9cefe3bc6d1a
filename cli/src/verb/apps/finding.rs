//! `pontoon finding`: what Pontoon has seen to be wrong with an app.

use clap::{Args, Subcommand};
use pontoon_api::apps::findings::{Dismissal, Findings};
use pontoon_api::call;
use pontoon_model::AppName;

use crate::args::AppArg;
use crate::session::{Session, app_of};
use crate::{findings, output};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List an app's findings, each with its evidence and its fix
    List(AppArg),
    /// Hide a finding, also in later releases; for no_volume, the files at its path are then no longer kept
    Dismiss(Which),
    /// Show a dismissed finding again
    Restore(Which),
}

#[derive(Debug, Args)]
pub struct Which {
    /// As in the list, e.g. no_volume:/app/thumbnails
    id: String,
    #[command(flatten)]
    app: AppArg,
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let (Which { id, app }, dismissed) = match verb {
        Verb::Dismiss(which) => (which, true),
        Verb::Restore(which) => (which, false),
        Verb::List(app) => {
            let app = app_of(&app)?;
            let found = session.client.send(call::show_findings(&app)).await?;
            return Ok(output::print(session.format, &found, |found| list(&app, found))?);
        }
    };
    let done = format!("{} {id}", if dismissed { "dismissed" } else { "restored" });
    let changed = session.client.send(call::dismiss_finding(&app_of(&app)?, &Dismissal { id, dismissed })).await?;
    Ok(output::print(session.format, &changed, |_| done)?)
}

fn list(app: &AppName, found: &Findings) -> String {
    let mut text = findings::paragraphs(app, found).trim_start().to_owned();
    if text.is_empty() {
        text = format!("{app} has no findings");
    }
    if !found.dismissed.is_empty() {
        text += &format!("\ndismissed: {}", output::one_line(&found.dismissed.join(", ")));
    }
    text
}
