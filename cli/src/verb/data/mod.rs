//! What must not be lost: databases, volumes, and backups of the cluster.

mod backup;
mod backups;
mod link;
mod passphrase;
#[cfg(feature = "server")]
mod restore;
mod service;
mod volume;

use clap::Subcommand;

use crate::args::GlobalArgs;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create databases, attach them to apps, back them up and restore them
    #[command(subcommand)]
    Service(service::Verb),
    /// Connect apps to each other by internal host names
    #[command(subcommand)]
    Link(link::Verb),
    /// List, snapshot, restore, move or remove the volumes of apps
    #[command(subcommand)]
    Volume(volume::Verb),
    /// Back up the cluster's state to an encrypted file
    Backup(backup::BackupArgs),
    /// Schedule cluster backups to a folder or an S3-compatible store
    #[command(subcommand)]
    Backups(backups::Verb),
    /// Restore a cluster from a backup, on a new first controller
    #[cfg(feature = "server")]
    Restore(restore::RestoreArgs),
}

/// Returns the exit code.
pub fn run(command: Command, global: &GlobalArgs) -> anyhow::Result<u8> {
    match command {
        Command::Service(verb) => return Session::run(global, async |session| service::run(session, verb).await),
        Command::Link(verb) => Session::run(global, async |session| link::run(session, verb).await),
        Command::Volume(verb) => Session::run(global, async |session| volume::run(session, verb).await),
        Command::Backup(args) => Session::run(global, async |session| backup::run(session, &args).await),
        Command::Backups(verb) => Session::run(global, async |session| backups::run(session, verb).await),
        #[cfg(feature = "server")]
        Command::Restore(args) => restore::run(&args, global.output),
    }
    .map(|()| 0)
}
