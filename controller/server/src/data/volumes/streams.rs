//! Reads, writes and deletes snapshots, on hosts and in the backup target alike.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use pontoon_backup::seal::SecretString;
use pontoon_core::State;
use pontoon_model::{AppName, Digest, Location, Place, VolumeSnapshot};
use pontoon_proto::Transfer;
use sha2::{Digest as _, Sha256};

use super::Copier;
use crate::data::backup::Target;
use crate::sessions::send_to_host;

pub(super) type Data = BoxStream<'static, io::Result<Bytes>>;

impl Copier {
    /// Returns the digest and the size of what was stored. `expected` is an estimate of that size.
    pub(super) async fn store(
        &self,
        Location { place, path }: &Location,
        data: Data,
        expected: u64,
    ) -> io::Result<(Digest, u64)> {
        let (data, sum) = summed(data);
        match place {
            Place::Host(host) => {
                send_to_host(
                    data,
                    self.tunnels.open(host, Transfer::Store { folder: path.clone(), decompress: false }).await?,
                )
                .await?;
            }
            Place::Storage(url) => {
                let (target, passphrase) = self.target(url)?;
                target.write(path, data, expected, passphrase).await?;
            }
        }
        Ok(sum())
    }

    pub(super) async fn open(&self, Location { place, path }: &Location) -> io::Result<Data> {
        Ok(match place {
            Place::Host(host) => self.tunnels.open(host, Transfer::Read { folder: path.clone() }).await?.into_bytes(),
            Place::Storage(url) => {
                let (target, passphrase) = self.target(url)?;
                target.decrypted(path, passphrase).await?.boxed()
            }
        })
    }

    /// Ends with an error unless it is exactly what was stored.
    pub(super) async fn read(&self, snapshot: &VolumeSnapshot) -> io::Result<Data> {
        let Location { place, path } = &snapshot.location;
        let data = self.open(&snapshot.location).await?;
        let ((data, sum), expected) = (summed(data), (snapshot.digest, snapshot.size));
        let check =
            async move { if sum() == expected { Ok(Bytes::new()) } else { Err(io::Error::other("it is damaged")) } };
        let context = format!("cannot read the snapshot {path} from {place}");
        Ok(data
            .chain(stream::once(check))
            .map_err(move |error| io::Error::new(error.kind(), format!("{context}: {error}")))
            .boxed())
    }

    pub(crate) async fn delete(&self, location @ Location { place, path }: &Location) -> io::Result<()> {
        match place {
            Place::Host(host) => {
                drain(self.tunnels.open(host, Transfer::Delete { folder: path.clone() }).await?.into_bytes()).await
            }
            Place::Storage(url) if location.is_repository() => {
                self.target(url)?.0.remove_folder(path).await.map_err(io::Error::other)
            }
            Place::Storage(url) => self.target(url)?.0.remove(path).await.map_err(io::Error::other),
        }
    }

    pub(super) fn target(&self, url: &str) -> io::Result<(Target, SecretString)> {
        let row =
            self.feed.look(|state| state.backups().filter(|row| row.target.url == url).cloned()).ok_or_else(|| {
                io::Error::other(format!(
                    "{url} is no longer the backup target; set it again with `pontoon backup set`"
                ))
            })?;
        Target::with_passphrase(&row.target, &self.sealing).map_err(io::Error::other)
    }
}

/// The folder in the backup target to which this cluster writes the copies of an app.
pub(super) fn storage_folder(state: &State, app: &AppName) -> String {
    storage_folder_of(state, &state.backup_writer().folder, app)
}

/// The same for the cluster with the folder `writer`, which may be a predecessor.
pub(super) fn storage_folder_of(state: &State, writer: &str, app: &AppName) -> String {
    let cluster = state.trust().founding().map(|founding| founding.cluster.as_str()).unwrap_or_default();
    let separator = if writer.is_empty() { "" } else { "/" };
    format!("{writer}{separator}{cluster}-volumes/{app}")
}

pub(super) async fn drain(mut data: Data) -> io::Result<()> {
    while data.try_next().await?.is_some() {}
    Ok(())
}

/// The same data, and a function that returns the digest and size of what has passed.
fn summed(data: Data) -> (Data, impl Fn() -> (Digest, u64)) {
    let sum = Arc::new(Mutex::new((Sha256::new(), 0)));
    let adding = Arc::clone(&sum);
    let data = data.inspect_ok(move |bytes| {
        let (hash, size) = &mut *adding.lock().unwrap_or_else(PoisonError::into_inner);
        hash.update(bytes);
        *size += bytes.len() as u64;
    });
    (data.boxed(), move || {
        let (hash, size) = sum.lock().unwrap_or_else(PoisonError::into_inner).clone();
        (Digest(hash.finalize().into()), size)
    })
}
