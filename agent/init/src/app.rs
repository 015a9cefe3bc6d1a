//! The app's process and everything in its process group.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};

use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::sys::wait::WaitStatus;
use nix::unistd::Pid;

/// A started command, leader of its own process group.
///
/// The supervisor holds exactly one; replacing the app in a running servo means holding another.
#[derive(Debug)]
pub struct App {
    /// Its process id, which is also its group's.
    pid: Pid,
}

impl App {
    /// Starts the command with this process's environment, working directory and standard streams.
    pub fn start(command: &OsStr, arguments: &[OsString]) -> Result<Self, StartError> {
        // Signals to the group reach all processes of the app, but not this one.
        let started = Self::spawn(Command::new(command).args(arguments).process_group(0));
        started.map(|(app, _)| app).map_err(|source| StartError { command: command.to_owned(), source })
    }

    /// Starts a command that leads a process group. Its handle has the pipes, if there are any; the process itself is
    /// reaped with all others.
    pub fn spawn(command: &mut Command) -> io::Result<(Self, Child)> {
        let child = command.spawn()?;
        Ok((Self { pid: Pid::from_raw(child.id().cast_signed()) }, child))
    }

    pub fn group(&self) -> Pid {
        self.pid
    }

    /// Forwards a signal to the whole group. Does nothing if the group has exited.
    pub fn signal(&self, signal: Signal) {
        match killpg(self.pid, signal) {
            Ok(()) | Err(Errno::ESRCH) => {}
            Err(error) => eprintln!("pontoon-init: cannot forward {signal} to the app: {error}"),
        }
    }

    /// The exit code for this program, if this wait status means that the main process of the app has exited.
    pub fn exit_code(&self, status: WaitStatus) -> Option<u8> {
        match status {
            // Exit codes have eight bits.
            WaitStatus::Exited(pid, code) if pid == self.pid => Some((code & 0xff) as u8),
            WaitStatus::Signaled(pid, signal, _) if pid == self.pid => Some(128 + signal as u8),
            _ => None,
        }
    }
}

/// The command could not be started.
#[derive(Debug)]
pub struct StartError {
    pub command: OsString,
    pub source: io::Error,
}

impl StartError {
    /// 127 if the command does not exist, 126 if it cannot be executed, as in shells.
    pub fn exit_code(&self) -> u8 {
        match self.source.kind() {
            io::ErrorKind::NotFound => 127,
            _ => 126,
        }
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (command, source) = (self.command.display(), &self.source);
        match source.kind() {
            io::ErrorKind::NotFound => write!(
                f,
                "command not found: {command} (if it is a script, its first line may name a missing interpreter)"
            ),
            io::ErrorKind::PermissionDenied => {
                write!(f, "cannot execute {command}: {source}; is it a program, and executable (chmod +x)?")
            }
            _ => write!(f, "cannot execute {command}: {source}"),
        }
    }
}

impl std::error::Error for StartError {}
