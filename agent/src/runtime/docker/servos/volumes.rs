//! Mounts the volumes of apps, which are plain folders on the host.

use std::collections::HashMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};

use bollard::models::{
    ContainerCreateBody, HostConfig, Mount, MountType, MountVolumeOptions, MountVolumeOptionsDriverConfig,
};
use bollard::query_parameters::{InspectImageOptions, UploadToContainerOptionsBuilder};
use pontoon_model::{ServoSpec, VolumeMount};

use super::keeping::blocking;
use crate::host::folder::Folder;
use crate::host::moving::move_entry;
use crate::host::new_folder::{NewFolder, remove};
use crate::runtime::docker::containers::admission::{self, Allowance};
use crate::runtime::docker::containers::labels;
use crate::runtime::docker::engine::describe;
use crate::runtime::docker::storage::files;
use crate::runtime::docker::{DockerRuntime, UID};
use crate::runtime::set_aside::{LACKS_IMAGE, add_missing};
use crate::runtime::{RuntimeError, lease};

const LEASE_INSIDE: &str = "/.pontoon/lease";

/// For `pontoon-init`.
pub(super) fn lease_option(spec: &ServoSpec) -> Vec<String> {
    if spec.leased { vec!["--lease".into(), format!("{LEASE_INSIDE}/{}", lease::FILE)] } else { Vec::new() }
}

fn copy_owner_and_mode(from: &Path, to: &Path) -> io::Result<()> {
    let (wanted, found) = (fs::metadata(from)?, fs::metadata(to)?);
    if (wanted.uid(), wanted.gid()) != (found.uid(), found.gid()) {
        chown(to, Some(wanted.uid()), Some(wanted.gid()))?;
    }
    fs::set_permissions(to, wanted.permissions())
}

impl DockerRuntime {
    /// Makes the folders that do not exist yet, and returns the mounts.
    pub(super) async fn provide_volumes(
        &self,
        spec: &ServoSpec,
        image: &str,
        own_image: bool,
    ) -> Result<Vec<Mount>, RuntimeError> {
        let mut mounts = Vec::new();
        for (inside, VolumeMount { folder, must_exist }) in spec.volumes.clone() {
            let folder = self.settings.volumes.join(folder);
            if must_exist && !folder.exists() {
                let why = format!(
                    "its volume {} is missing; mount its disk, run `pontoon volume restore` (for PostgreSQL: `pontoon db restore --latest`), or start empty with `pontoon volume remove`",
                    folder.display()
                );
                return Err(RuntimeError::Start { servo: spec.id, why });
            }
            let failed = |error| {
                let why = format!("its volume in {} cannot be created: {error}", folder.display());
                RuntimeError::Start { servo: spec.id, why }
            };
            let is_new =
                !folder.exists() && self.make_volume(&folder, image, own_image, &inside).await.map_err(failed)?;
            // As in Docker, the first service of a group that has files at its path fills a shared volume.
            if spec.group.is_some() && own_image && !is_new {
                self.populate_if_empty(&folder, image, &inside).await.map_err(failed)?;
            }
            if fs::symlink_metadata(folder.join(LACKS_IMAGE)).is_ok() {
                self.add_files_of_image(&folder, image, &inside).await.map_err(failed)?;
            }
            let source = Some(folder.display().to_string());
            let read_only = spec.container.volume_mounts.get(&inside).map(|used| used.read_only);
            mounts.push(Mount {
                typ: Some(MountType::BIND),
                source,
                target: Some(inside),
                read_only,
                ..Mount::default()
            });
        }
        Ok(mounts)
    }

    /// Docker would create the missing folders above a volume for root, and the app could not write beside the volume.
    pub(super) async fn provide_parents(&self, spec: &ServoSpec, container: &str) -> io::Result<()> {
        let is_in_volume = |folder: &&Path| spec.volumes.keys().any(|inside| folder.starts_with(inside));
        let above = spec.volumes.keys().flat_map(|inside| Path::new(inside).ancestors());
        let in_app = above.filter(|folder| !is_in_volume(folder)).flat_map(|folder| folder.strip_prefix("/app"));
        let parents = std::collections::BTreeSet::from_iter(in_app.filter(|folder| !folder.as_os_str().is_empty()));
        if parents.is_empty() || spec.runtime().is_image() {
            return Ok(());
        }
        let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
        header.set_entry_type(tar::EntryType::Directory);
        header.set_size(0);
        header.set_mode(0o755);
        header.set_uid(UID.into());
        header.set_gid(UID.into());
        parents.into_iter().try_for_each(|folder| archive.append_data(&mut header, folder, io::empty()))?;
        let to = UploadToContainerOptionsBuilder::default().path("/app").no_overwrite_dir_non_dir("true").build();
        let body = bollard::body_full(archive.into_inner()?.into());
        self.engine.upload_to_container(container, Some(to), body).await.map_err(io::Error::other)
    }

    pub(in crate::runtime::docker) fn leases_folder(&self) -> io::Result<PathBuf> {
        Ok(files::folder(&self.settings)?.join("leases"))
    }

    pub(super) fn provide_lease(&self, spec: &ServoSpec) -> Result<Vec<Mount>, RuntimeError> {
        if !spec.leased {
            return Ok(Vec::new());
        }
        let folder =
            self.leases_folder().and_then(|leases| lease::provide(&leases, spec.data_owner())).map_err(|error| {
                RuntimeError::Start { servo: spec.id, why: format!("its lease cannot be kept in memory: {error}") }
            })?;
        let (source, target) = (Some(folder.display().to_string()), Some(LEASE_INSIDE.to_owned()));
        Ok(vec![Mount { typ: Some(MountType::BIND), source, target, read_only: Some(true), ..Mount::default() }])
    }

    async fn populate_if_empty(&self, folder: &Path, image: &str, inside: &str) -> io::Result<()> {
        let _creating = self.images.creating.lock().await;
        if fs::read_dir(folder)?.next().is_some() {
            return Ok(());
        }
        if !nix::unistd::geteuid().is_root() {
            // Only root can move what Docker has copied.
            return self.populate(folder, image, inside).await;
        }
        // Not in place: Docker would follow a link that a running service puts there meanwhile.
        let copy = NewFolder::create(&folder.with_added_extension("image"))?;
        copy_owner_and_mode(folder, copy.path())?;
        self.populate(copy.path(), image, inside).await?;
        for entry in fs::read_dir(copy.path())?.collect::<io::Result<Vec<_>>>()? {
            move_entry(&Folder::open(copy.path())?, &entry.file_name(), &Folder::open(folder)?, &entry.file_name())?;
        }
        copy_owner_and_mode(copy.path(), folder)
    }

    /// An adopted folder has only what the app wrote, and would hide what the image has there.
    async fn add_files_of_image(&self, folder: &Path, image: &str, inside: &str) -> io::Result<()> {
        let _creating = self.images.creating.lock().await;
        let copy = NewFolder::create(&folder.with_added_extension("image"))?;
        self.populate(copy.path(), image, inside).await?;
        let (of_image, volume) = (Folder::open(copy.path())?, Folder::open(folder)?);
        blocking(move || add_missing(&of_image, &volume).and_then(|()| remove(&volume.entry(LACKS_IMAGE)))).await
    }

    /// Returns false if another servo has just made it.
    async fn make_volume(&self, folder: &Path, image: &str, own_image: bool, inside: &str) -> io::Result<bool> {
        // Several servos of the app may start at once.
        let _creating = self.images.creating.lock().await;
        if folder.exists() {
            return Ok(false);
        }
        let new = NewFolder::create(folder)?;
        // An image of the app says who runs its programs, so everybody in the container may write.
        if own_image || chown(new.path(), Some(UID), Some(UID)).is_err() {
            fs::set_permissions(new.path(), Permissions::from_mode(0o777))?;
        }
        // An empty volume would hide what the source has there, such as the .htaccess that protects the folder.
        if own_image || Path::new(inside).starts_with("/app") {
            self.populate(new.path(), image, inside).await?;
        }
        // The folder now has the owner and the mode of the image's, which may have been made for root by accident.
        if own_image && fs::metadata(new.path())?.uid() == 0 && self.runs_as_user(image).await? {
            fs::set_permissions(new.path(), Permissions::from_mode(0o777))?;
        }
        new.commit().map(|()| true)
    }

    /// Whether the image's program begins as another user than root, and so cannot change the owner of a folder.
    async fn runs_as_user(&self, image: &str) -> io::Result<bool> {
        let found = self.engine.inspect_image(image, None::<InspectImageOptions>).await;
        let config = found.map_err(|error| io::Error::other(describe(&error)))?.config;
        let user = config.and_then(|config| config.user).unwrap_or_default();
        Ok(!matches!(user.split(':').next(), Some("" | "0" | "root")))
    }

    /// Images expect a new volume to have the files and the owner that they have at its path. Docker copies these when it creates a
    /// container with an empty volume of its own.
    pub(super) async fn populate(&self, folder: &Path, image: &str, inside: &str) -> io::Result<()> {
        let device = folder.display().to_string();
        let options =
            [("type", "none"), ("o", "bind"), ("device", &device)].map(|(key, value)| (key.into(), value.into()));
        let driver =
            MountVolumeOptionsDriverConfig { name: Some("local".into()), options: Some(HashMap::from(options)) };
        let mount = Mount {
            typ: Some(MountType::VOLUME),
            target: Some(inside.to_owned()),
            volume_options: Some(MountVolumeOptions { driver_config: Some(driver), ..Default::default() }),
            ..Mount::default()
        };
        let body = ContainerCreateBody {
            image: Some(image.to_owned()),
            cmd: Some(vec!["never-started".into()]),
            labels: Some(labels::own(&self.settings)),
            host_config: Some(HostConfig { mounts: Some(vec![mount]), ..Default::default() }),
            ..Default::default()
        };
        let name = format!("pontoon-{}-{}-new-volume", self.settings.cluster, self.settings.host);
        let copying = async {
            self.remove_container(&name).await?;
            admission::create(&self.engine, &name, body, &Allowance::of_servo(&self.settings, &Default::default()))
                .await?;
            self.remove_container(&name).await
        };
        copying.await.map_err(|error| io::Error::other(describe(&error)))
    }
}
