//! Takes Docker's work out of the gap of an in-place deploy (decision 0031). The new container starts early, and `pontoon-init` waits in
//! it until its gate, a file, is no longer empty. The kernel tells when the old one has ended, long before Docker does.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bollard::models::{ContainerCreateBody, Mount, MountType};
use futures_util::future::BoxFuture;
use pontoon_model::{ServoId, ServoSpec};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::runtime::docker::{DockerRuntime, DockerSettings};
use crate::runtime::{Found, FoundState, Launch, RuntimeError};

const INSIDE: &str = "/.pontoon/gate";

/// The containers that wait, with what they were made from.
#[derive(Default)]
pub(in crate::runtime::docker) struct Waiting(Mutex<BTreeMap<ServoId, (ServoSpec, Option<u16>)>>);

impl Waiting {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ServoId, (ServoSpec, Option<u16>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn made_from(launch: &Launch) -> (ServoSpec, Option<u16>) {
    (ServoSpec { replaces: None, ..launch.spec.clone() }, launch.port)
}

/// The containers of version 1.1 keep the gate that they have mounted. On other hosts, `gates` is a file.
fn path(settings: &DockerSettings, servo: ServoId) -> PathBuf {
    let former = settings.init.with_file_name("gates").join(servo.to_string());
    if former.exists() { former } else { settings.start_gates().join(servo.to_string()) }
}

/// Has `pontoon-init` wait until `file` is not empty.
pub(super) fn wait_at(body: &mut ContainerCreateBody, file: &std::path::Path, inside: &str) {
    let (source, target) = (Some(file.display().to_string()), Some(inside.into()));
    let mount = Mount { typ: Some(MountType::BIND), source, target, read_only: Some(true), ..Mount::default() };
    body.host_config.get_or_insert_default().mounts.get_or_insert_default().push(mount);
    body.cmd.get_or_insert_default().splice(..0, ["--gate".into(), inside.into()]);
}

impl DockerRuntime {
    fn gate(&self, servo: ServoId) -> PathBuf {
        path(&self.settings, servo)
    }

    pub(super) fn is_gate_closed(&self, servo: ServoId) -> bool {
        fs::metadata(self.gate(servo)).is_ok_and(|gate| gate.len() == 0)
    }

    pub(super) fn add_gate(&self, servo: ServoId, body: &mut ContainerCreateBody) {
        if self.is_gate_closed(servo) {
            wait_at(body, &self.gate(servo), INSIDE);
        }
    }

    pub(super) fn remove_gate(&self, servo: ServoId) {
        self.waiting.lock().remove(&servo);
        // Most servos have none.
        let _ = fs::remove_file(self.gate(servo));
    }

    /// Whether an earlier run of the agent has left this container waiting.
    pub(super) fn is_abandoned(&self, servo: ServoId) -> bool {
        !self.waiting.lock().contains_key(&servo) && self.is_gate_closed(servo)
    }

    pub(in crate::runtime::docker) async fn start_waiting(&self, launch: &Launch) -> Result<(), RuntimeError> {
        if self.awaits_remount(launch.spec.data_owner()).await {
            return Ok(());
        }
        let (servo, gate) = (launch.spec.id, self.gate(launch.spec.id));
        let failed = |why: String| RuntimeError::Start { servo, why };
        self.waiting.lock().insert(servo, made_from(launch));
        let starting = async {
            let closed = gate.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&gate, ""));
            closed.map_err(|error| failed(error.to_string()))?;
            self.create(launch).await?.map_err(|error| failed(crate::runtime::docker::engine::describe(&error)))?;
            self.run(launch).await
        };
        if let Err(error) = starting.await {
            // The usual start deals with a taken port or a missing network, and reports the rest.
            tracing::info!(%error, "cannot start a container ahead of its command");
            self.remove_servo(servo).await?;
        }
        Ok(())
    }

    /// Lets the command of a waiting container start. `None` if there is no such container, or none that still fits.
    pub(super) async fn open_gate(&self, launch: &Launch) -> Result<Option<Found>, RuntimeError> {
        let servo = launch.spec.id;
        if !self.is_gate_closed(servo) {
            return Ok(None);
        }
        let fits = self.waiting.lock().get(&servo) == Some(&made_from(launch));
        if fits {
            self.provide_written(&launch.spec).await?;
        }
        // Growing a file takes no free space.
        let open = || fs::File::options().write(true).open(self.gate(servo))?.set_len(1);
        // Before asking Docker, which is busy with the old container.
        let is_open = fits && open().is_ok();
        let found = self.inspect(servo).await?.map(|container| self.found(launch, Some(container)));
        if is_open && found.as_ref().is_some_and(|found| found.state == FoundState::Running) {
            self.waiting.lock().remove(&servo);
            return Ok(found);
        }
        self.remove_servo(servo).await.map(|()| None)
    }

    /// Ends with PID 1 of the servo, which the kernel lets end only after all its other processes. `None` before Linux 5.3, or if the
    /// agent does not see Docker's processes.
    pub(in crate::runtime::docker) async fn watch_exit(&self, servo: ServoId) -> Option<BoxFuture<'static, ()>> {
        let container = self.inspect(servo).await.ok()??;
        let has_own_processes = container.host_config?.pid_mode.is_none_or(|mode| mode.is_empty());
        let pid = container.state?.pid.filter(|_| has_own_processes)?;
        let process = pidfd_open(Pid::from_raw(pid.try_into().ok()?)?, PidfdFlags::empty()).ok()?;
        if !crate::runtime::listeners::is_in_container(pid, &container.id?) {
            return None;
        }
        #[expect(
            deprecated,
            reason = "its successor is `unsafe` for descriptors that may close or change, and this one is owned"
        )]
        let process = AsyncFd::with_interest(process, Interest::READABLE).ok()?;
        Some(Box::pin(async move {
            if process.readable().await.is_err() {
                std::future::pending().await
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::docker::engine::mock;

    #[test]
    fn a_gate_can_be_closed_whatever_version_1_1_has_left() {
        for was_folder in [false, true] {
            let data = tempfile::tempdir().unwrap();
            let settings = DockerSettings { init: data.path().join("init"), ..mock::settings() };
            let former = data.path().join(if was_folder { "gates/s1" } else { "gates" });
            let close = |gate: &PathBuf| fs::create_dir_all(gate.parent().unwrap()).and_then(|()| fs::write(gate, ""));
            close(&former).unwrap();
            assert_eq!(path(&settings, ServoId(1)) == former, was_folder);
            close(&path(&settings, ServoId(2))).unwrap();
        }
    }
}
