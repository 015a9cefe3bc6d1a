//! Apps: their variables, labels and servos, and commands that run in them.

pub(crate) mod app;
mod cp;
mod cron;
pub(crate) mod env;
pub(crate) mod exec;
mod finding;
mod label;
mod one_off;
mod ps;
mod restart;
pub(crate) mod run;
pub(crate) mod terminal;

use clap::Subcommand;

use crate::args::GlobalArgs;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create, list, show or remove apps
    #[command(subcommand)]
    App(app::Verb),
    /// Show or change an app's environment variables
    #[command(subcommand)]
    Env(env::Verb),
    /// List or dismiss what was seen to be wrong with an app
    #[command(subcommand)]
    Finding(finding::Verb),
    /// List an app's servos, or show one
    Ps(ps::PsArgs),
    /// Replace an app's servos with new ones of the same release
    Restart(restart::RestartArgs),
    /// Run a one-off command in a new servo of the live release
    Run(run::RunArgs),
    /// Run a command in a running servo, for example a shell
    Exec(exec::ExecArgs),
    /// Copy files to or from a running servo
    Cp(cp::CpArgs),
    /// List or run an app's cron jobs
    #[command(subcommand)]
    Cron(cron::Verb),
}

/// Returns the exit code.
pub fn run(command: Command, global: &GlobalArgs) -> anyhow::Result<u8> {
    Session::run(global, async |session| {
        match command {
            Command::App(verb) => app::run(session, verb).await,
            Command::Env(verb) => env::run(session, verb).await,
            Command::Finding(verb) => finding::run(session, verb).await,
            Command::Ps(args) => ps::run(session, &args).await,
            Command::Restart(args) => restart::run(session, args).await,
            Command::Run(args) => return run::run(session, args).await,
            Command::Cp(args) => cp::run(session, args).await,
            Command::Exec(args) => return exec::run(session, args).await,
            Command::Cron(verb) => cron::run(session, verb).await,
        }
        .map(|()| 0)
    })
}
