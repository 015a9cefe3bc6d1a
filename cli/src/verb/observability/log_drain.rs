//! `pontoon log-drain`: where the cluster sends the output of apps.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use pontoon_api::call;
use pontoon_api::observability::log_drains::{LogDrain, PutLogDrain};
use pontoon_model::AppName;

use crate::output::{self, age, table};
use crate::session::Session;
use crate::small_file::{self, MOST_SECRET};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Forward app logs to a log server
    #[command(visible_alias = "add")]
    Create(CreateArgs),
    /// List the log drains and their delivery status
    List,
    /// Remove a log drain
    Remove {
        /// Name of the log drain
        name: String,
    },
}

/// Arguments of `log-drain create`.
#[derive(Debug, Args)]
#[command(
    after_help = "URLs: syslog+tls://HOST:PORT and syslog://HOST:PORT use syslog (RFC 5424) over TCP. https://… \
        receives POST requests with one JSON \
                  object per line."
)]
pub struct CreateArgs {
    /// Name of the log drain, e.g. papertrail; replaces an existing one with this name
    pub name: String,
    /// URL of the log server
    pub url: String,
    /// For https://: read a bearer token from this file, or - for standard input
    #[arg(long, value_name = "FILE", conflicts_with = "structured_data_file")]
    pub bearer_token_file: Option<PathBuf>,
    /// For syslog: read structured data such as `[TOKEN@41058]` from this file, or - for standard input
    #[arg(long, value_name = "FILE")]
    pub structured_data_file: Option<PathBuf>,
    /// Forward only the logs of this app
    #[arg(short, long)]
    pub app: Option<AppName>,
    /// Also forward the balancers' access logs
    #[arg(long)]
    pub requests: bool,
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let (client, format) = (&session.client, session.format);
    match verb {
        Verb::Create(CreateArgs { name, url, bearer_token_file, structured_data_file, app, requests }) => {
            let (bearer_token, structured_data) = (read(bearer_token_file)?, read(structured_data_file)?);
            let drain = PutLogDrain { url, bearer_token, structured_data, app, requests };
            let changed = client.send(call::put_log_drain(&name, &drain)).await?;
            output::print(format, &changed, |_| {
                format!("new log lines are forwarded to {name}; `pontoon log-drain list` shows the delivery status")
            })?;
        }
        Verb::List => output::print(format, &client.send(call::list_log_drains()).await?, |all| list(all))?,
        Verb::Remove { name } => {
            let changed = client.send(call::remove_log_drain(&name)).await?;
            output::print(format, &changed, |_| format!("removed the log drain {name}"))?;
        }
    }
    Ok(())
}

fn read(file: Option<PathBuf>) -> anyhow::Result<Option<String>> {
    let Some(file) = file else { return Ok(None) };
    let text =
        small_file::read_or_stdin(&file, MOST_SECRET).with_context(|| format!("cannot read {}", file.display()))?;
    Ok(Some(text.trim().to_owned()))
}

fn list(drains: &[LogDrain]) -> String {
    let row = |drain: &LogDrain| {
        [
            drain.name.clone(),
            drain.url.clone(),
            drain.app.as_ref().map_or("all".to_owned(), ToString::to_string),
            if drain.requests { "yes" } else { "no" }.to_owned(),
            format!("{} ago", age(drain.upto)),
            drain.dropped.to_string(),
            drain.error.clone().unwrap_or_default(),
        ]
    };
    table(["NAME", "URL", "APP", "REQUESTS", "HAS ALL UP TO", "DROPPED LINES", "ERROR"], drains.iter().map(row))
}
