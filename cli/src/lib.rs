//! The binary `pontoon`: client commands over REST and, with the feature `server`, the roles controller, agent and
//! balancer, and `pontoon dev`, which runs all of them in one process.
//!
//! The modules are layers, and each uses only those after it:
//!
//! 1. [`command`]: the command tree.
//! 2. `dev`: a cluster in one process. `dev::provision` creates its configuration, also for tests.
//! 3. `verb`: the commands, one folder per feature.
//! 4. The rest is what commands share: arguments (`args`), the selected cluster (`session`), waiting (`wait`), printing
//!    (`output`), packing a source (`pack`), running a role (`role`), and so on.

pub mod args;
mod aws;
mod backup_target;
pub mod client;
pub mod command;
mod compose;
mod confirm;
pub mod context;
#[cfg(feature = "server")]
pub mod dev;
mod error;
mod findings;
mod follow;
mod labels;
pub mod manifest;
mod operation;
pub mod output;
pub mod pack;
pub mod passphrase;
mod progress;
mod publisher;
mod release_ref;
#[cfg(feature = "server")]
pub mod role;
mod runtime;
mod scale;
mod second_copies;
mod session;
mod shell;
mod silent;
mod small_file;
mod staged_env;
#[cfg(feature = "server")]
pub mod system_files;
mod tarball;
mod verb;
mod wait;

use std::io;
use std::process::ExitCode;

use crate::client::ClientError;
use crate::error::{Interrupted, Usage, report};

const FAILED: u8 = 1;
const WRONG_USAGE: u8 = 2;
/// 128 + SIGINT.
const INTERRUPTED: u8 = 130;

/// Parses the command line, runs the command, and prints its error.
pub fn main() -> ExitCode {
    #[cfg(feature = "server")]
    if std::env::args_os().next().is_some_and(|name| name == pontoon_agent::mirror::PROGRAM) {
        return pontoon_agent::mirror::main();
    }
    match command::run() {
        Ok(code) => ExitCode::from(code),
        Err(error) if is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            report(&error);
            ExitCode::from(exit_code(&error))
        }
    }
}

fn exit_code(error: &anyhow::Error) -> u8 {
    #[cfg(feature = "server")]
    if let Some(code) = role::exit_code_if_removed(error) {
        return code;
    }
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
