//! The roles as processes: `pontoon controller`, `pontoon agent` and `pontoon balancer`.

pub(crate) mod files;
mod link;
mod retire;

use std::convert::Infallible;
use std::fs;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::Args;
use pontoon_controller::ControllerError;
use pontoon_kit::{CancellationToken, telemetry};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use tokio::runtime::{Builder, Runtime};

use crate::output;

pub(crate) use link::{
    check_agent, check_agent_with_files, check_balancer, check_balancer_with_files, check_controller,
    check_controller_with_files, check_docker, reload_balancer, run_agent, run_balancer, run_balancer_alone,
    run_controller,
};

/// How long a runtime may finish its tasks after its role has ended.
const RUNTIME_STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// Default log filter, without the details of Raft; `PONTOON_LOG` overrides it.
const LOG_FILTER: &str = "info,openraft=error,sled=warn,rustic_core=error";

/// Arguments to run a role. `--config` is optional for clap, so that its absence gets a helpful message.
#[derive(Debug, Args)]
pub struct RoleArgs {
    /// Run with this configuration file (TOML), which `init` and `join` write
    #[arg(long, value_name = "FILE", value_parser = parse_config)]
    pub config: Option<PathBuf>,
    /// Only check the configuration; exit code 1 if it is not valid
    #[arg(long, requires = "config")]
    pub check: bool,
}

/// Resolves a link such as `/etc/pontoon/agent.toml`, as paths in the file are relative to the file's own folder.
pub(crate) fn parse_config(text: &str) -> Result<PathBuf, Infallible> {
    let given = PathBuf::from(text);
    let is_link = given.is_symlink();
    Ok(if is_link { fs::canonicalize(&given).unwrap_or(given) } else { given })
}

/// Runs a controller until SIGTERM, SIGINT or SIGHUP.
pub fn controller(config: &Path) -> anyhow::Result<()> {
    #[cfg(target_os = "linux")]
    // The Raft log and the snapshots contain the authority's key and all environment variables.
    nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o077));
    run_process(|stop| run_controller(config, stop))
}

/// The exit code with which a controller that is no longer a member tells its service not to restart it.
pub(crate) fn exit_code_if_removed(error: &anyhow::Error) -> Option<u8> {
    match error.downcast_ref()? {
        ControllerError::Removed { .. } | ControllerError::ShutOut { .. } => {
            std::env::var("PONTOON_EXIT_CODE_IF_REMOVED").ok()?.parse().ok()
        }
        _ => None,
    }
}

/// Runs an agent until SIGTERM, SIGINT or SIGHUP.
pub fn agent(config: &Path) -> anyhow::Result<()> {
    match retire::Process::this() {
        retire::Process::Plain => run_process(|stop| run_agent(config, stop)),
        retire::Process::Parent => retire::wait_for_child(),
        retire::Process::Child => run_process(|stop| link::run_agent_with(config, Some(retire::when_told()?), stop)),
    }
}

/// Runs a balancer until SIGTERM, SIGINT or SIGHUP.
pub fn balancer(config: &Path) -> anyhow::Result<()> {
    run_process(|stop| run_balancer_alone(config, stop))
}

fn run_process(role: impl FnOnce(CancellationToken) -> anyhow::Result<()>) -> anyhow::Result<()> {
    telemetry::init(LOG_FILTER);
    disable_huge_pages();
    role(cancelled_by_signals()?)
}

/// Transparent huge pages would triple the memory use, as the allocator uses its memory sparsely. Processes that an
/// agent starts without a container inherit the setting, and can undo it.
#[cfg(target_os = "linux")]
fn disable_huge_pages() {
    if let Err(error) = nix::sys::prctl::set_thp_disable(true) {
        tracing::debug!(%error, "cannot disable transparent huge pages");
    }
}

/// Only Linux has them on by default.
#[cfg(not(target_os = "linux"))]
fn disable_huge_pages() {}

/// The first SIGTERM, SIGINT or SIGHUP (the terminal was closed) cancels the token. A second SIGTERM or SIGINT, more
/// than [`SAME_REQUEST`] later, ends the process immediately. Runs on its own thread, so that it works even if the
/// runtime hangs.
pub(crate) fn cancelled_by_signals() -> anyhow::Result<CancellationToken> {
    let stop = CancellationToken::new();
    let mut handled = vec![SIGINT, SIGTERM];
    // Under nohup the process must survive its terminal.
    if !is_ignored(SIGHUP) {
        handled.push(SIGHUP);
    }
    let mut signals = Signals::new(handled).context("cannot listen for signals")?;
    let cancel = stop.clone();
    thread::Builder::new()
        .name("signals".into())
        .spawn(move || {
            let mut requests = StopRequests::default();
            for signal in signals.forever() {
                if requests.is_second(signal, Instant::now()) {
                    output::note("received a second signal, exiting immediately; servos or other roles may still run");
                    std::process::exit(128 + signal);
                }
                cancel.cancel();
            }
        })
        .context("cannot start a thread for signals")?;
    Ok(stop)
}

/// Signals within this time count as one request to stop: systemd, shells and container engines signal a process and
/// also its group or session, milliseconds apart, and some scripts send several signals. A person who becomes impatient
/// takes longer.
const SAME_REQUEST: Duration = Duration::from_secs(1);

/// Detects a second request to stop.
#[derive(Debug, Default)]
struct StopRequests {
    /// Time of the first SIGTERM or SIGINT.
    first: Option<Instant>,
}

impl StopRequests {
    /// Whether this signal is a second request. SIGHUP never is: shells, terminals and session managers each send one,
    /// some of them together with a SIGTERM.
    fn is_second(&mut self, signal: i32, now: Instant) -> bool {
        if signal == SIGHUP {
            return false;
        }
        now.duration_since(*self.first.get_or_insert(now)) >= SAME_REQUEST
    }
}

/// Whether this process was started with `signal` ignored. Known on Linux only; elsewhere the answer is no.
fn is_ignored(signal: i32) -> bool {
    fs::read_to_string("/proc/self/status").is_ok_and(|status| ignores(&status, signal))
}

fn ignores(status: &str, signal: i32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask >> (signal - 1) & 1 == 1)
}

/// A runtime with a single thread, apart from those for blocking calls.
fn one_worker() -> std::io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// A runtime with a thread for every second core, at most four. The log's writer and blocking calls have their own
/// threads, and more workers only wake each other up: on two cores, a second worker costs a fifth of the write
/// throughput with 64 clients.
fn workers() -> std::io::Result<Runtime> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    Builder::new_multi_thread().worker_threads((cores / 2).clamp(1, 4)).enable_all().build()
}

fn run_on<E>(runtime: std::io::Result<Runtime>, role: impl Future<Output = Result<(), E>>) -> anyhow::Result<()>
where
    E: std::error::Error + Send + Sync + 'static,
{
    let runtime = runtime.context("cannot start the asynchronous runtime")?;
    let ended = runtime.block_on(role);
    runtime.shutdown_timeout(RUNTIME_STOP_TIMEOUT);
    Ok(ended?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_sigterm_or_sigint_is_a_second_request() {
        // Each signal with the milliseconds after the first.
        for (signals, expected) in [
            (&[(SIGINT, 0), (SIGINT, 1_500)][..], true),
            (&[(SIGTERM, 0), (SIGINT, 1_000)], true),
            // To the process and to its group.
            (&[(SIGTERM, 0), (SIGTERM, 3)], false),
            (&[(SIGTERM, 0), (SIGTERM, 999), (SIGINT, 999)], false),
            (&[(SIGTERM, 0), (SIGTERM, 3), (SIGTERM, 4_000)], true),
            (&[(SIGHUP, 0), (SIGHUP, 2_000), (SIGHUP, 4_000)], false),
            (&[(SIGHUP, 0), (SIGTERM, 2_000), (SIGHUP, 4_000)], false),
            (&[(SIGTERM, 0), (SIGHUP, 2_000)], false),
            (&[(SIGHUP, 0), (SIGTERM, 2_000), (SIGTERM, 4_000)], true),
        ] {
            let (mut requests, start) = (StopRequests::default(), Instant::now());
            let is_second = |&(signal, at): &(i32, u64)| requests.is_second(signal, start + Duration::from_millis(at));
            let results: Vec<_> = signals.iter().map(is_second).collect();
            assert_eq!(results.contains(&true), expected, "{signals:?}");
        }
    }

    #[test]
    fn a_linked_configuration_is_read_where_it_is() {
        let folder = tempfile::tempdir().unwrap();
        let folder = fs::canonicalize(folder.path()).unwrap();
        let (file, link) = (folder.join("config.toml"), folder.join("agent.toml"));
        std::os::unix::fs::symlink("config.toml", &link).unwrap();
        let parse = |path: &Path| parse_config(path.to_str().unwrap()).unwrap();
        assert_eq!(parse(&link), link, "a broken link is kept, so that the error names it");
        fs::write(&file, "").unwrap();
        assert_eq!(parse(&link), file);
        assert_eq!(parse(&file), file);
    }

    #[test]
    fn an_ignored_signal_is_detected() {
        let status = "Name:\tpontoon\nSigIgn:\t0000000000001001\n";
        assert!(ignores(status, SIGHUP) && !ignores(status, SIGTERM) && !ignores("", SIGHUP));
    }
}
