//! The main loop: forwards signals and reaps children until the app has exited.

use std::fmt;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use signal_hook::consts::{SIGALRM, SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH};
use signal_hook::iterator::Signals;

use crate::EXIT_OWN_FAILURE;
use crate::app::{App, StartError};
use crate::arguments::{Arguments, GRACE_DEFAULT};
use crate::lease::Lease;
use crate::termination::Termination;
use crate::{leftovers, prepare, processes};

/// The signals that are forwarded to the app. SIGWINCH stops Apache, and images of it name it as their stop signal.
const FORWARDED: [i32; 7] = [SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGWINCH];

/// EX_TEMPFAIL.
const EXIT_NO_LEASE: u8 = 75;
/// How long a servo waits for its first lease. Then the agent restarts it.
const LEASE_TIMEOUT: Duration = Duration::from_secs(60);
const LEASE_POLL: Duration = Duration::from_millis(50);

/// Runs the command until it exits, stops the processes it has left behind, and returns the exit code for this program.
pub fn run(arguments: &Arguments) -> Result<u8, SuperviseError> {
    if arguments.raises_open_files {
        prepare::raise_open_files();
    }
    arguments.gates.iter().for_each(|file| prepare::await_gate(file));
    prepare::hand_over(arguments).map_err(|source| SuperviseError::Start { source })?;
    // Do this before the start, so that signals that arrive in the meantime are forwarded.
    let mut signals =
        Signals::new(FORWARDED.iter().chain([&SIGCHLD])).map_err(|source| SuperviseError::Signals { source })?;
    // PID 1 receives orphaned processes anyway. This has the same effect outside of containers.
    if let Err(error) = prctl::set_child_subreaper(true) {
        eprintln!("pontoon-init: orphaned processes will not be reaped here: {error}");
    }
    let mut lease = arguments.lease.as_deref().map(|file| await_lease(file, &mut signals)).transpose()?;
    let app = App::start(&arguments.command, &arguments.command_arguments)
        .map_err(|source| SuperviseError::Start { source })?;
    let (code, termination) = until_ended(&app, &mut signals, lease.as_mut())?;
    // After a crash, a long grace period would only delay the restart.
    let grace = if termination.is_some() { arguments.grace } else { arguments.grace.min(GRACE_DEFAULT) };
    leftovers::end(lease.map_or(grace, |lease| lease.left().min(grace)), termination.unwrap_or_default());
    Ok(code)
}

fn await_lease(file: &Path, signals: &mut Signals) -> Result<Lease, SuperviseError> {
    let failed = |source| SuperviseError::Signals { source };
    signals.add_signal(SIGALRM).map_err(failed)?;
    let (mut lease, began) = (Lease::new(file).map_err(|error| failed(error.into()))?, Instant::now());
    while !lease.holds() {
        if began.elapsed() > LEASE_TIMEOUT || signals.pending().any(|number| matches!(number, SIGTERM | SIGINT)) {
            return Err(SuperviseError::NoLease);
        }
        std::thread::sleep(LEASE_POLL);
    }
    Ok(lease)
}

/// Forwards signals and reaps children until the main process of the app has exited.
fn until_ended(
    app: &App,
    signals: &mut Signals,
    mut lease: Option<&mut Lease>,
) -> Result<(u8, Option<Termination>), SuperviseError> {
    let mut termination = None::<Termination>;
    loop {
        let received = match &mut termination {
            // No SIGCHLD tells of the exit of a grandchild.
            Some(termination) if termination.has_deferred() => {
                let running = processes::descendants();
                // In between, so that a launcher can exit by itself, with the code of its script.
                std::thread::sleep(leftovers::POLL_INTERVAL);
                termination.signal_launchers(&running);
                signals.pending()
            }
            _ => signals.wait(),
        };
        for number in received {
            if number == SIGCHLD {
                // Reap all children, as several exits may lead to a single SIGCHLD.
                let ended = reap().into_iter().find_map(|status| app.exit_code(status));
                if let Some(code) = ended {
                    return Ok((code, termination));
                }
            } else if number == SIGALRM {
                if lease.as_mut().is_some_and(|lease| !lease.holds()) {
                    app.signal(Signal::SIGKILL);
                    leftovers::none_left_within(Duration::ZERO, leftovers::kill);
                    return Err(SuperviseError::NoLease);
                }
            } else if number == SIGTERM {
                termination = Some(Termination::begin(app));
            } else if let Ok(signal) = Signal::try_from(number) {
                app.signal(signal);
            }
        }
    }
}

/// Reaps all children that have exited, without blocking.
pub fn reap() -> Vec<WaitStatus> {
    let mut ended = Vec::new();
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => return ended,
            Ok(status) => ended.push(status),
            Err(Errno::EINTR) => {}
            Err(error) => {
                eprintln!("pontoon-init: cannot reap child processes: {error}");
                return ended;
            }
        }
    }
}

/// The app could not be run.
#[derive(Debug)]
pub enum SuperviseError {
    /// Signal handlers could not be installed.
    Signals { source: io::Error },
    /// The command could not be started.
    Start { source: StartError },
    /// The lease for the app's volumes has run out, or never came.
    NoLease,
}

impl SuperviseError {
    /// The exit code for this error.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Signals { .. } => EXIT_OWN_FAILURE,
            Self::Start { source } => source.exit_code(),
            Self::NoLease => EXIT_NO_LEASE,
        }
    }
}

impl fmt::Display for SuperviseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Signals { source } => write!(f, "cannot listen for signals: {source}"),
            Self::Start { source } => write!(f, "{source}"),
            Self::NoLease => f.write_str(
                "the app must not run: neither the controllers nor its replica have renewed the lease for its volumes",
            ),
        }
    }
}

impl std::error::Error for SuperviseError {}
