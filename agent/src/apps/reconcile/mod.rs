//! The reconciler: the single task that owns the state of this host. It compares what is assigned with what runs, again
//! and again.

mod actions;
mod observe;
mod publish;
mod silence;
mod starter;
mod tasks;
mod track;
mod transitions;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::clock;
use pontoon_model::{
    Assignment, BuildId, BuildOutcome, BuildSpec, Digest, Exit, MemoryBytes, ServoId, ServoSpec, ServoStatus,
    Timestamp, WaitsFor,
};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::journal::{Journal, JournalError, Memory};
use super::ready::{Check, Health};
use crate::board::Board;
use crate::bundles::blobs::Blobs;
use crate::config::PortRange;
use crate::data::volumes::Serials;
use crate::observability::kept_logs::KeptLogs;
use crate::runtime::{Found, FoundState, Runtime, RuntimeError, RuntimeEvent};
use crate::traffic::internal::InFlight;
use silence::Silence;
use starter::{StartFailure, StartSlot};
use tasks::Tasks;
use track::{Phase, Track};

/// Capacity of the channel of notes; senders wait when the reconciler is behind.
const NOTES: usize = 256;
/// Interval at which all servos are listed, as events of the runtime may be lost.
const AUDIT: Duration = Duration::from_secs(10);
/// Before a restart replaces the report of an exit, so that the session has sent that.
const EXIT_SHOWN: Duration = Duration::from_millis(500);
/// Timeout of the health check of a servo that was found running after a start. It runs before the first report, so
/// that a healthy servo never leaves the routes.
const ADOPT_TIMEOUT: Duration = Duration::from_millis(500);
/// Longest grace period of a servo that never became ready: it has no in-flight requests.
const UNREADY_GRACE: Duration = Duration::from_secs(5);
/// Between two passes while a servo waits for the check of its volumes.
const SERIALS_POLL: Duration = Duration::from_millis(100);
/// How long to wait for running starts and stops before all servos are stopped.
const FINISH_TIMEOUT: Duration = Duration::from_secs(15);

/// A message to the reconciler from one of its tasks.
pub(crate) enum Note {
    Listed {
        epoch: u64,
        found: Result<Vec<Found>, RuntimeError>,
    },
    /// A servo can start, or its files cannot be had.
    Prepared {
        servo: ServoId,
        result: Result<(), String>,
    },
    Started {
        servo: ServoId,
        again: bool,
        result: Result<(Found, StartSlot), StartFailure>,
    },
    /// Something delays the start of a servo, or no longer does.
    Waiting {
        servo: ServoId,
        what: Option<WaitsFor>,
    },
    /// What servos have written into their containers.
    Written(Vec<(ServoId, MemoryBytes)>),
    /// Another servo can be started.
    SlotFree,
    /// Comes before `Stopped`, if the servo is removed.
    Exited(ServoId),
    Stopped {
        servo: ServoId,
        removed: bool,
        result: Result<(), RuntimeError>,
    },
    Probed {
        servo: ServoId,
        attempt: u64,
        check: Check,
        result: Result<ServoStatus, Exit>,
    },
    /// The health of a running servo has changed.
    Health {
        servo: ServoId,
        attempt: u64,
        status: ServoStatus,
    },
    /// A servo has exited; `exit` has its last lines of output.
    ExitDetails {
        servo: ServoId,
        attempt: u64,
        exit: Exit,
    },
}

/// Where servos listen.
#[derive(Debug, Clone)]
pub(crate) struct ListenSettings {
    pub(crate) listen_ip: IpAddr,
    pub(crate) ports: PortRange,
}

/// The state that the reconciler publishes for other tasks.
pub(crate) struct Outputs {
    pub(crate) board: watch::Sender<Arc<Board>>,
    pub(crate) builds: watch::Sender<Arc<BTreeMap<BuildId, BuildSpec>>>,
    /// Blobs that must not be removed.
    pub(crate) needed: watch::Sender<Arc<BTreeSet<Digest>>>,
    /// Whether the runtime does not answer.
    pub(crate) silent: watch::Sender<bool>,
    pub(crate) observed: watch::Sender<crate::observability::observer::Observations>,
    pub(crate) observers: crate::observability::observer::Observers,
}

pub(crate) struct Reconciler {
    journal: Journal,
    listen: ListenSettings,
    tracks: BTreeMap<ServoId, Track>,
    tasks: Tasks,
    notes: mpsc::Receiver<Note>,
    outputs: Outputs,
    /// Grows with each known change of a servo, to recognize lists of servos that are older than the change.
    epoch: u64,
    listing: bool,
    list_again: bool,
    silence: Silence,
    measuring: bool,
    serials: Serials,
    /// Whether a servo waits for the leader to check its volumes.
    awaits_serials: bool,
    /// The newest assignment, if it could not be written to the journal, and the reason.
    refused: Option<(Assignment, String)>,
}

impl Reconciler {
    pub(crate) fn new(
        journal: Journal,
        listen: ListenSettings,
        runtime: Arc<dyn Runtime>,
        blobs: Arc<Blobs>,
        kept_logs: KeptLogs,
        serials: Serials,
        outputs: Outputs,
    ) -> Self {
        let (sender, notes) = mpsc::channel(NOTES);
        let tasks = Tasks::new(runtime, blobs, kept_logs, sender);
        let silence = Silence::new(outputs.silent.clone());
        let tracks = BTreeMap::new();
        Self {
            journal,
            listen,
            tracks,
            tasks,
            notes,
            outputs,
            epoch: 0,
            listing: false,
            list_again: false,
            silence,
            measuring: false,
            serials,
            awaits_serials: false,
            refused: None,
        }
    }

    /// Adopts the running servos, before anything is reported to a controller.
    pub(crate) async fn recover(&mut self) -> Result<(), RuntimeError> {
        let found = self.tasks.runtime.list().await?;
        for found in &found {
            self.adopt(found);
        }
        // Healthy servos are ready in the first report, the others later.
        let checks: Vec<_> = self
            .tracks
            .values()
            .filter(|track| track.phase == Phase::Running)
            .filter_map(|track| Some((track.servo, track.attempt, self.check(track.servo, &found)?)))
            .collect();
        let checking = checks.into_iter().map(|(servo, attempt, check)| async move {
            let status = match tokio::time::timeout(ADOPT_TIMEOUT, check.once()).await {
                Ok(Health::Good) => Some(ServoStatus::Ready),
                Ok(Health::ServerError(status)) => Some(ServoStatus::Unhealthy { http_status: Some(status) }),
                Ok(Health::Bad(..) | Health::NotListening) | Err(_) => None,
            };
            (servo, attempt, check, status)
        });
        for (servo, attempt, check, status) in futures_util::future::join_all(checking).await {
            if let Some(status) = status {
                self.probed(servo, attempt, check, Ok(status));
            }
        }
        if !found.is_empty() {
            tracing::info!(servos = found.len(), "adopted running servos");
        }
        self.pass();
        Ok(())
    }

    /// Runs until `shutdown`.
    pub(crate) async fn run(
        &mut self,
        mut assignments: mpsc::Receiver<Assignment>,
        mut ended_builds: mpsc::Receiver<(BuildId, BuildOutcome)>,
        mut largest_writers: mpsc::Receiver<(ServoId, MemoryBytes)>,
        shutdown: CancellationToken,
    ) {
        let mut events = self.tasks.runtime.events();
        let mut audit = tokio::time::interval(AUDIT);
        loop {
            let wake = self.until_next_wake();
            tokio::select! {
                Some(note) = self.notes.recv() => self.handle(note),
                Some(assignment) = assignments.recv() => self.assign(assignment),
                Some((build, outcome)) = ended_builds.recv() => self.build_ended(build, outcome),
                Some((servo, written)) = largest_writers.recv() => {
                    self.replace_writer(servo, written, "as the disk of its host was nearly full");
                }
                Some(event) = events.recv() => self.handle_event(event),
                _ = audit.tick() => {
                    self.silence.check();
                    self.refresh();
                    self.measure_written();
                    self.assign_again();
                    self.journal.save().unwrap_or_else(|error| log_unwritten(&error));
                }
                () = tokio::time::sleep(wake) => {}
                () = shutdown.cancelled() => return,
            }
            // Handle all pending notes together, with a single write to the journal and a single report.
            while let Ok(note) = self.notes.try_recv() {
                self.handle(note);
            }
            self.pass();
        }
    }

    /// Forgets the assignment, so that the next start starts no servos.
    pub(crate) fn forget_assignment(&mut self) {
        self.journal(|memory| {
            memory.assignment = None;
            memory.begun.clear();
            memory.ended_builds.clear();
        });
    }

    /// Stops and removes all servos; each has `grace` between SIGTERM and SIGKILL.
    pub(crate) async fn stop_all(&mut self, grace: Duration) {
        // Otherwise a servo that is just being created would appear after its removal.
        let finishing = async {
            while self.tracks.values().any(|track| track.phase == Phase::Busy) {
                let Some(note) = self.notes.recv().await else { return };
                self.handle(note);
            }
        };
        if tokio::time::timeout(FINISH_TIMEOUT, finishing).await.is_err() {
            tracing::warn!("some servos are still being started or stopped");
        }
        let known = self.tracks.values().filter(|track| track.phase != Phase::Absent).map(|track| track.servo);
        let mut servos: BTreeSet<ServoId> = known.collect();
        match self.tasks.runtime.list().await {
            Ok(found) => {
                self.journal_unseen_exits(&found);
                servos.extend(found.iter().map(|found| found.servo));
            }
            Err(error) => tracing::warn!(%error, "cannot list the servos; removing those that are known"),
        }
        let stopping = servos.into_iter().map(|servo| {
            let runtime = Arc::clone(&self.tasks.runtime);
            async move {
                let mut result = runtime.stop(servo, grace).await;
                if result.is_ok() {
                    result = runtime.remove(servo).await;
                }
                if let Err(error) = result {
                    tracing::warn!(%error, "cannot remove a servo; it is left on this host");
                }
            }
        });
        futures_util::future::join_all(stopping).await;
        if let Err(error) = self.tasks.runtime.leave(false).await {
            tracing::warn!(%error, "cannot remove what the cluster's agents share on this host, such as the Docker network");
        }
    }

    fn until_next_wake(&self) -> Duration {
        if self.awaits_serials {
            return SERIALS_POLL;
        }
        let at = self.tracks.values().filter_map(Track::wake_at).filter(|at| *at > now()).min();
        at.map_or(AUDIT, |at| at.since(now()) + Duration::from_millis(1))
    }

    fn spec(&self, servo: ServoId) -> Option<&ServoSpec> {
        let assignment = self.journal.memory().assignment.as_ref()?;
        assignment.servos.iter().find(|spec| spec.id == servo)
    }

    fn stop(&self, servo: ServoId, grace: Duration, remove: bool) {
        let known = self.spec(servo).map(|spec| (spec.app.clone(), spec.process.to_string()));
        // Of a servo that is no longer assigned, the container tells the app only.
        let origin = self.tracks.get(&servo).and_then(|track| track.origin.as_ref());
        let known = known.or_else(|| Some((origin?.app.clone(), "servo".to_owned())));
        let owner = known.map(|(app, process)| (app, format!("{process}.{servo}")));
        let drain = self.spec(servo).map(InFlight::limit).unwrap_or_default();
        self.tasks.stop(servo, drain, grace, remove, owner);
    }

    /// The internal connections that servos get time to finish before they are stopped.
    pub(crate) fn in_flight(&self) -> InFlight {
        self.tasks.in_flight.clone()
    }

    fn settle(&mut self, servo: ServoId) -> Option<&mut Track> {
        self.epoch += 1;
        let track = self.tracks.get_mut(&servo)?;
        (track.settled, track.has_exited) = (self.epoch, false);
        Some(track)
    }

    /// For what has happened, which holds even if the disk is full.
    fn journal(&mut self, fact: impl FnOnce(&mut Memory)) {
        self.journal.note(fact).unwrap_or_else(|error| log_unwritten(&error));
    }

    /// For what may only happen once it is on the disk.
    fn try_journal(&mut self, change: impl FnOnce(&mut Memory)) -> Result<(), JournalError> {
        self.journal.change(change).inspect_err(log_unwritten)
    }

    /// Tries again to accept an assignment that could not be written to the journal.
    fn assign_again(&mut self) {
        if let Some((assignment, _)) = self.refused.take() {
            self.assign(assignment);
        }
    }

    fn assign(&mut self, assignment: Assignment) {
        let known = self.journal.memory().assignment.as_ref();
        if known.is_some_and(|known| assignment.generation < known.generation || *known == assignment) {
            return;
        }
        tracing::info!(
            generation = assignment.generation,
            servos = assignment.servos.len(),
            builds = assignment.builds.len(),
            "new assignment"
        );
        let tracked: BTreeSet<ServoId> =
            self.tracks.values().filter(|track| track.phase != Phase::Absent).map(|track| track.servo).collect();
        let given = assignment.clone();
        let taken = self.try_journal(|memory| {
            let wanted: BTreeSet<ServoId> = assignment.servos.iter().map(|spec| spec.id).collect();
            let idle: Vec<ServoId> = memory
                .ports
                .leases()
                .map(|(servo, _)| servo)
                .filter(|id| !wanted.contains(id) && !tracked.contains(id))
                .collect();
            for servo in idle {
                memory.ports.release(servo, now());
            }
            memory.begun.retain(|servo, _| wanted.contains(servo));
            memory.ended_builds.retain(|build, _| assignment.builds.iter().any(|spec| spec.id == *build));
            memory.assignment = Some(assignment);
        });
        self.refused = taken.err().map(|error| (given, error.to_string()));
    }

    fn build_ended(&mut self, build: BuildId, outcome: BuildOutcome) {
        self.journal(|memory| {
            memory.ended_builds.insert(build, outcome);
        });
    }

    fn handle_event(&mut self, event: RuntimeEvent) {
        match event {
            RuntimeEvent::Changed => self.refresh(),
            RuntimeEvent::Stopping(servo) => self.interrupt(servo),
            RuntimeEvent::Disconnected => {
                for servo in Vec::from_iter(self.tracks.keys().copied()) {
                    self.interrupt(servo);
                }
            }
            RuntimeEvent::Ended { servo, code, out_of_memory, at } => {
                let is_of_this_run = |track: &Track| track.phase == Phase::Running && at >= track.running_since;
                if self.tracks.get(&servo).is_some_and(is_of_this_run) {
                    self.ended(servo, FoundState::Ended { code, out_of_memory });
                }
                self.refresh();
            }
        }
    }

    /// Measures what servos have written if one has a limit: it costs the runtime a look at every file.
    fn measure_written(&mut self) {
        let servos = self.journal.memory().assignment.iter().flat_map(|assignment| &assignment.servos);
        if !self.measuring && servos.filter(|spec| spec.desired.is_run()).any(|spec| spec.max_disk.is_some()) {
            self.measuring = true;
            self.tasks.measure_written();
        }
    }

    fn limit_written(&mut self, written: &[(ServoId, MemoryBytes)]) {
        self.measuring = false;
        for (servo, bytes) in written {
            if let Some(limit) = self.spec(*servo).and_then(|spec| spec.max_disk).filter(|limit| bytes > limit) {
                self.replace_writer(
                    *servo,
                    *bytes,
                    &format!("as it exceeded its disk quota of {limit} ([limits] disk in pontoon.toml)"),
                );
            }
        }
    }

    /// Lists the servos of the runtime; one list at a time.
    fn refresh(&mut self) {
        if self.listing {
            self.list_again = true;
        } else {
            self.listing = true;
            self.tasks.list(self.epoch);
        }
    }

    fn handle(&mut self, note: Note) {
        match note {
            Note::Listed { epoch, found } => {
                self.listing = false;
                if std::mem::take(&mut self.list_again) {
                    self.refresh();
                }
                match found {
                    Ok(found) => {
                        self.silence.end();
                        self.compare(epoch, &found);
                    }
                    // The reported states stay as they are, as the servos may still run.
                    Err(error) => tracing::warn!(%error, "cannot list the servos; trying again"),
                }
            }
            Note::Prepared { servo, result } => self.prepared(servo, result),
            Note::Started { servo, again, result } => self.started(servo, again, result),
            Note::Waiting { servo, what } => {
                if let Some(track) = self.tracks.get_mut(&servo) {
                    track.report.waits_for = what;
                }
            }
            Note::Written(written) => self.limit_written(&written),
            Note::SlotFree => {}
            Note::Exited(servo) => self.tracks.get_mut(&servo).into_iter().for_each(|track| track.has_exited = true),
            Note::Stopped { servo, removed, result } => self.stopped(servo, removed, result),
            Note::Probed { servo, attempt, check, result } => self.probed(servo, attempt, check, result),
            Note::Health { servo, attempt, status } => {
                if let Some(track) = self.tracks.get_mut(&servo)
                    && track.attempt == attempt
                    && track.phase == Phase::Running
                {
                    tracing::info!(%servo, status = status.word(), "the health of a servo has changed");
                    track.report.status = status;
                }
            }
            Note::ExitDetails { servo, attempt, exit } => {
                let Some(track) = self.tracks.get_mut(&servo) else { return };
                track.awaits_last_lines = false;
                if track.attempt == attempt
                    && let Phase::Ended { retry_at } = &mut track.phase
                {
                    *retry_at = now().plus(EXIT_SHOWN).max(*retry_at);
                    tracing::info!(%servo, reason = exit.reason, "servo exited");
                    track.report.status = ServoStatus::exited(exit);
                }
            }
        }
    }
}

/// The exit of a one-off that has ended unobserved.
fn spent_exit() -> Exit {
    Exit { code: -1, reason: "it has run before, and its exit code is unknown".into(), last_lines: Vec::new() }
}

fn log_unwritten(error: &JournalError) {
    let error = error as &dyn std::error::Error;
    tracing::error!(error, "cannot write the journal; no new servos are started until this is fixed");
}

fn now() -> Timestamp {
    Timestamp(clock::unix_millis())
}
