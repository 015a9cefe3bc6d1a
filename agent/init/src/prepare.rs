//! What happens in a container before its command starts.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::app::StartError;
use crate::arguments::{Arguments, Pid1};

/// What Docker gave containers before version 29, whose soft limit is 1,024.
const OPEN_FILES: u64 = 1 << 20;
/// Images with s6-overlay 3 have this folder. It refuses to run unless it is PID 1.
const S6_OVERLAY: &str = "/package/admin/s6-overlay";

/// Requests wait for this, and a gate is closed for seconds only.
const GATE_POLL: Duration = Duration::from_millis(3);

/// Waits for the agent, which either opens the gate or removes the container.
pub fn await_gate(file: &Path) {
    while !file.metadata().is_ok_and(|gate| gate.len() > 0) {
        std::thread::sleep(GATE_POLL);
    }
}

pub fn raise_open_files() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.unwrap_or(u64::MAX).min(OPEN_FILES);
    if current.is_some_and(|current| current < wanted)
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum })
    {
        eprintln!("pontoon-init: cannot raise the limit of open files: {error}");
    }
}

/// Replaces this program with the command, if that is to be PID 1. Nothing in a container can kill PID 1, so one with a lease never is.
pub fn hand_over(arguments: &Arguments) -> Result<(), StartError> {
    let is_wanted = match arguments.pid_1 {
        Pid1::Init => false,
        Pid1::Command => true,
        Pid1::Detect => Path::new(S6_OVERLAY).exists(),
    };
    match (is_wanted, &arguments.lease) {
        (false, _) => {}
        (true, Some(_)) => {
            eprintln!("pontoon-init: the command cannot be PID 1 with automatic failover; set failover = \"manual\"");
        }
        (true, None) => {
            let source = Command::new(&arguments.command).args(&arguments.command_arguments).exec();
            return Err(StartError { command: arguments.command.clone(), source });
        }
    }
    Ok(())
}
