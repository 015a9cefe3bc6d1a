//! Deletes what interrupted uploads have left in a folder or on an SFTP server. There a file is written as
//! `NAME#NUMBER`, which listings hide, and renamed when it is complete.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use object_store::path::Path;
use pontoon_model::BackupWriter;
use tokio::time::{sleep, timeout};

use super::Target;
use super::sftp::{self, Sftp};
use crate::leader::{LeaderTask, Term};
use crate::rest::Cluster;

/// An upload that has not grown from one round to the next is dead. Its time would be by the server's clock.
const ROUND_EVERY: Duration = Duration::from_secs(3600);
const ROUND_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The size of each unfinished file, by its path in the target.
type Sizes = BTreeMap<String, u64>;

pub(crate) struct Sweeper(pub(crate) Cluster);

impl LeaderTask for Sweeper {
    const NAME: &'static str = "deleting unfinished uploads";

    async fn lead(&mut self, _: &Term) {
        let mut seen = Sizes::new();
        loop {
            sleep(ROUND_EVERY).await;
            match timeout(ROUND_TIMEOUT, self.round(&seen)).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(left) => seen = left,
                Err(error) => tracing::warn!(%error, "cannot delete unfinished uploads from the backup target"),
            }
        }
    }
}

impl Sweeper {
    async fn round(&self, seen: &Sizes) -> io::Result<Sizes> {
        let state = self.0.feed.snapshot();
        let (Some(row), Some(founding)) = (state.backups(), state.trust().founding()) else { return Ok(Sizes::new()) };
        if !state.is_target_open() {
            return Ok(Sizes::new());
        }
        let url = &row.target.url;
        let files = if url.starts_with(sftp::SCHEME) {
            let access = Target::access(&row.target, &self.0.sealing).map_err(io::Error::other)?;
            Files::Sftp(Sftp::open(url, &access).map_err(io::Error::other)?)
        } else if url.starts_with('/') {
            Files::Folder(url.into())
        } else {
            return Ok(Sizes::new());
        };
        files.sweep(&founding.cluster, state.backup_writer(), seen).await
    }
}

enum Files {
    Folder(PathBuf),
    Sftp(Sftp),
}

struct Entry {
    name: String,
    is_folder: bool,
    size: u64,
}

impl Files {
    /// Deletes the unfinished files that are as in `seen`, and returns the others.
    async fn sweep(&self, cluster: &str, own: &BackupWriter, seen: &Sizes) -> io::Result<Sizes> {
        let (mut left, mut folders) = (Sizes::new(), vec![String::new()]);
        while let Some(folder) = folders.pop() {
            for Entry { name, is_folder, size } in self.list(&folder).await? {
                let path = format!("{folder}{name}");
                if !is_own(&path, cluster, own) {
                    continue;
                }
                if is_folder {
                    folders.push(format!("{path}/"));
                } else if seen.get(&path) == Some(&size) {
                    self.remove(&path).await?;
                    tracing::info!(path, size, "deleted an unfinished upload from the backup target");
                } else if is_unfinished(&name) {
                    left.insert(path, size);
                }
            }
        }
        Ok(left)
    }

    async fn list(&self, folder: &str) -> io::Result<Vec<Entry>> {
        match self {
            Self::Folder(root) => {
                let folder = root.join(folder);
                pontoon_kit::spawn_blocking(move || list_local(&folder)).await?
            }
            Self::Sftp(sftp) => {
                let files = sftp.read_folder(&Path::parse(folder).map_err(io::Error::other)?).await?.into_iter();
                let entries = files.map(|file| Entry {
                    is_folder: file.attrs.is_dir(),
                    size: file.attrs.len(),
                    name: file.filename,
                });
                Ok(entries.collect())
            }
        }
    }

    async fn remove(&self, path: &str) -> io::Result<()> {
        match self {
            Self::Folder(root) => tokio::fs::remove_file(root.join(path)).await,
            Self::Sftp(sftp) => Ok(sftp.remove(&Path::parse(path).map_err(io::Error::other)?).await?),
        }
    }
}

fn list_local(folder: &std::path::Path) -> io::Result<Vec<Entry>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        // It may just have been renamed or deleted.
        let (Ok(name), Ok(metadata)) = (entry.file_name().into_string(), entry.metadata()) else { continue };
        found.push(Entry { name, is_folder: metadata.is_dir(), size: metadata.len() });
    }
    Ok(found)
}

/// Whether a path is a place that this cluster may delete in, or has its name there. A target may hold other files.
fn is_own(path: &str, cluster: &str, own: &BackupWriter) -> bool {
    let (place, within) = match path.starts_with(BackupWriter::RESTORED) {
        true => path.split_once('/').unwrap_or((path, "")),
        false => ("", path),
    };
    let has_own_name = within.strip_prefix(cluster).is_some_and(|rest| rest.starts_with(['-', '.']));
    (place == own.folder || own.took_over_at.is_some()) && (within.is_empty() || has_own_name)
}

fn is_unfinished(name: &str) -> bool {
    name.rsplit_once('#').is_some_and(|(_, number)| u64::from_str_radix(number, 16).is_ok())
}

#[cfg(test)]
mod tests {
    use object_store::local::LocalFileSystem;
    use object_store::{ObjectStore, ObjectStoreExt};
    use pontoon_model::Timestamp;

    use super::*;

    async fn only_the_dead_upload_is_deleted(store: &dyn ObjectStore, files: Files, root: &std::path::Path) {
        let (own, path) = (BackupWriter::default(), |name| Path::from(format!("home-volumes/db/{name}")));
        let on_disk = || std::fs::read_dir(root.join("home-volumes/db")).unwrap().count();
        store.put(&path("whole"), "a".into()).await.unwrap();
        let mut slow = store.put_multipart(&path("slow")).await.unwrap();
        // Neither completed nor aborted, as when the leader is killed.
        let mut dead = store.put_multipart(&path("dead")).await.unwrap();
        dead.put_part("a".into()).await.unwrap();
        let listed = store.list_with_delimiter(Some(&path(""))).await.unwrap().objects.len();
        assert_eq!((listed, on_disk()), (1, 3), "nothing that goes by a listing can delete it");

        let seen = files.sweep("home", &own, &Sizes::new()).await.unwrap();
        assert_eq!(on_disk(), 3);
        slow.put_part("a".into()).await.unwrap();
        files.sweep("home", &own, &seen).await.unwrap();
        slow.complete().await.unwrap();
        store.head(&path("whole")).await.unwrap();
        assert_eq!(on_disk(), 2);
    }

    #[tokio::test]
    async fn a_dead_upload_is_deleted_from_an_sftp_server() {
        let root = tempfile::tempdir().unwrap();
        let (writer, sweeper) = (Sftp::local(root.path()).await, Sftp::local(root.path()).await);
        only_the_dead_upload_is_deleted(&writer, Files::Sftp(sweeper), root.path()).await;
    }

    #[tokio::test]
    async fn a_dead_upload_is_deleted_from_a_folder() {
        let root = tempfile::tempdir().unwrap();
        let writer = LocalFileSystem::new_with_prefix(&root).unwrap();
        only_the_dead_upload_is_deleted(&writer, Files::Folder(root.path().into()), root.path()).await;
    }

    #[test]
    fn the_files_of_others_are_left_alone() {
        let copy = BackupWriter::restored(Timestamp(1000));
        let paths = ["home-latest/a#1", &format!("{}/home.writer-1#1", copy.folder), "homework/a#1", "invoice#1"];
        let own = |writer: &BackupWriter| paths.map(|path| is_own(path, "home", writer));
        assert_eq!(own(&BackupWriter::default()), [true, false, false, false]);
        assert_eq!(own(&copy), [false, true, false, false]);
        assert_eq!(own(&BackupWriter { took_over_at: Some(Timestamp(2000)), ..copy }), [true, true, false, false]);
    }
}
