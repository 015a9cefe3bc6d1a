//! PID 1 in the container of every servo: starts the command of the app, forwards signals to it, reaps zombies, and
//! exits with its exit code.
//!
//! ```text
//! pontoon-init [--gate FILE]... [--lease FILE] [--pid-1 command|detect] [--raise-open-files] [--grace SECONDS] [--] COMMAND [ARGUMENTS...]
//! pontoon-init --session [--terminal COLUMNSxROWS] [--ends-servo] [--grace SECONDS] [--] COMMAND [ARGUMENTS...]
//! pontoon-init --await-session [COMMAND...]
//! ```
//!
//! The second form runs beside PID 1, for a terminal session ([`session`]). The third one is PID 1 of a one-off whose
//! command runs in such a session.
//!
//! Exit code: that of the command, or 128 + the signal that killed it; 127 if the command does not exist, 126 if it
//! cannot be executed, 125 if `pontoon-init` itself failed or was called with invalid arguments, 75 without a [`lease`].
//!
//! It also works outside of containers, as a subreaper: orphaned processes of the command become its children.

mod app;
mod arguments;
mod launchers;
mod lease;
mod leftovers;
mod prepare;
mod processes;
mod session;
mod supervise;
mod termination;

use std::process::ExitCode;

use arguments::{Arguments, Mode};

/// The exit code for invalid arguments and failures of this program itself, as with `docker run`.
const EXIT_OWN_FAILURE: u8 = 125;

fn main() -> ExitCode {
    let arguments = match Arguments::parse(std::env::args_os().skip(1)) {
        Ok(arguments) => arguments,
        Err(message) => {
            eprintln!("pontoon-init: {message}\n{}", arguments::USAGE);
            return ExitCode::from(EXIT_OWN_FAILURE);
        }
    };
    let ended = match arguments.mode {
        Mode::Servo => supervise::run(&arguments).map_err(|error| (error.exit_code(), error.to_string())),
        Mode::OnTerminal => {
            let error = session::on_terminal(&arguments);
            Err((error.exit_code(), error.to_string()))
        }
        Mode::Session { terminal, ends_servo } => {
            session::run(&arguments, terminal, ends_servo).map_err(|error| (EXIT_OWN_FAILURE, error.to_string()))
        }
        Mode::AwaitSession => session::await_session().map_err(|error| (EXIT_OWN_FAILURE, error.to_string())),
    };
    ended.map_or_else(
        |(code, message)| {
            eprintln!("pontoon-init: {message}");
            ExitCode::from(code)
        },
        ExitCode::from,
    )
}
