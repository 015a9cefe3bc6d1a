//! Puts the adopted files that lie among an app's code into each new container, as links to their volume.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bollard::query_parameters::UploadToContainerOptionsBuilder;
use pontoon_model::{ServoId, ServoSpec, Written};

use super::insides::Container;
use super::keeping::blocking;
use crate::host::folder::{Folder, MOST_DEPTH};
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::engine::describe;
use crate::runtime::written::{has_ending, without_journal_ending};

/// Behind a link, a script would look for its neighbours in the volume. So these are copied.
const SCRIPTS: &str = "cjs js mjs php";

impl DockerRuntime {
    /// See [`crate::runtime::Runtime::complete_volumes`].
    pub(in crate::runtime::docker) async fn write_back_to(&self, volumes: &[PathBuf]) -> io::Result<()> {
        let containers = Vec::from_iter(self.containers.known().values().cloned());
        for container in containers {
            if let Some(volume) = container.loose_files.filter(|volume| volumes.contains(volume)) {
                blocking(move || container.writable.write_back(&volume, false)).await?;
            }
        }
        Ok(())
    }

    /// For a servo that has ended for good. What stays in its container is set aside, if its data is kept.
    pub(in crate::runtime::docker) async fn write_back_finally(&self, servo: ServoId) {
        let take = |container: &mut Container| Some((container.loose_files.take()?, Arc::clone(&container.writable)));
        let taken = self.containers.known().get_mut(&servo).and_then(take);
        let Some((volume, writable)) = taken else { return };
        if let Err(error) = blocking(move || writable.write_back(&volume, true)).await {
            tracing::error!(%error, %servo, "cannot store the loose files that a servo has replaced");
        }
    }

    pub(super) async fn provide_loose_files(&self, spec: &ServoSpec, container: &str) -> io::Result<()> {
        let on_host = |(inside, mount): (&String, &pontoon_model::VolumeMount)| {
            (PathBuf::from(inside), self.settings.volumes.join(&mount.folder))
        };
        let Some((_, volume)) = spec.volumes.get_key_value(Written::LOOSE_FILES).map(on_host) else { return Ok(()) };
        if let Err(error) = self.write_back_to(std::slice::from_ref(&volume)).await {
            tracing::warn!(%error, servo = %spec.id, "a servo starts without loose files that others have replaced");
        }
        let volumes = Vec::from_iter(spec.volumes.iter().map(on_host));
        let archive = blocking(move || links_to(&Folder::open(volume)?, &volumes)).await?;
        let to = UploadToContainerOptionsBuilder::default().path("/").no_overwrite_dir_non_dir("true").build();
        let uploading = self.engine.upload_to_container(container, Some(to), bollard::body_full(archive.into()));
        uploading.await.map_err(|error| io::Error::other(describe(&error)))
    }
}

/// A tar archive. It leaves out what one of `volumes`, each a path in the servo and on the host, has a version of.
fn links_to(files: &Folder, volumes: &[(PathBuf, PathBuf)]) -> io::Result<Vec<u8>> {
    let is_taken = |path: &Path| {
        volumes.iter().any(|(inside, folder)| {
            let has =
                |within: &Path| within.as_os_str().is_empty() || Folder::open(folder).is_ok_and(|it| it.has(within));
            path.strip_prefix(inside).is_ok_and(has)
        })
    };
    let mut archive = tar::Builder::new(Vec::new());
    add(&mut archive, files, "/".as_ref(), &is_taken)?;
    archive.into_inner()
}

fn add(
    archive: &mut tar::Builder<Vec<u8>>,
    folder: &Folder,
    path: &Path,
    is_taken: &dyn Fn(&Path) -> bool,
) -> io::Result<()> {
    for entry in folder.entries()? {
        let (name, found) = entry?;
        let (path, mut header) = (path.join(&name), tar::Header::new_gnu());
        let within = path.strip_prefix("/").unwrap_or(&path);
        header.set_metadata(&found);
        // SQLite keeps these beside the file that the link leads to.
        let database = without_journal_ending(name.as_ref());
        let is_wanted = !is_taken(&path) && (database == name || !folder.has(database));
        if is_wanted && found.is_dir() {
            archive.append_data(&mut header, within, io::empty())?;
        } else if is_wanted && found.is_file() && has_ending(&path, SCRIPTS) {
            let content = fs::read(crate::host::folder::path_of(&folder.file(name.as_ref())?))?;
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, within, &*content)?;
        } else if is_wanted {
            header.set_entry_type(tar::EntryType::Symlink);
            header.set_size(0);
            archive.append_link(&mut header, within, Path::new(Written::LOOSE_FILES).join(within))?;
        }
        if found.is_dir() && path.iter().count() < MOST_DEPTH {
            add(archive, &folder.below(name)?, &path, is_taken)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::written::tests::folder_with;

    #[test]
    fn files_are_linked_unless_they_are_scripts_or_journals_or_a_volume_has_its_own() {
        let (files, other) = (folder_with("app/a.db app/a.db-wal app/config.php app/db/b app/db/c"), folder_with("b"));
        let archive =
            links_to(&Folder::open(files.path()).unwrap(), &[("/app/db".into(), other.path().into())]).unwrap();
        let describe = |entry: tar::Entry<'_, _>| {
            let target = entry.link_name().unwrap().map(|target| format!(">{}", target.display()));
            format!("{}{}", entry.path().unwrap().display(), target.unwrap_or_default())
        };
        let mut entries = Vec::from_iter(tar::Archive::new(&*archive).entries().unwrap().flatten().map(describe));
        entries.sort();
        assert_eq!(
            entries,
            ["app", "app/a.db>/.pontoon/files/app/a.db", "app/config.php", "app/db/c>/.pontoon/files/app/db/c"]
        );
    }
}
