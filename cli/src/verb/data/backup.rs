//! `pontoon backup`: backups of the cluster's state, on a schedule or into a file, and their restore.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::backups;
use super::download::{self, DownloadArgs};
#[cfg(feature = "server")]
use super::restore;
use crate::args::GlobalArgs;
use crate::error::Usage;
use crate::passphrase::PassphraseArgs;
use crate::session::Session;

// The arguments are those of `download`, whose released spelling has no verb.
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, override_usage = "pontoon backup [OPTIONS] <COMMAND>")]
#[command(mut_args = |argument| argument.hide(true))]
pub struct BackupArgs {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// File to create, or - for standard output
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// Include the built apps (bundles)
    #[arg(long)]
    bundles: bool,
    #[command(flatten)]
    passphrase: PassphraseArgs,
}

#[derive(Debug, Subcommand)]
enum Verb {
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

pub fn run(BackupArgs { verb, file, bundles, passphrase }: BackupArgs, global: &GlobalArgs) -> anyhow::Result<()> {
    let verb = match (verb, file) {
        (None, Some(file)) => Verb::Download(DownloadArgs { file, bundles, no_bundles: false, passphrase }),
        (Some(verb), None) if !bundles && passphrase.passphrase_file.is_none() => verb,
        _ => return Err(Usage("begin with what to do, as in `pontoon backup download FILE`; see --help".into()).into()),
    };
    match verb {
        Verb::Scheduled(verb) => Session::run(global, async |session| backups::run(session, verb).await),
        Verb::Download(args) => Session::run(global, async |session| download::run(session, &args).await),
        #[cfg(feature = "server")]
        Verb::Restore(args) => restore::run(&args, global.output),
        #[cfg(not(feature = "server"))]
        Verb::Restore(_) => Err(crate::error::only_the_client()),
    }
}
