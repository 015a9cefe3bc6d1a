//! The reconciler's tasks: each starts, stops or checks one servo, and sends a note with the result.

use std::sync::Arc;
use std::time::{Duration, Instant};

use pontoon_model::{AppName, Exit, ServoId, ServoSpec, ServoStatus};
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::Note;
use super::starter::{StartSlot, Starter};
use crate::apps::not_listening;
use crate::apps::ready::{Check, Health, Trend};
use crate::bundles::blobs::Blobs;
use crate::observability::kept_logs::KeptLogs;
use crate::runtime::{Runtime, last_lines};
use crate::traffic::internal::InFlight;

/// After this time a servo that is still not ready gives up its slot: it is probably waiting for something else than
/// the CPU.
const SLOT_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval of the health checks of a ready servo, the same as Docker's default.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Servos that are stopped in parallel. Mostly they wait for the grace period, but each needs a thread of the Docker
/// engine.
const STOPS_AT_ONCE: usize = 32;
/// The reconciler repeats a stop as soon as it learns that it has failed, and while Docker is down each fails at once.
const STOP_RETRY: Duration = Duration::from_secs(1);
/// How long a report may wait for the addresses that a servo listens on.
const LISTENERS_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Tasks {
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) starter: Arc<Starter>,
    pub(super) in_flight: InFlight,
    kept_logs: KeptLogs,
    notes: mpsc::Sender<Note>,
    stops: Arc<Semaphore>,
}

impl Tasks {
    pub(super) fn new(
        runtime: Arc<dyn Runtime>,
        blobs: Arc<Blobs>,
        kept_logs: KeptLogs,
        notes: mpsc::Sender<Note>,
    ) -> Self {
        let starter = Arc::new(Starter::new(Arc::clone(&runtime), blobs, notes.clone()));
        let stops = Arc::new(Semaphore::new(STOPS_AT_ONCE));
        Self { runtime, starter, in_flight: InFlight::default(), kept_logs, notes, stops }
    }

    /// All that is logged while a servo is started or stopped has its id.
    fn spawn_for(&self, servo: ServoId, work: impl Future<Output = Note> + Send + 'static) {
        self.spawn(work.instrument(tracing::info_span!("servo", id = %servo)));
    }

    fn spawn(&self, work: impl Future<Output = Note> + Send + 'static) {
        let notes = self.notes.clone();
        pontoon_kit::spawn(async move {
            let note = work.await;
            // Fails only if the agent is stopping.
            let _ = notes.send(note).await;
        });
    }

    pub(super) fn list(&self, epoch: u64) {
        let runtime = Arc::clone(&self.runtime);
        self.spawn(async move { Note::Listed { epoch, found: runtime.list().await } });
    }

    pub(super) fn measure_written(&self) {
        let runtime = Arc::clone(&self.runtime);
        self.spawn(async move { Note::Written(runtime.written().await) });
    }

    pub(super) fn prepare(&self, spec: ServoSpec, port: Option<u16>) {
        let (starter, servo) = (Arc::clone(&self.starter), spec.id);
        self.spawn_for(servo, async move { Note::Prepared { servo, result: starter.prepare(spec, port).await } });
    }

    pub(super) fn start(&self, spec: ServoSpec, port: Option<u16>, again: bool, slot: StartSlot) {
        let (starter, servo) = (Arc::clone(&self.starter), spec.id);
        self.spawn_for(servo, async move {
            Note::Started { servo, again, result: starter.start(spec, port, again, slot).await }
        });
    }

    /// Stops a servo and, with `remove`, removes its container. Its output is kept if its `owner` is known: the app, and the source
    /// as in `web.s12`. Internal connections may delay it by `drain`.
    pub(super) fn stop(
        &self,
        servo: ServoId,
        drain: Duration,
        grace: Duration,
        remove: bool,
        owner: Option<(AppName, String)>,
    ) {
        let (runtime, stops, kept) = (Arc::clone(&self.runtime), Arc::clone(&self.stops), self.kept_logs.clone());
        let (in_flight, notes) = (self.in_flight.clone(), self.notes.clone());
        self.spawn_for(servo, async move {
            let _ = tokio::time::timeout(drain, in_flight.until_idle(servo)).await;
            let _permit = stops.acquire().await;
            let exit = if remove { runtime.exit_of(servo).await } else { None };
            // Fails only if the agent is stopping.
            let report_exit = async || drop(notes.send(Note::Exited(servo)).await);
            let mut stopping = runtime.stop(servo, grace);
            let mut result = tokio::select! {
                result = &mut stopping => result,
                Some(()) = futures_util::future::OptionFuture::from(exit) => tokio::join!(report_exit(), stopping).1,
            };
            if remove && result.is_ok() {
                report_exit().await;
                if let Some((app, source)) = &owner {
                    kept.keep(&*runtime, servo, app, source).await;
                }
                result = runtime.remove(servo).await;
            }
            if result.is_err() {
                tokio::time::sleep(STOP_RETRY).await;
            }
            Note::Stopped { servo, removed: remove, result }
        });
    }

    pub(super) fn probe(
        &self,
        servo: ServoId,
        attempt: u64,
        check: Check,
        timeout: Duration,
        token: CancellationToken,
        slot: Option<StartSlot>,
    ) {
        let runtime = Arc::clone(&self.runtime);
        let notes = self.notes.clone();
        pontoon_kit::spawn(async move {
            let free_slot = async {
                tokio::time::sleep(SLOT_TIMEOUT).await;
                drop(slot);
                let _ = notes.send(Note::SlotFree).await;
                std::future::pending::<()>().await
            };
            let waited = tokio::select! {
                waited = check.wait(timeout) => waited,
                () = token.cancelled() => return,
                () = free_slot => return,
            };
            let not_ready = async |why: String| {
                let reason = format!("not ready within {} s: {why}", timeout.as_secs());
                Err(Exit { code: -1, reason, last_lines: last_lines(&*runtime, servo).await })
            };
            let result = match waited {
                Health::Good => Ok(ServoStatus::Ready),
                Health::ServerError(status) => Ok(ServoStatus::Unhealthy { http_status: Some(status) }),
                Health::Bad(why, _) => not_ready(why).await,
                Health::NotListening => {
                    let listeners = tokio::time::timeout(LISTENERS_TIMEOUT, runtime.listeners(servo)).await;
                    not_ready(not_listening::reason(check.address.port(), listeners.ok().flatten().as_deref())).await
                }
            };
            let _ = notes.send(Note::Probed { servo, attempt, check, result }).await;
        });
    }

    /// Reports a servo as ready after `uptime`. The note is ignored if the servo has exited by then.
    pub(super) fn ready_after(&self, servo: ServoId, attempt: u64, uptime: Duration) {
        self.spawn(async move {
            tokio::time::sleep(uptime).await;
            Note::Health { servo, attempt, status: ServoStatus::Ready }
        });
    }

    /// Keeps checking a ready servo until `token` is cancelled, and sends a note when its health changes.
    pub(super) fn keep_checking(
        &self,
        servo: ServoId,
        attempt: u64,
        check: Check,
        healthy: bool,
        token: CancellationToken,
    ) {
        let notes = self.notes.clone();
        let checking = async move {
            let mut trend = Trend::new(healthy);
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                if let Some(status) = trend.note(check.once().await, Instant::now()) {
                    let _ = notes.send(Note::Health { servo, attempt, status }).await;
                }
            }
        };
        pontoon_kit::spawn(async move { token.run_until_cancelled(checking).await });
    }

    /// Adds the last lines of output to `exit`, and sends it as a note.
    pub(super) fn report_exit(&self, servo: ServoId, attempt: u64, mut exit: Exit, result_of: Option<AppName>) {
        let runtime = Arc::clone(&self.runtime);
        self.spawn(async move {
            // The result of a one-off is an answer of its app.
            if let Some((mirrors, owner)) = runtime.mirrors().zip(result_of)
                && let Err(error) = mirrors.settle(&owner).await
            {
                exit.code = -1;
                exit.reason = format!("{}, but its writes have not reached the replica: {error}", exit.reason);
            }
            let last_lines = last_lines(&*runtime, servo).await;
            Note::ExitDetails { servo, attempt, exit: Exit { last_lines, ..exit } }
        });
    }
}
