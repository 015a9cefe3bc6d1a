//! The sources and bundles on this host, stored by their SHA-256.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use nix::sys::statvfs::statvfs;
use pontoon_model::{BlobRef, Digest, MemoryBytes};
use pontoon_proto::BlobPart;
use sha2::{Digest as _, Sha256};
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;

use super::from_neighbours::Neighbours;
use super::hashing::Hashing;
use super::saved_image;
use crate::controllers::{self, Controllers, TransferError};

/// Unneeded blobs are kept this long, as a rollback or another host of the site may need them …
const KEPT_FOR: Duration = Duration::from_secs(3600);
/// … but only the newest up to this size, as an hour of deploys would fill a small disk. Most images are smaller.
const KEPT_MOST: MemoryBytes = MemoryBytes::mib(1024);
/// With this much free space, the parts of all images that run here are kept, too: another host of the site may need them.
const ROOM: u64 = 10 * 1024 * 1024 * 1024;
/// Bundles of images are smaller, as their large files are parts.
const LARGEST_OF_IMAGE: u64 = 1024 * 1024;
/// A younger blob is never removed: it may just be on its way to the controllers, or to the servo that it was fetched
/// for.
const IN_USE: Duration = Duration::from_secs(60);
/// Hosts of a site get a new deployment within this time, also through different controllers.
const SAME_TIME: Duration = Duration::from_secs(1);

/// The folder with the blobs. A file has its final name only once it is complete and verified.
#[derive(Debug)]
pub(crate) struct Blobs {
    folder: PathBuf,
    controllers: Arc<Controllers>,
    /// One fetch at a time, so that twenty servos of one bundle fetch it only once. Parallel fetches would not be
    /// faster.
    fetching: tokio::sync::Mutex<()>,
    neighbours: Neighbours,
    /// Those that are being fetched or will be next, each as often as it is wanted. Neighbours wait for them.
    coming: watch::Sender<Vec<Digest>>,
}

impl Blobs {
    pub(crate) fn new(folder: PathBuf, controllers: Arc<Controllers>) -> io::Result<Self> {
        fs::create_dir_all(&folder)?;
        let neighbours = Neighbours::new(Arc::clone(&controllers));
        Ok(Self {
            folder,
            controllers,
            fetching: tokio::sync::Mutex::new(()),
            neighbours,
            coming: watch::Sender::default(),
        })
    }

    pub(crate) fn path(&self, digest: Digest) -> PathBuf {
        self.folder.join(digest.to_string())
    }

    /// The blob's file, fetched from a neighbour or a controller if it is missing.
    pub(crate) async fn ensure(&self, blob: BlobRef) -> Result<PathBuf, TransferError> {
        let path = self.path(blob.digest);
        if has(&path, blob) {
            return Ok(path);
        }
        let _coming = self.announce([blob]);
        let _one = self.fetching.lock().await;
        let receive = |from, parts| self.receive(blob, from, parts);
        if !has(&path, blob) && !self.neighbours.get_blob(blob, receive).await? {
            self.controllers.get_blob(blob, receive).await?;
        }
        Ok(path)
    }

    /// Lets neighbours wait for these blobs until the result is dropped. The caller fetches them.
    pub(crate) fn announce(&self, blobs: impl IntoIterator<Item = BlobRef>) -> Announced<'_> {
        let digests: Vec<Digest> = blobs.into_iter().map(|blob| blob.digest).collect();
        self.coming.send_modify(|coming| coming.extend(&digests));
        Announced { coming: &self.coming, digests }
    }

    /// Waits while a blob is being fetched, or about to be.
    pub(crate) async fn until_here(&self, digest: Digest) {
        let mut coming = self.coming.subscribe();
        // Neither can fail, as the sender is a part of `self`.
        if !self.path(digest).exists() {
            let _ = tokio::time::timeout(SAME_TIME, coming.wait_for(|coming| coming.contains(&digest))).await;
            let _ = coming.wait_for(|coming| !coming.contains(&digest)).await;
        }
    }

    async fn receive(
        &self,
        blob: BlobRef,
        from: SocketAddr,
        mut parts: tonic::Streaming<BlobPart>,
    ) -> Result<(), TransferError> {
        let disk = |source| TransferError::Disk { blob, path: self.folder.display().to_string(), source };
        let temporary = tempfile::Builder::new().prefix(".part-").tempfile_in(&self.folder).map_err(disk)?;
        let mut file = tokio::fs::File::from_std(temporary.as_file().try_clone().map_err(disk)?);
        let (mut hash, mut len) = (Sha256::new(), 0u64);
        loop {
            let part = controllers::next_part(&mut parts)
                .await
                .map_err(|why| TransferError::Get { blob, why: format!("{from} says: {why}") })?;
            match part {
                Some(BlobPart::Data(bytes)) => {
                    len += bytes.len() as u64;
                    if len > blob.size.0 {
                        return Err(TransferError::Damaged { blob, from });
                    }
                    hash.update(&bytes);
                    file.write_all(&bytes).await.map_err(disk)?;
                }
                Some(BlobPart::Begin(_)) => {}
                None => break,
            }
        }
        file.sync_all().await.map_err(disk)?;
        if Digest(hash.finalize().into()) != blob.digest {
            return Err(TransferError::Damaged { blob, from });
        }
        temporary.persist(self.path(blob.digest)).map_err(|error| disk(error.error))?;
        Ok(())
    }

    /// Moves a file of this host into the store; it must be on the same disk.
    pub(crate) async fn adopt(&self, file: PathBuf) -> io::Result<(BlobRef, PathBuf)> {
        let folder = self.folder.clone();
        let adopted = pontoon_kit::spawn_blocking(move || {
            let mut hashing = Hashing::new(io::sink());
            io::copy(&mut fs::File::open(&file)?, &mut hashing)?;
            let (_, digest, size) = hashing.finish()?;
            let blob = BlobRef { digest, size: MemoryBytes(size) };
            let path = folder.join(blob.digest.to_string());
            // A layer that is used again counts as new, so that it is not collected first.
            fs::File::open(&file)?.set_modified(SystemTime::now())?;
            fs::rename(&file, &path)?;
            Ok((blob, path))
        });
        adopted.await.map_err(io::Error::other)?
    }

    /// Removes blobs that are not in `keep`, except the newest unless the disk is nearly full, and incomplete files of earlier runs.
    pub(crate) fn collect_garbage(&self, keep: &BTreeSet<Digest>, is_low: bool) -> io::Result<()> {
        let now = SystemTime::now();
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            let age = now.duration_since(entry.metadata()?.modified()?).unwrap_or_default();
            found.push((age, entry.file_name().to_string_lossy().into_owned(), entry.metadata()?.len()));
        }
        let mut keep = keep.clone();
        if !is_low && statvfs(&self.folder).is_ok_and(|disk| disk.blocks_available() * disk.fragment_size() > ROOM) {
            let parts = keep.iter().flat_map(|bundle| self.parts_of(*bundle)).collect::<Vec<_>>();
            keep.extend(parts);
        }
        garbage(found, &keep, if is_low { 0 } else { KEPT_MOST.0 })
            .iter()
            .try_for_each(|name| fs::remove_file(self.folder.join(name)))
    }

    /// The layers of a bundle; none if the blob is something else.
    pub(crate) fn parts_of(&self, bundle: Digest) -> Vec<Digest> {
        let path = self.path(bundle);
        let may_be_image = fs::metadata(&path).is_ok_and(|file| file.len() <= LARGEST_OF_IMAGE);
        // A source is in another format.
        let parts = if may_be_image { saved_image::parts_of(&path).unwrap_or_default() } else { Vec::new() };
        parts.into_iter().chain(super::layers::of(&path).unwrap_or_default()).map(|part| part.digest).collect()
    }
}

/// Blobs that are on their way to this host.
pub(crate) struct Announced<'a> {
    coming: &'a watch::Sender<Vec<Digest>>,
    digests: Vec<Digest>,
}

impl Drop for Announced<'_> {
    fn drop(&mut self) {
        self.coming.send_modify(|coming| {
            for digest in &self.digests {
                coming.iter().position(|other| other == digest).map(|at| coming.swap_remove(at));
            }
        });
    }
}

/// Selects the files to remove from `found`, which has the age, name and size of each. Keeps `kept_most` bytes of the unneeded ones.
fn garbage(mut found: Vec<(Duration, String, u64)>, keep: &BTreeSet<Digest>, kept_most: u64) -> Vec<String> {
    found.sort();
    let mut kept = 0;
    let mut is_garbage = |age: Duration, name: &str, size: u64| match name.parse::<Digest>() {
        Ok(digest) if keep.contains(&digest) => false,
        Ok(_) => {
            kept += size;
            age > IN_USE && (kept > kept_most || age > KEPT_FOR)
        }
        // An incomplete file, which may still be in transfer.
        Err(_) => age > KEPT_FOR,
    };
    found.into_iter().filter(|(age, name, size)| is_garbage(*age, name, *size)).map(|(_, name, _)| name).collect()
}

fn has(path: &Path, blob: BlobRef) -> bool {
    fs::metadata(path).is_ok_and(|found| found.len() == blob.size.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_unneeded_blobs_are_kept_for_an_hour() {
        let digest = |n: u8| Digest([n; 32]);
        let blob = |minutes: u64, n: u8| (Duration::from_secs(60 * minutes), digest(n).to_string(), 10);
        let part = |minutes: u64| (Duration::from_secs(60 * minutes), format!(".part-{minutes}"), 10);
        let found = vec![
            blob(500, 1),
            blob(90, 2),
            blob(5, 3),
            blob(4, 4),
            blob(3, 5),
            blob(2, 6),
            blob(0, 7),
            part(30),
            part(70),
        ];
        let removed = garbage(found, &BTreeSet::from([digest(1)]), 30);
        assert_eq!(removed, [digest(4).to_string(), digest(3).to_string(), ".part-70".into(), digest(2).to_string()]);
        let young: Vec<_> = (0..9).map(|n| blob(0, n)).collect();
        assert!(garbage(young, &BTreeSet::new(), 0).is_empty(), "in use");
    }
}
