//! A fake runtime for tests and simulated hosts: its servos start immediately and listen on real ports.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use pontoon_model::{Digest, MemoryBytes, RuntimeKind, ServoId, ServoSpec, Timestamp};
use pontoon_proto::LogLine;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;

use super::origin::Origin;
use super::{BuildJob, DiskSpace, Endpoint, Found, FoundState, Launch, Runtime, RuntimeError, RuntimeEvent, Used};

/// How long a servo takes to stop: enough for the agent to report why.
const STOP: Duration = Duration::from_millis(100);

/// The fake runtime. Clones share their servos, so that these survive a restart of the agent, as with a real runtime.
#[derive(Clone)]
pub struct FakeRuntime {
    listen_ip: IpAddr,
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    servos: BTreeMap<ServoId, FakeServo>,
    watchers: Vec<mpsc::Sender<RuntimeEvent>>,
    calls: Vec<String>,
    failing_stops: u32,
    log_delay: Duration,
    storage: Option<PathBuf>,
    written: BTreeMap<ServoId, MemoryBytes>,
    endpoints: watch::Sender<Arc<[Endpoint]>>,
    missing_image: watch::Sender<Option<pontoon_model::Runtime>>,
}

struct FakeServo {
    found: Found,
    listener: Option<AbortHandle>,
}

/// Answers every request with status 200, or with 500 if `fail` is set.
async fn answer(listener: TcpListener, fail: bool) {
    let status = if fail { "500 Internal Server Error" } else { "200 OK" };
    while let Ok((mut stream, _)) = listener.accept().await {
        pontoon_kit::spawn(async move {
            let request = stream.read(&mut [0; 1024]).await;
            if request.is_ok_and(|length| length > 0) {
                let _ = stream.write_all(format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n").as_bytes()).await;
            }
        });
    }
}

impl FakeRuntime {
    /// Creates a runtime without servos. Its servos will listen on `listen_ip` and their host port.
    pub fn new(listen_ip: IpAddr) -> Self {
        Self { listen_ip, inner: Arc::default() }
    }

    /// Simulates that the files of servos are on the disk with this folder.
    pub fn store_in(&self, folder: PathBuf) {
        self.inner().storage = Some(folder);
    }

    /// Simulates that a servo has written so much.
    pub fn has_written(&self, servo: ServoId, bytes: MemoryBytes) {
        self.inner().written.insert(servo, bytes);
    }

    /// Simulates that these servos run on a bridge network.
    pub fn set_endpoints(&self, endpoints: Vec<Endpoint>) {
        self.inner().endpoints.send_replace(endpoints.into());
    }

    /// Simulates that the base image of a runtime is missing. Building it lasts until this is called with `None`.
    pub fn set_missing_image(&self, of: Option<pontoon_model::Runtime>) {
        self.inner().missing_image.send_replace(of);
    }

    /// Makes the next stops fail at once, as they do while Docker is down.
    pub fn fail_stops(&self, count: u32) {
        self.inner().failing_stops = count;
    }

    /// Makes the output of servos come late, as it does from a busy Docker.
    pub fn delay_logs(&self, delay: Duration) {
        self.inner().log_delay = delay;
    }

    /// The same servos, on a host that has another address now.
    pub fn moved_to(&self, listen_ip: IpAddr) -> Self {
        Self { listen_ip, inner: Arc::clone(&self.inner) }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        // If a test has panicked, its own message matters, not a poisoned lock.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The calls so far, in order, e.g. `start s1`.
    pub fn calls(&self) -> Vec<String> {
        self.inner().calls.clone()
    }

    /// Simulates a crash of a servo.
    pub fn crash(&self, servo: ServoId, code: i32) {
        self.end(servo, FoundState::Ended { code: Some(code), out_of_memory: false });
    }

    /// Sends an event, and returns when the agent has taken it.
    pub async fn announce(&self, event: RuntimeEvent) {
        let watchers = self.inner().watchers.clone();
        for watcher in watchers {
            // Both fail if that agent has stopped. The queue has room for one event.
            let _ = watcher.send(event).await;
            let _ = watcher.reserve().await;
        }
    }

    /// Simulates that somebody removed a servo with other tools, such as `docker rm`.
    pub fn vanish(&self, servo: ServoId) {
        let mut inner = self.inner();
        if let Some(fake) = inner.servos.remove(&servo) {
            fake.listener.iter().for_each(AbortHandle::abort);
        }
        inner.changed();
    }

    /// The running servos.
    pub fn running(&self) -> Vec<ServoId> {
        let inner = self.inner();
        inner
            .servos
            .values()
            .filter(|fake| fake.found.state == FoundState::Running)
            .map(|fake| fake.found.servo)
            .collect()
    }

    fn end(&self, servo: ServoId, state: FoundState) {
        let mut inner = self.inner();
        if let Some(fake) = inner.servos.get_mut(&servo) {
            fake.found.state = state;
            fake.listener.take().iter().for_each(AbortHandle::abort);
        }
        inner.changed();
    }

    async fn run(&self, verb: &str, launch: Launch) -> Result<Found, RuntimeError> {
        let servo = launch.spec.id;
        self.inner().calls.push(format!("{verb} {servo}"));
        let address = launch.port.map(|port| SocketAddr::new(self.listen_ip, port));
        let silent = launch.spec.command == "silent";
        let listener = match address.filter(|_| !silent) {
            Some(address) => {
                let bound = TcpListener::bind(address).await;
                let listener = bound.map_err(|error| match error.kind() {
                    ErrorKind::AddrInUse => RuntimeError::PortTaken(address.port()),
                    _ => RuntimeError::Start { servo, why: error.to_string() },
                })?;
                Some(pontoon_kit::spawn(answer(listener, launch.spec.command == "errs")).abort_handle())
            }
            None => None,
        };
        let found = Found {
            servo,
            origin: Some(Origin::of(&launch.spec)),
            state: FoundState::Running,
            published: address,
            probe: address,
            limits_enforced: false,
            other_ports: 0,
        };
        let mut inner = self.inner();
        inner.servos.insert(servo, FakeServo { found: found.clone(), listener });
        inner.changed();
        Ok(found)
    }
}

impl Inner {
    fn changed(&mut self) {
        self.watchers.retain(|watcher| !watcher.is_closed());
        for watcher in &self.watchers {
            // If the queue is full, the receiver will list the servos again anyway.
            let _ = watcher.try_send(RuntimeEvent::Changed);
        }
    }
}

impl Runtime for FakeRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Process
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<Found>, RuntimeError>> {
        let found = self.inner().servos.values().map(|fake| fake.found.clone()).collect();
        Box::pin(std::future::ready(Ok(found)))
    }

    fn endpoints(&self) -> watch::Receiver<Arc<[Endpoint]>> {
        self.inner().endpoints.subscribe()
    }

    fn lacks_base_image<'a>(&'a self, spec: &'a ServoSpec) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(*self.inner().missing_image.borrow() == Some(spec.runtime())))
    }

    fn provide_base_image(
        &self,
        of: pontoon_model::Runtime,
        _logins: Option<&str>,
    ) -> BoxFuture<'_, Result<(), RuntimeError>> {
        self.inner().calls.push(format!("provide {of}"));
        let mut missing = self.inner().missing_image.subscribe();
        Box::pin(async move {
            let _ = missing.wait_for(|missing| missing.as_ref() != Some(&of)).await;
            Ok(())
        })
    }

    fn prepare(&self, launch: Launch) -> BoxFuture<'_, Result<(), RuntimeError>> {
        self.inner().calls.push(format!("prepare {}", launch.spec.id));
        Box::pin(std::future::ready(Ok(())))
    }

    fn start(&self, launch: Launch) -> BoxFuture<'_, Result<Found, RuntimeError>> {
        Box::pin(self.run("start", launch))
    }

    fn restart(&self, launch: Launch) -> BoxFuture<'_, Result<Found, RuntimeError>> {
        Box::pin(self.run("restart", launch))
    }

    fn stop(&self, servo: ServoId, _grace: Duration) -> BoxFuture<'_, Result<(), RuntimeError>> {
        self.inner().calls.push(format!("stop {servo}"));
        if self.inner().failing_stops > 0 {
            self.inner().failing_stops -= 1;
            let error = RuntimeError::Unreachable { runtime: self.kind(), why: "it is down".into() };
            return Box::pin(std::future::ready(Err(error)));
        }
        self.end(servo, FoundState::Ended { code: Some(143), out_of_memory: false });
        Box::pin(async {
            tokio::time::sleep(STOP).await;
            Ok(())
        })
    }

    fn remove(&self, servo: ServoId) -> BoxFuture<'_, Result<(), RuntimeError>> {
        self.inner().calls.push(format!("remove {servo}"));
        self.inner().written.remove(&servo);
        self.vanish(servo);
        Box::pin(std::future::ready(Ok(())))
    }

    fn events(&self) -> mpsc::Receiver<RuntimeEvent> {
        let (sender, receiver) = mpsc::channel(1);
        self.inner().watchers.push(sender);
        receiver
    }

    fn logs(
        &self,
        servo: ServoId,
        _tail: Option<u32>,
        _since: Option<Timestamp>,
        _follow: bool,
    ) -> BoxStream<'static, Result<LogLine, RuntimeError>> {
        let line = match self.inner().servos.contains_key(&servo) {
            true => Ok(LogLine { at: None, stderr: false, text: format!("output of {servo}") }),
            false => Err(RuntimeError::NoLog(servo)),
        };
        let delay = self.inner().log_delay;
        let late = async move {
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            line
        };
        stream::once(late).boxed()
    }

    fn storage(&self) -> BoxFuture<'_, Vec<PathBuf>> {
        Box::pin(std::future::ready(Vec::from_iter(self.inner().storage.clone())))
    }

    fn written(&self) -> BoxFuture<'_, Vec<(ServoId, MemoryBytes)>> {
        Box::pin(std::future::ready(self.inner().written.clone().into_iter().collect()))
    }

    fn usage(&self) -> BoxFuture<'_, Vec<Used>> {
        Box::pin(std::future::ready(Vec::new()))
    }

    fn build(&self, _job: BuildJob) -> BoxFuture<'_, Result<(), RuntimeError>> {
        let reason = "the fake runtime cannot build apps".to_owned();
        Box::pin(std::future::ready(Err(RuntimeError::Build(reason))))
    }

    fn clear_builds(&self) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn collect_garbage(&self, _keep: Vec<Digest>, space: DiskSpace) -> BoxFuture<'_, Result<(), RuntimeError>> {
        if space == DiskSpace::Scarce {
            self.inner().calls.push("make room".into());
        }
        Box::pin(std::future::ready(Ok(())))
    }

    fn leave(&self, _caches: bool) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn foreign_memory(&self) -> BoxFuture<'_, Result<MemoryBytes, RuntimeError>> {
        Box::pin(std::future::ready(Ok(MemoryBytes(0))))
    }
}
