//! Gets what a servo needs, and starts it. The reconciler is told what takes long.

use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{ServoId, ServoSpec, WaitsFor};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, mpsc};

use super::Note;
use crate::apps::diff::can_overlap;
use crate::bundles::blobs::Blobs;
use crate::runtime::{Found, Launch, Runtime, RuntimeError, logins_in};

/// Containers that are created in parallel. On two cores, more are not faster.
const STARTS_AT_ONCE: usize = 4;
/// Servos that are started and not ready yet. With more of them, all would compete for the CPU until they miss their
/// readiness deadline.
const STARTING_AT_ONCE: usize = 16;
/// A bundle that is there sooner is not worth a report, which is a write to the Raft log.
const SLOW_BUNDLE: Duration = Duration::from_secs(10);

/// Why a servo could not be started. The user sees the text.
#[derive(Debug)]
pub(crate) enum StartFailure {
    /// Another program uses the port, so the servo needs another one.
    PortTaken(String),
    Other(String),
}

impl From<RuntimeError> for StartFailure {
    fn from(error: RuntimeError) -> Self {
        match error {
            RuntimeError::PortTaken(_) => Self::PortTaken(error.to_string()),
            // The servo is named before it.
            RuntimeError::Start { why, .. } | RuntimeError::NetworkGone { why, .. } => {
                Self::Other(format!("could not be started: {why}"))
            }
            error => Self::Other(error.to_string()),
        }
    }
}

/// Permission to start a servo, held until it is ready; released when dropped.
#[derive(Debug)]
pub(crate) struct StartSlot(#[expect(dead_code, reason = "held, not read")] OwnedSemaphorePermit);

/// Layers are fetched while a servo is prepared, and the wait for them is reported.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Prepare {
    Always,
    IfLayered,
    Never,
}

/// A bundle that cannot be read fails when it is started.
async fn has_layers(launch: &Launch) -> bool {
    let bundle = launch.bundle.clone();
    let read = move || crate::bundles::layers::of(&bundle).is_ok_and(|layers| !layers.is_empty());
    launch.spec.runtime().is_image() || pontoon_kit::spawn_blocking(read).await.unwrap_or(false)
}

pub(super) struct Starter {
    runtime: Arc<dyn Runtime>,
    blobs: Arc<Blobs>,
    notes: mpsc::Sender<Note>,
    starts: Semaphore,
    starting: Arc<Semaphore>,
}

impl Starter {
    pub(super) fn new(runtime: Arc<dyn Runtime>, blobs: Arc<Blobs>, notes: mpsc::Sender<Note>) -> Self {
        let (starts, starting) = (Semaphore::new(STARTS_AT_ONCE), Arc::new(Semaphore::new(STARTING_AT_ONCE)));
        Self { runtime, blobs, notes, starts, starting }
    }

    /// A slot to start another servo; `None` while too many are starting.
    pub(super) fn slot(&self) -> Option<StartSlot> {
        Arc::clone(&self.starting).try_acquire_owned().ok().map(StartSlot)
    }

    pub(super) async fn prepare(&self, spec: ServoSpec, port: Option<u16>) -> Result<(), String> {
        if self.runtime.lacks_base_image(&spec).await {
            self.build_base_image(&spec).await.map_err(|error| error.to_string())?;
        }
        let launch = Launch { port, ..self.fetch(spec, Prepare::Always).await? };
        if can_overlap(&launch.spec) && launch.spec.listens == port.is_some() {
            let _permit = self.permit().await;
            self.runtime.start_early(launch).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// `again`: it has a container, which has exited.
    pub(super) async fn start(
        &self,
        spec: ServoSpec,
        port: Option<u16>,
        again: bool,
        mut slot: StartSlot,
    ) -> Result<(Found, StartSlot), StartFailure> {
        // One that replaces another is usually prepared, and requests wait for it. If not, the runtime gets what it lacks.
        let prepares = !again && !can_overlap(&spec);
        if prepares && self.runtime.lacks_base_image(&spec).await {
            // Other servos must be able to start meanwhile.
            drop(slot);
            self.build_base_image(&spec).await?;
            slot = StartSlot(Arc::clone(&self.starting).acquire_owned().await.expect("it is never closed"));
        }
        let prepare = if prepares { Prepare::IfLayered } else { Prepare::Never };
        let launch = Launch { port, ..self.fetch(spec, prepare).await.map_err(StartFailure::Other)? };
        let _permit = self.permit().await;
        let found = if again { self.runtime.restart(launch).await } else { self.runtime.start(launch).await };
        Ok((found?, slot))
    }

    async fn build_base_image(&self, spec: &ServoSpec) -> Result<(), RuntimeError> {
        let providing = self.runtime.provide_base_image(spec.runtime(), logins_in(&spec.env));
        self.waiting(spec.id, WaitsFor::BaseImage, providing).await
    }

    async fn fetch(&self, spec: ServoSpec, prepare: Prepare) -> Result<Launch, String> {
        let servo = spec.id;
        let mut fetching = std::pin::pin!(async {
            let bundle = self.blobs.ensure(spec.bundle).await.map_err(|error| error.to_string())?;
            let launch = Launch { spec, bundle, port: None, blobs: Some(Arc::clone(&self.blobs)) };
            if prepare == Prepare::Always || (prepare == Prepare::IfLayered && has_layers(&launch).await) {
                let _permit = self.permit().await;
                self.runtime.prepare(launch.clone()).await.map_err(|error| error.to_string())?;
            }
            Ok(launch)
        });
        match tokio::time::timeout(SLOW_BUNDLE, &mut fetching).await {
            Ok(fetched) => fetched,
            Err(_) => self.waiting(servo, WaitsFor::Bundle, fetching).await,
        }
    }

    async fn permit(&self) -> SemaphorePermit<'_> {
        self.starts.acquire().await.expect("it is never closed")
    }

    async fn waiting<T>(&self, servo: ServoId, what: WaitsFor, work: impl Future<Output = T>) -> T {
        // Sending fails only if the agent is stopping.
        let _ = self.notes.send(Note::Waiting { servo, what: Some(what) }).await;
        let result = work.await;
        let _ = self.notes.send(Note::Waiting { servo, what: None }).await;
        result
    }
}
