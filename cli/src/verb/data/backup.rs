//! `pontoon backup`: backups of the cluster's state, on a schedule or into a file, and their restore.

use clap::Subcommand;

use super::download::{self, DownloadArgs};
#[cfg(feature = "server")]
use super::restore;
use crate::args::GlobalArgs;
use crate::session::Session;
use crate::verb::backups;

#[derive(Debug, Subcommand)]
pub enum Verb {
    #[command(flatten)]
    Scheduled(backups::Verb),
    /// Back up the cluster's state to an encrypted file on this machine
    Download(DownloadArgs),
    /// Restore a cluster from a backup, on a new first controller
    #[cfg(feature = "server")]
    Restore(Box<restore::RestoreArgs>),
    /// Needs the full Pontoon; this binary is only the client
    #[cfg(not(feature = "server"))]
    #[command(hide = true, disable_help_flag = true)]
    Restore(crate::args::ServerOnly),
}

pub fn run(verb: Verb, global: &GlobalArgs) -> anyhow::Result<()> {
    match verb {
        Verb::Scheduled(verb) => Session::run(global, async |session| backups::run(session, verb).await),
        Verb::Download(args) => Session::run(global, async |session| download::run(session, &args).await),
        #[cfg(feature = "server")]
        Verb::Restore(args) => restore::run(&args, global.output),
        #[cfg(not(feature = "server"))]
        Verb::Restore(_) => Err(crate::error::only_the_client()),
    }
}
