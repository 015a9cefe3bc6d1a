//! What the cluster is doing: status, logs, metrics, events and alerts.

pub(crate) mod dashboard;
mod drill;
mod events;
mod history;
mod log_drain;
pub(crate) mod logs;
mod operation;
pub(crate) mod requests;
mod status;
mod top;
mod webhook;

use clap::Subcommand;

use crate::args::GlobalArgs;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the status of the cluster
    Status(status::StatusArgs),
    /// Isolate a site for two minutes, and measure what that does
    Drill(drill::DrillArgs),
    /// Print a sign-in link for the dashboard, or give it an address
    Dashboard(dashboard::DashboardArgs),
    /// Print the logs of an app's servos
    Logs(logs::LogsArgs),
    /// Show the CPU, memory, disk and network usage of hosts and servos
    Top(top::TopArgs),
    /// Show past metrics of an app or a host
    History(history::HistoryArgs),
    /// Stream changes in the cluster as they happen
    Events(events::EventsArgs),
    /// List, follow or cancel what the cluster does in several steps, such as forks
    #[command(subcommand)]
    Operation(operation::Verb),
    /// Send alerts and events to webhooks, chat or e-mail
    #[command(subcommand)]
    Webhook(webhook::Verb),
    /// Forward app logs to syslog or HTTPS endpoints
    #[command(subcommand)]
    LogDrain(log_drain::Verb),
}

/// Returns the exit code.
pub fn run(command: Command, global: &GlobalArgs) -> anyhow::Result<u8> {
    Session::run(global, async |session| {
        match command {
            Command::Status(args) => status::run(session, args).await,
            Command::Drill(args) => drill::run(session, args).await,
            Command::Dashboard(args) => dashboard::run(session, args).await,
            Command::Logs(args) => logs::run(session, args).await,
            Command::Top(args) => top::run(session, args).await,
            Command::History(args) => history::run(session, args).await,
            Command::Events(args) => events::run(session, args).await,
            Command::Operation(verb) => operation::run(session, verb).await,
            Command::Webhook(verb) => webhook::run(session, verb).await,
            Command::LogDrain(verb) => log_drain::run(session, verb).await,
        }
        .map(|()| 0)
    })
}
