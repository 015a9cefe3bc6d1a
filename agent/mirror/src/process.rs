//! The mirror as a process of its own, so that an app keeps its files and its gate while the agent restarts.

use std::fmt::Display;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::process::{ExitCode, exit};
use std::sync::Arc;
use std::time::Duration;

use nix::sched::{CloneFlags, setns, unshare};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, setsid};

use crate::{Mirror, fs};

/// The name under which `pontoon` runs as a mirror. Its argument is the folder with the volumes of one app, and its
/// standard input the socket on which the agent asks.
pub const PROGRAM: &str = "pontoon-mirror";

/// Each reads both copies.
const BETWEEN_COMPARISONS: Duration = Duration::from_secs(7 * 24 * 3600);
/// After each block, so that a comparison reads at most 10 MB a second.
const COMPARISON_REST: Duration = Duration::from_millis(100);

/// Must be called before the process has another thread.
pub fn main() -> ExitCode {
    let Err(error) = run();
    fail(&error)
}

/// The agent then restarts the app's servos, which find their files as after a crash of their own.
pub fn fail(error: &dyn Display) -> ! {
    eprintln!("{PROGRAM}: {error}");
    exit(1)
}

fn run() -> io::Result<std::convert::Infallible> {
    let usage = || io::Error::other("only the agent starts this program");
    let folder = PathBuf::from(std::env::args_os().nth(1).ok_or_else(usage)?);
    let listener = UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    // Ctrl-C is for the agent.
    setsid()?;
    let most = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most })?;
    enter_mounts_of_host()?;
    if folder.is_dir() {
        fs::unmount_dead(&folder)?;
    }
    // A request whose thread has panicked would leave the log and the files different.
    std::panic::set_hook(Box::new(|panic| fail(panic)));
    let mirror = Arc::new(Mirror::start(folder.parent().ok_or_else(usage)?.to_owned()));
    let comparing = Arc::clone(&mirror);
    std::thread::spawn(move || compare_regularly(&comparing));
    loop {
        let (mirror, (connection, _)) = (Arc::clone(&mirror), listener.accept()?);
        // An error means that the agent is gone.
        std::thread::spawn(move || mirror.serve(connection).is_ok_and(|exits| exits).then(|| exit(0)));
    }
}

fn compare_regularly(mirror: &Mirror) {
    loop {
        std::thread::sleep(BETWEEN_COMPARISONS);
        if let Err(error) = mirror.compare(COMPARISON_REST) {
            eprintln!("{PROGRAM}: the comparison with the replica has ended early: {error}");
        }
    }
}

/// systemd gives the agent a mount namespace of its own, whose mounts Docker does not see.
fn enter_mounts_of_host() -> io::Result<()> {
    // Where that is hidden, the agent finds out whether its containers see the mounts.
    if let Ok(of_host) = File::open("/proc/1/ns/mnt")
        && of_host.metadata()?.ino() != std::fs::metadata("/proc/self/ns/mnt")?.ino()
    {
        unshare(CloneFlags::CLONE_FS)?;
        setns(of_host, CloneFlags::CLONE_NEWNS)?;
    }
    std::env::set_current_dir("/")
}
