//! While an app's answers are held, no command starts in a container without a gate, and the output of a command waits
//! like any answer.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bollard::models::ContainerCreateBody;
use futures_util::{StreamExt, TryStreamExt};
use pontoon_model::{AppName, ServoId, ServoSpec};
use pontoon_proto::mirror::MirrorRequest;
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use super::gate::wait_at;
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::containers::labels;
use crate::runtime::mirrors::Known;
use crate::runtime::{Entered, Entry, RuntimeError};

const INSIDE: &str = "/.pontoon/mirror-gate";
/// How long a servo that cannot have a gate waits for the leader to let its app go on alone.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(20);
/// Parts of a command's output that wait for the replica together, so that a dump does not pay a round trip for each.
const HELD_PARTS: usize = 32;

impl DockerRuntime {
    /// `pontoon-init` waits until this file is not empty.
    fn mirror_gate(&self, servo: ServoId) -> PathBuf {
        self.settings.start_gates().join(format!("{servo}.mirror"))
    }

    pub(super) fn has_mirror_gate(&self, servo: ServoId) -> bool {
        self.mirror_gate(servo).exists()
    }

    /// For a container that is being created.
    pub(super) fn add_mirror_gate(&self, spec: &ServoSpec, body: &mut ContainerCreateBody) -> io::Result<()> {
        if self.mirrors.is_wanted(answers_for(spec)) {
            fs::create_dir_all(self.settings.start_gates())?;
            fs::write(self.mirror_gate(spec.id), "")?;
            wait_at(body, &self.mirror_gate(spec.id), INSIDE);
        }
        Ok(())
    }

    pub(super) fn remove_mirror_gate(&self, servo: ServoId) {
        // Most servos have none.
        let _ = fs::remove_file(self.mirror_gate(servo));
    }

    pub(super) fn set_mirror_gate(&self, servo: ServoId, is_open: bool) -> io::Result<()> {
        match fs::File::options().write(true).open(self.mirror_gate(servo)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            gate => gate?.set_len(is_open.into()),
        }
    }

    /// Whether the app's next container would get other mounts if none ran when it starts.
    pub(super) async fn awaits_remount(&self, app: &AppName) -> bool {
        let wanted = self.mirrors.orders_of(app).unwrap_or_default().folders;
        let status = async { self.mirrors.client(app)?.ask(&MirrorRequest::Status).await };
        status.await.unwrap_or_default().mounted != wanted
    }

    /// Before a container of the app starts, or its volumes are prepared. The mirror stays as it is until the result is
    /// dropped.
    pub(super) async fn prepare_mirror(&self, app: &AppName) -> Option<OwnedMutexGuard<Known>> {
        if !self.mirrors.has_or_needs(app) {
            return None;
        }
        let mut known = self.mirrors.lock(app).await;
        // What matters of that is found again after the start.
        let _ = self.fit_mirror(app, &mut known).await;
        Some(known)
    }

    /// Runs `start`, and lets the container's command begin once it has its gate.
    pub(super) async fn start_mirrored(
        &self,
        spec: &ServoSpec,
        start: impl Future<Output = Result<(), RuntimeError>>,
    ) -> Result<(), RuntimeError> {
        let (app, servo) = (answers_for(spec), spec.id);
        let failed = |error: io::Error| RuntimeError::Start { servo, why: error.to_string() };
        let known = self.prepare_mirror(app).await;
        self.set_mirror_gate(servo, known.is_none()).map_err(failed)?;
        start.await?;
        let fitted = match known {
            Some(mut known) => self.fit_mirror(app, &mut known).await,
            // The orders may have come meanwhile.
            None if self.mirrors.is_wanted(app) => self.lock_and_fit_mirror(app).await,
            None => return Ok(()),
        };
        if let Err(why) = fitted
            && timeout(RELEASE_TIMEOUT, self.mirrors.until_released(app)).await.is_err()
        {
            let why = format!("its answers must wait for the replica of its volumes, but {why}");
            return Err(RuntimeError::Start { servo, why });
        }
        self.set_mirror_gate(servo, true).map_err(failed)
    }

    pub(in crate::runtime::docker) async fn enter_behind_gate(&self, entry: Entry) -> Result<Entered, RuntimeError> {
        let servo = entry.servo;
        let (owner, entered) = (self.mirrored_owner(servo).await?, self.enter_servo(entry).await?);
        let (Some(owner), mirrors) = (owner, Arc::clone(&self.mirrors)) else { return Ok(entered) };
        let held = entered.output.map_ok(move |frames| {
            let (mirrors, owner) = (Arc::clone(&mirrors), owner.clone());
            let why = |error| format!("what it has written has not reached the replica of its volumes: {error}");
            async move {
                mirrors.settle(&owner).await.map_err(|error| RuntimeError::Enter { servo, why: why(error) })?;
                Ok(frames)
            }
        });
        Ok(Entered { output: held.try_buffered(HELD_PARTS).boxed(), ..entered })
    }

    /// The app or group of a servo, if that has a mirror.
    async fn mirrored_owner(&self, servo: ServoId) -> Result<Option<AppName>, RuntimeError> {
        if self.mirrors.apps().is_empty() {
            return Ok(None);
        }
        let owner = self.inspect(servo).await?.and_then(|found| labels::answers_for(&found.config?.labels?));
        Ok(owner.filter(|owner| self.mirrors.has_or_needs(owner)))
    }
}

/// As in [`labels::answers_for`].
fn answers_for(spec: &ServoSpec) -> &AppName {
    spec.group.as_ref().map_or(&spec.app, |group| &group.name)
}
