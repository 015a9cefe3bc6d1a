//! What must not be lost: databases, volumes, and backups of the cluster.

mod backup;
mod download;
mod link;
mod protect;
#[cfg(feature = "server")]
mod restore;
pub(crate) mod service;
mod trash;
mod volume;

use clap::Subcommand;

use crate::args::GlobalArgs;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create databases, attach them to apps, back them up and restore them
    #[command(subcommand)]
    Db(service::Verb),
    /// Connect apps to each other by internal host names
    #[command(subcommand)]
    Link(link::Verb),
    /// List, snapshot, restore, move or remove the volumes of apps
    #[command(subcommand)]
    Volume(volume::Verb),
    /// Make an app survive the loss of a site now, or turn second copies off
    Protect(protect::ProtectArgs),
    /// Back up the whole cluster, on a schedule or into a file, and restore it
    #[command(subcommand)]
    Backup(backup::Verb),

    /// List what was deleted in the last 48 hours, and bring it back
    #[command(subcommand)]
    Trash(trash::Verb),
}

/// Returns the exit code.
pub fn run(command: Command, global: &GlobalArgs) -> anyhow::Result<u8> {
    match command {
        Command::Db(verb) => return Session::run(global, async |session| service::run(session, verb).await),
        Command::Link(verb) => Session::run(global, async |session| link::run(session, verb).await),
        Command::Volume(verb) => Session::run(global, async |session| volume::run(session, verb).await),
        Command::Protect(args) => Session::run(global, async |session| protect::run(session, args).await),
        Command::Backup(verb) => backup::run(verb, global),
        Command::Trash(verb) => trash::run(verb, global),
    }
    .map(|()| 0)
}
