//! A container is removed only after its data has been copied (decision 0072). One with data first gets another name,
//! so that neither a failed copy nor the removal of many files keeps its successor waiting.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bollard::models::{ContainerStateStatusEnum, ContainerSummary};
use bollard::query_parameters::{
    InspectContainerOptions, ListContainersOptionsBuilder, RemoveContainerOptionsBuilder, RenameContainerOptionsBuilder,
};
use pontoon_model::{AppId, ServoId, ServoSpec, Written, WrittenOnHost};

use super::insides::{Container, folder_of, process_of};
use crate::host::folder::Folder;
use crate::runtime::RuntimeError;
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::containers::labels;
use crate::runtime::docker::engine::{describe, status, unreachable};
use crate::runtime::set_aside::listed;
use crate::runtime::written::Extent;

/// Begin the names of containers that wait for their copy, and for their removal. No servo's has an underscore there.
const KEPT: &str = "pontoon_kept_";
const GONE: &str = "pontoon_gone_";

/// Whether the container is no longer a servo.
pub(super) fn is_retired(container: &ContainerSummary) -> bool {
    is_named(container, KEPT) || is_named(container, GONE)
}

fn is_named(container: &ContainerSummary, prefix: &str) -> bool {
    container.names.iter().flatten().any(|name| name.trim_start_matches('/').starts_with(prefix))
}

impl DockerRuntime {
    /// Returns false if the servo has no data, so that its container can simply be removed.
    pub(super) async fn retire_with_data(&self, servo: ServoId) -> Result<bool, RuntimeError> {
        let known = self.containers.known().get(&servo).cloned();
        let container = match known {
            Some(known) => Some(known),
            None => self.inspect(servo).await?.map(|found| self.container_of(&found)),
        };
        let Some(container) = container else { return Ok(false) };
        let (writable, was_up) = (Arc::clone(&container.writable), !self.containers.never_up().contains(&servo));
        let is_empty = async || blocking(move || writable.has_data(None)).await.is_ok_and(|has_data| !has_data);
        let has_data = container.copy.is_some() && was_up && !is_empty().await;
        if has_data || container.loose_files.is_some() {
            self.stop_servo(servo, Duration::ZERO).await?;
            self.write_back_finally(servo).await;
        }
        if has_data {
            self.finish_copy(servo, &container, false).await?;
        } else {
            // Most containers have none.
            let _ = std::fs::remove_file(self.memo_of(&container.id));
        }
        self.containers.known().remove(&servo);
        self.containers.never_up().remove(&servo);
        Ok(has_data)
    }

    async fn finish_copy(&self, servo: ServoId, container: &Container, is_kept: bool) -> Result<(), RuntimeError> {
        let Container { id, writable, copy: Some((_, copy)), .. } = container.clone() else { return Ok(()) };
        let shelf = Arc::clone(&self.shelf);
        let finishing = move || shelf.finish(&mut copy.lock().unwrap_or_else(PoisonError::into_inner), &writable);
        let Err(error) = blocking(finishing).await else { return self.discard(servo, &id).await };
        tracing::error!(%error, %servo, "cannot copy what a servo has written outside volumes; its container stays");
        if is_kept { Ok(()) } else { self.rename(servo, &id, KEPT).await }
    }

    async fn rename(&self, servo: ServoId, id: &str, prefix: &str) -> Result<(), RuntimeError> {
        let options = RenameContainerOptionsBuilder::default().name(&format!("{prefix}{id:.12}")).build();
        match self.engine.rename_container(id, options).await {
            Err(error) if status(&error) != Some(404) => Err(RuntimeError::Stop { servo, why: describe(&error) }),
            _ => Ok(()),
        }
    }

    async fn discard(&self, servo: ServoId, id: &str) -> Result<(), RuntimeError> {
        self.rename(servo, id, GONE).await?;
        let _ = std::fs::remove_file(self.memo_of(id));
        let (engine, id) = (self.engine.clone(), id.to_owned());
        let options = RemoveContainerOptionsBuilder::default().force(true).v(true).build();
        // The next collection of garbage tries again.
        pontoon_kit::spawn(async move { drop(engine.remove_container(&id, Some(options)).await) });
        Ok(())
    }

    async fn all_containers(&self) -> Result<Vec<(ServoId, String, ContainerSummary)>, RuntimeError> {
        let options = ListContainersOptionsBuilder::default().all(true).filters(&self.servo_filter()).build();
        let all = self.engine.list_containers(Some(options)).await.map_err(unreachable)?;
        let named = |one: ContainerSummary| Some((labels::servo(one.labels.as_ref()?)?, one.id.clone()?, one));
        Ok(all.into_iter().filter_map(named).collect())
    }

    /// Tries again to copy the containers that have stayed, or those of one app.
    pub(in crate::runtime::docker) async fn retry_copies(&self, only: Option<AppId>) -> Result<(), RuntimeError> {
        let _alone = self.containers.retrying.lock().await;
        for (servo, id, one) in self.all_containers().await? {
            let is_wanted = only.is_none() || one.labels.as_ref().and_then(labels::keeps_files_for) == only;
            if is_named(&one, GONE) && only.is_none() {
                self.remove_container(&id).await.map_err(unreachable)?;
            } else if is_named(&one, KEPT) && is_wanted {
                let found = self.engine.inspect_container(&id, None::<InspectContainerOptions>).await;
                self.finish_copy(servo, &self.container_of(&found.map_err(unreachable)?), true).await?;
            }
        }
        Ok(())
    }

    /// Removes the container that has stayed because the copy in `folder` could not be made, if there is one.
    pub(in crate::runtime::docker) async fn give_up_copy(&self, folder: &str) -> Result<(), RuntimeError> {
        let _alone = self.containers.retrying.lock().await;
        for (servo, id, one) in self.all_containers().await? {
            if is_named(&one, KEPT) && folder_of(servo, &id) == folder {
                self.discard(servo, &id).await?;
            }
        }
        self.shelf.give_up(folder);
        Ok(())
    }

    pub(in crate::runtime::docker) async fn written_by_app(
        &self,
        app: AppId,
        disposable: &[String],
        copies: bool,
    ) -> io::Result<WrittenOnHost> {
        let (mut in_servos, mut has_kept) = (BTreeMap::new(), false);
        for (servo, _, one) in self.all_containers().await.map_err(io::Error::other)? {
            let known = self.containers.known().get(&servo).and_then(|known| Some(known.copy.as_ref()?.0));
            if known.or_else(|| one.labels.as_ref().and_then(labels::keeps_files_for)) != Some(app) {
                continue;
            }
            has_kept |= is_named(&one, KEPT);
            if !is_retired(&one) {
                let places = self.written_by(servo, Some(disposable), copies).await?;
                in_servos.extend((!places.is_empty()).then_some((servo, places)));
            }
        }
        if has_kept {
            self.retry_copies(Some(app)).await.map_err(io::Error::other)?;
        }
        // Last, so that a container which is removed meanwhile is in one of the two lists.
        Ok(WrittenOnHost { in_servos, set_aside: self.shelf.of_app(app) })
    }

    /// The places with data of a servo; with `copies`, after copying them. Those of a one-off count once it has ended,
    /// and their copy is then final. Its container stays for its output.
    pub(in crate::runtime::docker) async fn written_by(
        &self,
        servo: ServoId,
        disposable: Option<&[String]>,
        copies: bool,
    ) -> io::Result<Vec<Written>> {
        let found = self.inspect(servo).await.map_err(io::Error::other)?;
        let Some(found) = found.filter(|_| !self.containers.never_up().contains(&servo)) else { return Ok(Vec::new()) };
        let Container { writable, copy: Some((_, copy)), is_one_off, .. } = self.remember(servo, &found, None) else {
            return Ok(Vec::new());
        };
        if is_one_off {
            if found.state.as_ref().and_then(|state| state.status) != Some(ContainerStateStatusEnum::EXITED) {
                return Ok(Vec::new());
            }
            self.write_back_finally(servo).await;
        }
        disposable.inspect(|paths| writable.set_disposable(paths));
        let (shelf, process) = (Arc::clone(&self.shelf), process_of(&found));
        blocking(move || {
            let root = process.and_then(|process| Folder::open(process.join("root")).ok());
            if !copies {
                return writable.search(root.as_ref(), Extent::AllPlaces).map(listed);
            }
            let mut copy = copy.lock().unwrap_or_else(PoisonError::into_inner);
            match is_one_off {
                true => shelf.finish(&mut copy, &writable).map(|()| Vec::new()),
                false => shelf.begin(&mut copy, &writable, root.as_ref()),
            }
        })
        .await
    }

    /// Before the command of a servo starts. It must not go on as if it had never written anything.
    pub(super) async fn provide_written(&self, spec: &ServoSpec) -> Result<(), RuntimeError> {
        let Some(app) = spec.keeps_files_for else { return Ok(()) };
        let failed = |why: String| RuntimeError::Start { servo: spec.id, why };
        if spec.files_are_adopted {
            let has_copy = self.shelf.of_app(app).iter().any(|copy| copy.servo == spec.id);
            let why = "the files of its former container are set aside, so another servo takes its place";
            return if has_copy { Err(failed(why.into())) } else { Ok(()) };
        }
        // A volume within another one comes first.
        for (inside, mount) in spec.volumes.iter().rev() {
            let (shelf, path, mount) = (Arc::clone(&self.shelf), inside.clone(), mount.clone());
            blocking(move || shelf.move_into(app, &path, &mount.folder, !mount.must_exist)).await.map_err(|error| {
                failed(format!("the files that were set aside cannot be moved into its volume at {inside}: {error}"))
            })?;
        }
        Ok(())
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    pontoon_kit::spawn_blocking(work).await.map_err(io::Error::other)?
}
