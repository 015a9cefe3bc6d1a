//! Who may use a cluster: logins, contexts, tokens and the audit log.

mod audit;
mod context;
mod login;
mod token;

use clap::Subcommand;

use crate::args::GlobalArgs;
use crate::runtime::block_on;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Log in to a cluster and save its address and token
    Login(login::LoginArgs),
    /// Remove a cluster's saved address and token
    Logout(login::LogoutArgs),
    /// List, select or remove saved clusters
    #[command(subcommand)]
    Context(context::Verb),
    /// Create, list or revoke API tokens and join tokens
    #[command(subcommand)]
    Token(token::Verb),
    /// Show the audit log: who changed what, and when
    Audit(audit::AuditArgs),
}

/// Returns the exit code.
pub fn run(command: Command, global: &GlobalArgs) -> anyhow::Result<u8> {
    let (format, context) = (global.output, global.context.as_deref());
    match command {
        Command::Login(args) => block_on(login::run(args, context, format)),
        Command::Logout(args) => login::logout(args, context, format),
        Command::Context(verb) => context::run(verb, format),
        Command::Token(verb) => Session::run(global, async |session| token::run(session, verb).await),
        Command::Audit(args) => Session::run(global, async |session| audit::run(session, args).await),
    }
    .map(|()| 0)
}
