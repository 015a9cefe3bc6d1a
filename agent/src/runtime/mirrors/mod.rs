//! The mirrors of this host (docs/decisions/0079): their orders, their processes, and the way to ask them.

mod client;
pub(super) mod gate_rules;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use client::Client;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use pontoon_model::{AppName, MirrorOrders};
use pontoon_proto::mirror::{MirrorRequest, MirrorStatus};
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::time::{sleep, timeout};

/// How long the result of a command waits for the replica, as when no controller can end that wait.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10 * 60);
const SETTLE_RETRY: Duration = Duration::from_millis(200);
/// A mirror hangs if it twice gives no status for this long. Once may be a pause of the whole machine.
const STATUS_TIMEOUT: Duration = Duration::from_secs(8);

pub(crate) type Orders = BTreeMap<AppName, MirrorOrders>;

/// What this run of the agent has found out about one mirror.
#[derive(Default)]
pub(super) struct Known {
    /// The processes whose containers have their gate.
    pub(super) gated: BTreeSet<u32>,
    /// Why it must mount nothing.
    pub(super) cannot_mount: Option<&'static str>,
    /// Why the last mount has failed. The servos then start without it.
    pub(super) failed_mount: Option<String>,
}

pub struct Mirrors {
    /// `pontoon`. Without it, no mirror can start.
    program: Option<PathBuf>,
    volumes: PathBuf,
    /// In memory, so that it has no socket from before a reboot.
    sockets: Option<PathBuf>,
    /// Those of the assignment in the journal.
    pub(crate) orders: watch::Sender<Orders>,
    /// Held while a container of the app starts, and while its mirror is changed.
    locks: std::sync::Mutex<BTreeMap<AppName, Arc<Mutex<Known>>>>,
}

impl Mirrors {
    pub(super) fn new(program: Option<PathBuf>, volumes: PathBuf, sockets: Option<PathBuf>) -> Self {
        Self { program, volumes, sockets, orders: watch::Sender::default(), locks: std::sync::Mutex::default() }
    }

    pub(crate) fn orders_of(&self, app: &AppName) -> Option<MirrorOrders> {
        self.orders.borrow().get(app).cloned()
    }

    pub(crate) fn is_wanted(&self, app: &AppName) -> bool {
        self.orders.borrow().get(app).is_some_and(|orders| !orders.folders.is_empty())
    }

    pub(crate) fn has_or_needs(&self, app: &AppName) -> bool {
        self.is_wanted(app) || self.was_started(app)
    }

    /// Returns once the orders no longer say to hold the app's answers.
    pub(super) async fn until_released(&self, app: &AppName) {
        // Cannot fail, as `self` has the sender.
        let _ = self.orders.subscribe().wait_for(|all| all.get(app).is_none_or(|one| one.hold().is_none())).await;
    }

    fn holds(&self, app: &AppName) -> bool {
        self.orders.borrow().get(app).is_some_and(|orders| orders.hold().is_some())
    }

    /// Whether it has got a mirror since the boot, which has not been told to exit. It may have died.
    fn was_started(&self, app: &AppName) -> bool {
        self.socket(app).is_ok_and(|socket| socket.exists())
    }

    /// The apps that have a mirror or should have one.
    pub(crate) fn apps(&self) -> Vec<AppName> {
        let sockets = self.sockets.iter().flat_map(std::fs::read_dir).flatten().flatten();
        let started = sockets.filter_map(|socket| socket.file_name().to_str()?.parse().ok());
        let ordered = Vec::from_iter(self.orders.borrow().keys().cloned());
        started.chain(ordered.into_iter().filter(|app| self.is_wanted(app))).collect()
    }

    pub(super) async fn lock(&self, app: &AppName) -> OwnedMutexGuard<Known> {
        let of_app = || {
            let mut locks = self.locks.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
            Arc::clone(locks.entry(app.clone()).or_default())
        };
        of_app().lock_owned().await
    }

    fn socket(&self, app: &AppName) -> io::Result<PathBuf> {
        let missing =
            || io::Error::other("its host has no folder in memory; mount a tmpfs at /run, and restart the agent");
        Ok(self.sockets.as_ref().ok_or_else(missing)?.join(app.as_str()))
    }

    pub(crate) fn client(&self, app: &AppName) -> io::Result<Client> {
        self.socket(app).map(Client)
    }

    /// It takes requests at once, and outlives this agent.
    pub(super) fn start(&self, app: &AppName) -> io::Result<()> {
        let program = self.program.as_ref().ok_or_else(|| io::Error::other("this agent cannot start one"))?;
        let socket = self.socket(app)?;
        pontoon_kit::file::make_private_folder(socket.parent().unwrap_or(&socket))?;
        // If this agent is killed now, the next one must still find that a former mirror has died.
        let new = socket.with_file_name(".new-".to_owned() + app.as_str());
        crate::host::new_folder::remove(&new)?;
        let listener = client::with_short_path(&new, |path| UnixListener::bind(path))?;
        std::fs::rename(new, socket)?;
        let mut command = tokio::process::Command::new(program);
        command.arg0(pontoon_mirror::PROGRAM).arg(self.volumes.join(app.as_str()));
        command.stdin(OwnedFd::from(listener)).stdout(Stdio::null()).spawn().map(drop)
    }

    pub(super) async fn stop(&self, app: &AppName) -> io::Result<()> {
        self.client(app)?.ask(&MirrorRequest::Exit).await?;
        std::fs::remove_file(self.socket(app)?)
    }

    /// A mirror that hangs blocks its app for good, while one that has died is replaced.
    pub(crate) async fn status_or_kill(&self, app: &AppName) -> io::Result<MirrorStatus> {
        for _ in 0..2 {
            let asking = async { self.client(app)?.ask(&MirrorRequest::Status).await };
            if let Ok(answer) = timeout(STATUS_TIMEOUT, asking).await {
                return answer;
            }
        }
        tracing::error!(%app, "the mirror of an app's volumes does not answer; killing it");
        self.kill(app).inspect_err(|error| tracing::error!(%app, %error, "cannot kill that mirror"))?;
        Err(io::ErrorKind::TimedOut.into())
    }

    fn kill(&self, app: &AppName) -> io::Result<()> {
        let folder = self.volumes.join(app.as_str());
        let command =
            [pontoon_mirror::PROGRAM.as_bytes(), b"\0", folder.as_os_str().as_encoded_bytes(), b"\0"].concat();
        for process in std::fs::read_dir("/proc")?.flatten() {
            let Some(pid) = process.file_name().to_str().and_then(|pid| pid.parse().ok()) else { continue };
            if std::fs::read(process.path().join("cmdline")).is_ok_and(|found| found == command) {
                kill(Pid::from_raw(pid), Signal::SIGKILL)?;
            }
        }
        Ok(())
    }

    /// Waits until an answer of the app that left now would be released.
    pub(crate) async fn settle(&self, app: &AppName) -> io::Result<()> {
        let settling = async {
            // Without orders, the replica may have taken over.
            while self.holds(app) || (self.orders_of(app).is_none() && self.was_started(app)) {
                if self.client(app)?.ask(&MirrorRequest::Settle).await.is_ok() {
                    return Ok(());
                }
                sleep(SETTLE_RETRY).await;
                self.orders_of(app).ok_or_else(|| io::Error::other("the volumes have left this host"))?;
            }
            if self.was_started(app) {
                // That waits only for this host's disk. A mirror that fails leaves the app as it is without one.
                let _ = self.client(app)?.ask(&MirrorRequest::Settle).await;
            }
            Ok(())
        };
        timeout(SETTLE_TIMEOUT, settling).await?
    }
}

/// Whether a mirror is mounted over this folder, or was until it died.
pub(crate) fn is_mirrored(folder: &Path) -> bool {
    use nix::sys::statfs::{FUSE_SUPER_MAGIC, statfs};
    let is_fuse = |path: &Path| {
        statfs(path)
            .map_or_else(|error| error == nix::Error::ENOTCONN, |disk| disk.filesystem_type() == FUSE_SUPER_MAGIC)
    };
    is_fuse(folder) && !folder.parent().is_some_and(is_fuse)
}
