//! The copies of files in an image that a servo gets as mounts. Each servo has its own, for as long as its container exists.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::Duration;

use bollard::models::{Mount, MountType};
use pontoon_model::{ImageMount, ServoId, ServoSpec};

use crate::runtime::RuntimeError;
use crate::runtime::docker::DockerRuntime;

/// Longer than from the copy to the creation of the container.
const KEPT_WITHOUT_CONTAINER: Duration = Duration::from_secs(3600);

impl DockerRuntime {
    fn mounts_of(&self, servo: ServoId) -> PathBuf {
        self.settings.mounts.join(servo.to_string())
    }

    pub(super) async fn provide_mounts(&self, spec: &ServoSpec, image: &str) -> Result<Vec<Mount>, RuntimeError> {
        if spec.container.mounts.is_empty() {
            return Ok(Vec::new());
        }
        let folder = self.mounts_of(spec.id);
        let mount = |(target, ImageMount { source, read_only }): (&String, &ImageMount)| {
            let path = folder.join(source.to_string());
            // Docker would follow a link on this host.
            if !fs::symlink_metadata(&path).is_ok_and(|found| found.is_dir() || found.is_file()) {
                return Err(io::Error::other(format!(
                    "the image has no file or folder {}/{source}",
                    ImageMount::FOLDER
                )));
            }
            let (source, target) = (Some(path.display().to_string()), Some(target.clone()));
            Ok(Mount { typ: Some(MountType::BIND), source, target, read_only: Some(*read_only), ..Mount::default() })
        };
        let providing = async {
            self.remove_mounts(spec.id).await;
            DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
            let _creating = self.images.creating.lock().await;
            self.populate(&folder, image, ImageMount::FOLDER).await?;
            spec.container.mounts.iter().map(mount).collect::<io::Result<_>>()
        };
        let why = |error| format!("its mounted files cannot be copied out of its image: {error}");
        providing.await.map_err(|error| RuntimeError::Start { servo: spec.id, why: why(error) })
    }

    pub(super) async fn remove_mounts(&self, servo: ServoId) {
        match tokio::fs::remove_dir_all(self.mounts_of(servo)).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(%error, %servo, "cannot remove the mounted files of a servo");
            }
            _ => {}
        }
    }

    /// Removes those of containers that somebody else has removed.
    pub(in crate::runtime::docker) async fn collect_mounts(&self) -> Result<(), RuntimeError> {
        for folder in fs::read_dir(&self.settings.mounts).into_iter().flatten().flatten() {
            // Docker gives the folder the times of that in the image.
            let age = folder.metadata().and_then(|found| found.created()).ok().and_then(|at| at.elapsed().ok());
            let servo = folder.file_name().to_str().and_then(|name| name.parse().ok());
            if let Some(servo) = servo.filter(|_| age > Some(KEPT_WITHOUT_CONTAINER))
                && self.inspect(servo).await?.is_none()
            {
                self.remove_mounts(servo).await;
            }
        }
        Ok(())
    }
}
