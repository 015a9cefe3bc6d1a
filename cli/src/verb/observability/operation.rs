//! `pontoon operation`.

use clap::{Args, Subcommand};
use pontoon_api::call;
use pontoon_api::operations::Operation;
use pontoon_api::query::AppQuery;
use pontoon_api::states::OperationState;
use pontoon_model::{AppName, OperationId};

use super::drill;
use crate::operation;
use crate::output::{self, table};
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the running operations and the latest ended ones, newest first
    List {
        /// Only those that concern this app or database
        #[arg(short, long, value_name = "NAME")]
        app: Option<AppName>,
    },
    /// Show an operation with its steps
    Show(IdArg),
    /// Follow an operation until it has ended; fails unless it succeeds
    Watch(IdArg),
    /// Stop an operation, and undo what can be undone
    Cancel(IdArg),
}

#[derive(Debug, Args)]
pub struct IdArg {
    /// Id of the operation, such as op12
    pub id: OperationId,
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let (client, format) = (&session.client, session.format);
    match verb {
        Verb::List { app } => {
            let listed = client.send(call::list_operations(&AppQuery { app })).await?;
            output::print(format, &listed[..], list)?;
        }
        Verb::Show(IdArg { id }) => output::print(format, &client.send(call::show_operation(id)).await?, show)?,
        Verb::Watch(IdArg { id }) => {
            if client.send(call::show_operation(id).linearizable()).await?.drill.is_some() {
                return drill::watch(session, id).await;
            }
            output::print(format, &operation::until_done(client, id).await?, |done| {
                done.undo.iter().fold(format!("finished {}", done.title), |text, undo| format!("{text}. {undo}"))
            })?;
        }
        Verb::Cancel(IdArg { id }) => {
            output::print(format, &client.send(call::cancel_operation(id)).await?, operation::failure)?
        }
    }
    Ok(())
}

fn list(operations: &[Operation]) -> String {
    let row = |one: &Operation| {
        [
            one.id.to_string(),
            one.state.to_string(),
            format!("{} ago", output::age(one.started_at)),
            one.author(),
            one.title.clone(),
        ]
    };
    table(["ID", "STATE", "STARTED", "BY", "WHAT"], operations.iter().map(row))
}

fn show(one: &Operation) -> String {
    let steps = table(["STATE", "STEP"], one.steps.iter().map(|step| [step.state.to_string(), step.title.clone()]));
    let mut lines = vec![
        format!("{}: {}, started {} ago by {}", one.id, one.title, output::age(one.started_at), one.author()),
        String::new(),
        steps,
    ];
    lines.extend(drill::report(one).map(|report| format!("\n{report}")));
    lines.extend(one.warnings.iter().map(|warning| format!("\nwarning: {warning}")));
    match (&one.state, &one.progress) {
        (OperationState::Done, _) => {
            lines.extend(one.rehearsal.map(|found| format!("\nThe upgrade works: {found}")));
            lines.extend(one.left.iter().chain(&one.undo).map(|text| format!("\n{text}")));
        }
        (OperationState::Running, None) => {}
        (OperationState::Running, Some(progress)) => lines.push(format!("\nnow: {progress}")),
        _ => {
            lines.push(format!("\n{}", operation::failure(one)));
            lines.extend(one.last_lines.iter().map(|line| format!("  {line}")));
        }
    }
    lines.join("\n")
}
