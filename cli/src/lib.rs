//! The binary `pontoon`: client commands over REST and, with the feature `server`, the roles controller, agent and
//! balancer, and `pontoon dev`, which runs all of them in one process.
//!
//! [`args`] defines the command line, `verb/` has one file per command, [`client`] all REST calls, `server` the
//! commands that run or set up a role, and `dev::provision` creates a cluster's configuration (also for tests).

pub mod args;
pub mod client;
mod compose;
pub mod context;
#[cfg(feature = "server")]
pub mod dev;
mod dotenv;
pub mod manifest;
pub mod output;
pub mod pack;
mod passphrase;
pub mod progress;
#[cfg(feature = "server")]
pub mod role;
#[cfg(feature = "server")]
pub mod server;
mod session;
mod silent;
mod small_file;
mod ssh;
pub mod verb;

use std::collections::BTreeSet;
use std::io;
use std::process::ExitCode;

use clap::Parser;
use client::ClientError;

/// Wrong usage that clap cannot detect, e.g. no app is named anywhere. Exits with 2, as clap does.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Usage(pub String);

impl Usage {
    /// Refuses duplicate names, as their values may contradict each other.
    fn unless_once<T: Ord + std::fmt::Display>(names: impl IntoIterator<Item = T>) -> Result<(), Self> {
        let mut seen = BTreeSet::new();
        for name in names {
            if seen.contains(&name) {
                return Err(Self(format!("{name} is there twice; leave one of them out")));
            }
            seen.insert(name);
        }
        Ok(())
    }
}

/// Ctrl-C interrupted the command; the text says what continues in the cluster. Exits with 130, as shells do.
#[derive(Debug, thiserror::Error)]
#[error("interrupted: {0}")]
pub struct Interrupted(pub String);

const FAILED: u8 = 1;
const WRONG_USAGE: u8 = 2;
/// 128 + SIGINT.
const INTERRUPTED: u8 = 130;

/// Parses the command line, runs the command, and prints its error.
pub fn main() -> ExitCode {
    let cli = args::Cli::parse();
    match verb::dispatch(cli) {
        Ok(code) => ExitCode::from(code),
        Err(error) if is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            report(&error);
            ExitCode::from(exit_code(&error))
        }
    }
}

fn exit_code(error: &anyhow::Error) -> u8 {
    let refused = error.downcast_ref::<ClientError>();
    if error.is::<Usage>() || refused.is_some_and(ClientError::is_wrong_usage) {
        WRONG_USAGE
    } else if error.is::<Interrupted>() {
        INTERRUPTED
    } else {
        FAILED
    }
}

/// Whether the reader of our output has closed the pipe, as in `| head`: not a failure.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        cause.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
            // A broken connection to a controller is a failure.
            && !error.is::<ClientError>()
    })
}

/// Prints the error and its causes, one per line, without causes that only repeat the line before.
pub(crate) fn report(error: &anyhow::Error) {
    output::note(&format!("error: {error}"));
    let mut last = error.to_string();
    for cause in error.chain().skip(1) {
        let text = cause.to_string();
        if !last.contains(&text) {
            output::note(&format!("  because: {text}"));
            last = text;
        }
    }
}
