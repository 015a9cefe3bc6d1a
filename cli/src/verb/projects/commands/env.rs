//! `pontoon project env`: variables that its apps share, and the values of `${NAME}` in a compose file or a template.

use std::path::PathBuf;

use anyhow::ensure;
use clap::{Args, Subcommand};
use pontoon_api::call;
use pontoon_api::projects::ChangeProject;

use super::Name;
use crate::output;
use crate::session::Session;
use crate::verb::apps::env::{list, parse_file, parse_pair};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the variables; values are hidden by default
    List(ListArgs),
    /// Set variables, and restart the apps that share them; creates the project if it is missing
    Set(SetArgs),
    /// Set variables from a .env file or standard input
    Import(ImportArgs),
    /// Remove variables
    Unset(UnsetArgs),
}

#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    name: Name,
    /// Print the values, too
    #[arg(long)]
    show: bool,
}

#[derive(Debug, Args)]
pub struct SetArgs {
    #[command(flatten)]
    name: Name,
    /// Variables to set
    #[arg(required = true, value_name = "NAME=VALUE", value_parser = parse_pair)]
    pairs: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub struct ImportArgs {
    #[command(flatten)]
    name: Name,
    /// File to read, or - for standard input
    file: PathBuf,
}

#[derive(Debug, Args)]
pub struct UnsetArgs {
    #[command(flatten)]
    name: Name,
    /// Variables to remove
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

pub(super) async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let (client, nothing) = (&session.client, ChangeProject::default());
    let (Name { project }, change) = match verb {
        Verb::List(args) => {
            return list(&client.send(call::show_project_env(&args.name.project)).await?, args.show, session.format);
        }
        Verb::Set(args) => (args.name, ChangeProject { set: args.pairs.into_iter().collect(), ..nothing }),
        Verb::Import(args) => (args.name, ChangeProject { set: parse_file(&args.file)?, ..nothing }),
        Verb::Unset(UnsetArgs { name, names }) => {
            let known = client.send(call::show_project(&name.project)).await?.variables;
            for variable in &names {
                ensure!(known.contains(variable), "{} has no variable {variable}; nothing was changed", name.project);
            }
            (name, ChangeProject { unset: names, ..nothing })
        }
    };
    let changed = super::change(client, &project, &change).await?;
    for (app, names) in &changed.overridden {
        output::note(&format!("{app} keeps its own {}", names.join(", ")));
    }
    let apps = Vec::from_iter(changed.restarted.keys().map(|app| app.as_str())).join(", ");
    if !apps.is_empty() {
        output::note("services of a compose file get the new values with its next deploy");
    }
    crate::wait::restarts(client, &changed, &format!("{project} has the new values, but these apps keep the old ones"))
        .await?;
    Ok(output::print(session.format, &changed, |_| match apps.is_empty() {
        true => format!("changed; no app restarts, and it takes effect with the next deploy of {project}"),
        false => format!("changed; restarted {apps}"),
    })?)
}
