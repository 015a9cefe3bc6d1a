//! The process runtime, for machines without Docker: servos are plain processes without isolation, memory limits or
//! builds.
//!
//! Each servo has a folder with its files, its output and a record of its process. It keeps running when the agent
//! exits, and the next agent recognizes it by process id and start time.

mod build;
mod command;
mod output;
mod record;
mod signals;
mod usage;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, io};

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use pontoon_model::{Digest, MemoryBytes, RuntimeKind, ServoId, Timestamp};
use pontoon_proto::LogLine;
use tokio::process::Child;
use tokio::sync::mpsc;

use super::origin::Origin;
use super::{BuildJob, DiskSpace, Found, FoundState, Launch, Runtime, RuntimeError, RuntimeEvent, Used};
use crate::bundles::archive;
use record::Record;

/// How often to check processes that an earlier agent has started, as their exit is not reported.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a killed process may take to exit. It only takes longer if it hangs in the kernel.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// How often to try to remove a folder while a record may be written into it.
const REMOVE_TRIES: u32 = 5;
/// How often to check whether a stopping process has exited.
const STOP_POLL: Duration = Duration::from_millis(20);

pub struct ProcessRuntime {
    folder: PathBuf,
    listen_ip: IpAddr,
    watchers: Watchers,
    children: Children,
}

/// Processes that this agent has started, until their exit code is recorded.
#[derive(Clone, Default)]
struct Children(Arc<Mutex<BTreeSet<u32>>>);

impl Children {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<u32>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Receivers of events when a process exits.
#[derive(Clone, Default)]
struct Watchers(Arc<Mutex<Vec<mpsc::Sender<RuntimeEvent>>>>);

impl Watchers {
    fn changed(&self) {
        let mut watchers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        watchers.retain(|watcher| !watcher.is_closed());
        for watcher in watchers.iter() {
            // If the queue is full, the receiver will list the servos again anyway.
            let _ = watcher.try_send(RuntimeEvent::Changed);
        }
    }
}

impl ProcessRuntime {
    /// Opens the runtime with its servos in `folder`. Servos listen on `listen_ip`.
    pub fn open(folder: PathBuf, listen_ip: IpAddr) -> Result<Self, RuntimeError> {
        fs::create_dir_all(&folder).map_err(|error| unusable(&error))?;
        Ok(Self { folder, listen_ip, watchers: Watchers::default(), children: Children::default() })
    }

    fn folder(&self, servo: ServoId) -> PathBuf {
        self.folder.join(servo.to_string())
    }

    fn list_now(&self) -> io::Result<Vec<Found>> {
        let mut found = Vec::new();
        // Copy this before reading the records: if a process exits in between, an event follows.
        let children = self.children.lock().clone();
        for entry in fs::read_dir(&self.folder)? {
            let folder = entry?.path();
            // A folder without a record is left over from an interrupted start. The next start replaces it.
            let Some(record) = Record::read(&folder)? else { continue };
            output::trim(&folder)?;
            let mut one = self.found(&record);
            // It has just exited, and its exit code will be recorded in a moment. Until then, it counts as running, as
            // it would otherwise seem to have exited without an exit code.
            if record.ended.is_none() && children.contains(&record.pid) {
                one.state = FoundState::Running;
            }
            found.push(one);
        }
        Ok(found)
    }

    fn found(&self, record: &Record) -> Found {
        let state = match record.is_alive() {
            true => FoundState::Running,
            false => FoundState::Ended { code: record.ended, out_of_memory: false },
        };
        Found {
            servo: record.servo,
            origin: Some(Origin {
                data_owner: record.app.clone(),
                app: record.app.clone(),
                release: record.release,
                deployment: record.deployment,
                bundle: record.bundle,
            }),
            state,
            published: record.port.map(|port| SocketAddr::new(self.listen_ip, port)),
            probe: record.port.map(|port| SocketAddr::new(self.listen_ip, port)),
            limits_enforced: false,
            other_ports: 0,
        }
    }

    async fn start_servo(&self, launch: Launch) -> Result<Found, RuntimeError> {
        let servo = launch.spec.id;
        if launch.spec.runtime().is_image() {
            return Err(RuntimeError::Start {
                servo,
                why: "the app is an image, which only a host with Docker can run".into(),
            });
        }
        if !launch.spec.files.is_empty() {
            return Err(RuntimeError::Start {
                servo,
                why: "it gets variables as files ([files] in pontoon.toml), which only a host with Docker can provide"
                    .into(),
            });
        }
        if launch.spec.container.port.is_some() {
            let why = "it has a fixed port, which only a host with Docker can provide; let it listen on $PORT".into();
            return Err(RuntimeError::Start { servo, why });
        }
        // Remove what is left of an interrupted start.
        self.remove_servo(servo).await?;
        let prepare = |why: String| RuntimeError::Prepare { bundle: launch.spec.bundle.digest, why };
        let (app, mut files) = (self.folder(servo).join(archive::APP_FOLDER), Vec::new());
        for layer in launch.layers().map_err(prepare)? {
            files.push(launch.file_of(layer).await.map_err(prepare)?);
        }
        let folder = self.folder(servo);
        let unpacked = pontoon_kit::spawn_blocking(move || {
            for file in files {
                archive::unpack(zstd::Decoder::new(fs::File::open(file)?)?, &folder, archive::LIMITS)?;
            }
            fs::create_dir_all(app).map_err(archive::ArchiveError::Io)
        });
        let unpacked = unpacked.await.map_err(|error| prepare(error.to_string()))?;
        unpacked.map_err(|error| prepare(error.to_string()))?;
        self.spawn(launch).await
    }

    async fn spawn(&self, launch: Launch) -> Result<Found, RuntimeError> {
        let servo = launch.spec.id;
        let folder = self.folder(servo);
        let failed = |why: String| RuntimeError::Start { servo, why };
        // Otherwise another program on this port would be mistaken for this servo.
        if let Some(port) = launch.port
            && TcpListener::bind((self.listen_ip, port)).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
        {
            return Err(RuntimeError::PortTaken(port));
        }
        let mut command = command::of(&launch, &folder, self.listen_ip).map_err(failed)?;
        let child = command.spawn().map_err(|error| failed(error.to_string()))?;
        let pid = child.id().ok_or_else(|| failed("it exited immediately".into()))?;
        let record = Record::of(&launch, pid);
        self.children.lock().insert(pid);
        if let Err(error) = record.write(&folder) {
            self.children.lock().remove(&pid);
            // Without a record, nothing would ever stop this process.
            signals::kill(pid);
            return Err(failed(error.to_string()));
        }
        let found = self.found(&record);
        pontoon_kit::spawn(reap(child, record, folder, self.children.clone(), self.watchers.clone()));
        Ok(Found { state: FoundState::Running, ..found })
    }

    async fn restart_servo(&self, launch: Launch) -> Result<Found, RuntimeError> {
        let servo = launch.spec.id;
        let started = self.spawn(launch).await;
        if started.is_err() {
            // Create the servo again at the next attempt, as with containers.
            self.remove_servo(servo).await?;
        }
        started
    }

    async fn stop_servo(&self, servo: ServoId, grace: Duration) -> Result<(), RuntimeError> {
        let failed = |why: String| RuntimeError::Stop { servo, why };
        let folder = self.folder(servo);
        let Some(record) = Record::read(&folder).map_err(|error| failed(error.to_string()))? else { return Ok(()) };
        if record.is_alive() {
            signals::terminate(record.pid);
            // Wait for the whole process group: in `a & b & wait`, the first process exits before the others.
            let ending = async {
                while record.is_alive() || signals::exists(record.pid) {
                    tokio::time::sleep(STOP_POLL).await;
                }
            };
            // Also kill remaining processes of its group if it has exited by itself.
            let _ = tokio::time::timeout(grace, ending).await;
            signals::kill(record.pid);
            let ending = async {
                while record.is_alive() {
                    tokio::time::sleep(STOP_POLL).await;
                }
            };
            let killed = tokio::time::timeout(KILL_TIMEOUT, ending).await;
            killed.map_err(|_| failed(format!("process {} does not exit", record.pid)))?;
        }
        Ok(())
    }

    async fn remove_servo(&self, servo: ServoId) -> Result<(), RuntimeError> {
        self.stop_servo(servo, Duration::ZERO).await?;
        let folder = self.folder(servo);
        let removed = pontoon_kit::spawn_blocking(move || remove_folder(&folder)).await;
        match removed.map_err(io::Error::other).flatten() {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(RuntimeError::Stop { servo, why: error.to_string() })
            }
            _ => Ok(()),
        }
    }

    /// Polls the processes that an earlier agent has started, as their exit is not reported.
    fn watch_adopted(&self) {
        let (folder, watchers) = (self.folder.clone(), self.watchers.clone());
        let records = fs::read_dir(&folder).into_iter().flatten().flatten();
        let mut adopted: Vec<Record> =
            records.filter_map(|entry| Record::read(&entry.path()).ok().flatten()).filter(Record::is_alive).collect();
        if adopted.is_empty() {
            return;
        }
        pontoon_kit::spawn(async move {
            while !adopted.is_empty() {
                tokio::time::sleep(POLL_INTERVAL).await;
                let before: BTreeSet<ServoId> = adopted.iter().map(|record| record.servo).collect();
                adopted.retain(Record::is_alive);
                if adopted.len() != before.len() {
                    watchers.changed();
                }
            }
        });
    }
}

/// Removes the folder of a servo, even if its exit code is being written at the same time.
fn remove_folder(folder: &Path) -> io::Result<()> {
    let mut tries = REMOVE_TRIES;
    loop {
        match fs::remove_dir_all(folder) {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty && tries > 1 => tries -= 1,
            other => return other,
        }
    }
}

fn unusable(error: &io::Error) -> RuntimeError {
    RuntimeError::Unreachable { runtime: RuntimeKind::Process, why: error.to_string() }
}

/// Waits until a child exits, records its exit code and sends an event.
async fn reap(mut child: Child, mut record: Record, folder: PathBuf, children: Children, watchers: Watchers) {
    let code = child.wait().await.ok().and_then(exit_code);
    // In the meantime, the servo may have been removed or started again with a new record.
    if let Ok(Some(newest)) = Record::read(&folder)
        && newest.pid == record.pid
    {
        record.ended = code;
        if let Err(error) = record.write(&folder) {
            tracing::warn!(servo = %record.servo, %error, "cannot record the exit code of a servo");
        }
    }
    children.lock().remove(&record.pid);
    watchers.changed();
}

fn exit_code(status: ExitStatus) -> Option<i32> {
    status.code().or_else(|| status.signal().map(|signal| 128 + signal))
}

impl Runtime for ProcessRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Process
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<Found>, RuntimeError>> {
        Box::pin(async { self.list_now().map_err(|error| unusable(&error)) })
    }

    fn prepare(&self, _launch: Launch) -> BoxFuture<'_, Result<(), RuntimeError>> {
        // Each servo has its own copy of the files, and unpacking them takes little compared to importing an image.
        Box::pin(std::future::ready(Ok(())))
    }

    fn start(&self, launch: Launch) -> BoxFuture<'_, Result<Found, RuntimeError>> {
        Box::pin(self.start_servo(launch))
    }

    fn restart(&self, launch: Launch) -> BoxFuture<'_, Result<Found, RuntimeError>> {
        Box::pin(self.restart_servo(launch))
    }

    fn stop(&self, servo: ServoId, grace: Duration) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(self.stop_servo(servo, grace))
    }

    fn remove(&self, servo: ServoId) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(self.remove_servo(servo))
    }

    fn events(&self) -> mpsc::Receiver<RuntimeEvent> {
        let (sender, receiver) = mpsc::channel(1);
        self.watchers.0.lock().unwrap_or_else(PoisonError::into_inner).push(sender);
        self.watch_adopted();
        receiver
    }

    fn logs(
        &self,
        servo: ServoId,
        tail: Option<u32>,
        _since: Option<Timestamp>,
        follow: bool,
    ) -> BoxStream<'static, Result<LogLine, RuntimeError>> {
        output::read(servo, self.folder(servo), tail, follow)
    }

    fn listeners(&self, servo: ServoId) -> BoxFuture<'_, Option<Vec<std::net::SocketAddr>>> {
        let folder = self.folder(servo);
        let reading = move || super::listeners::of_group(Record::read(&folder).ok()??.pid);
        Box::pin(async { pontoon_kit::spawn_blocking(reading).await.ok()? })
    }

    fn insides<'a>(
        &'a self,
        _: &'a pontoon_model::ServoSpec,
    ) -> BoxFuture<'a, Result<Option<super::Insides>, RuntimeError>> {
        Box::pin(std::future::ready(Ok(Some(super::Insides::default()))))
    }

    fn usage(&self) -> BoxFuture<'_, Vec<Used>> {
        let folders = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let records = folders.filter_map(|entry| Record::read(&entry.path()).ok()?);
        let groups = records.filter(Record::is_alive).map(|record| (record.pid, record.servo)).collect();
        let measuring = pontoon_kit::spawn_blocking(move || usage::of_groups(&groups));
        Box::pin(async { measuring.await.unwrap_or_default() })
    }

    fn build(&self, job: BuildJob) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(build::run(job))
    }

    fn clear_builds(&self) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn collect_garbage(&self, _keep: Vec<Digest>, _space: DiskSpace) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn leave(&self, _caches: bool) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn foreign_memory(&self) -> BoxFuture<'_, Result<MemoryBytes, RuntimeError>> {
        Box::pin(std::future::ready(Ok(MemoryBytes(0))))
    }
}
