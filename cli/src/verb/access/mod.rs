//! Who may use a cluster: accounts, logins, contexts, tokens and the audit log.

mod audit;
mod browser;
mod context;
mod login;
mod sign_in;
mod token;
mod user;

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
    /// Show who you are logged in as, and your roles
    Whoami,
    /// Invite, list or remove people
    #[command(subcommand)]
    User(user::Verb),
    /// List or end the sessions of browsers and terminals
    #[command(subcommand)]
    Session(user::SessionVerb),
    /// Set up single sign-on, or require a second factor
    #[command(subcommand)]
    SignIn(sign_in::Verb),
    /// Create, list or remove API tokens and join tokens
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
        Command::Logout(args) => block_on(login::logout(args, context, format)),
        Command::Whoami => Session::run(global, user::whoami),
        Command::User(verb) => Session::run(global, async |session| user::run(session, verb).await),
        Command::Session(verb) => Session::run(global, async |session| user::sessions(session, verb).await),
        Command::SignIn(verb) => Session::run(global, async |session| sign_in::run(session, verb).await),
        Command::Context(verb) => context::run(verb, format),
        Command::Token(verb) => Session::run(global, async |session| token::run(session, verb).await),
        Command::Audit(args) => Session::run(global, async |session| audit::run(session, args).await),
    }
    .map(|()| 0)
}
