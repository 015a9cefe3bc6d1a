//! Where the cluster stores its own backups: a folder, a bucket of an S3-compatible store, or a folder on an SFTP server.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use object_store::buffered::BufWriter;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};
use pontoon_backup::seal::{SecretString, open_from, seal_with_random};
use pontoon_backup::{Contents, verify};
use pontoon_kit::{CancellationToken, clock};
use pontoon_model::{BackupTarget, MemoryBytes, SecretPlace, StoredBackup, Timestamp};
use pontoon_proto::blobs::PART_BYTES;
use tokio::io::AsyncWriteExt as _;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::bucket::{Bucket, Deleted, message_in};
use super::sftp::{self, Sftp};
use super::{Access, TargetError, latest};
use crate::causes::with_causes;
use crate::sealing::{SealError, SealingKeys, WithToken};

pub(super) const S3: &str = "s3://";
/// The end of each backup's name.
pub const SUFFIX: &str = ".backup";
/// What is sent or read at once, unless a file needs larger parts.
const PART: usize = 10 * 1024 * 1024;
/// An upload keeps three parts in memory.
const LARGEST_PART: usize = 64 * 1024 * 1024;
/// S3 accepts 10,000 parts; the rest is left for what encryption adds.
const MAX_PARTS: u64 = 9_990;
/// Parts on their way at once; each takes memory.
const PARTS_AT_ONCE: usize = 2;

/// A folder or bucket for backups.
#[derive(Clone)]
pub struct Target {
    pub(super) store: Arc<dyn ObjectStore>,
    kind: Kind,
    folder: Path,
    url: String,
    /// How many levels it is below the target of the settings.
    depth: usize,
}

#[derive(Clone)]
enum Kind {
    Folder,
    Bucket(Bucket),
    Sftp(Sftp),
}

/// A backup in a target.
pub struct Found {
    pub folder: Target,
    pub name: String,
    /// Whether it is the latest state, whose [`Bundles`](super::Bundles) are beside it.
    pub is_latest: bool,
}

impl Target {
    /// The one of the cluster's settings, and its passphrase.
    pub(crate) fn with_passphrase(
        target: &BackupTarget,
        keys: &SealingKeys,
    ) -> Result<(Self, SecretString), TargetError> {
        let opened = Self::of(target, keys).map_err(|error| TargetError::local(&error))??;
        let passphrase = keys.open_one(&SecretPlace::Backups, &target.passphrase);
        Ok((opened, passphrase.map_err(|error| TargetError::local(&error))?.into()))
    }

    /// The one of the cluster's settings.
    pub(crate) fn of(target: &BackupTarget, sealing: &SealingKeys) -> Result<Result<Self, TargetError>, SealError> {
        Ok(Self::open(&target.url, &Self::access(target, sealing)?))
    }

    pub(super) fn access(target: &BackupTarget, sealing: &SealingKeys) -> Result<Access, SealError> {
        let secret_key =
            target.secret_key.as_ref().map(|key| sealing.open_one(&SecretPlace::Backups, key)).transpose()?;
        let (endpoint, region) = (target.endpoint.clone(), target.region.clone());
        let (secret_key, session_token) =
            secret_key.map(WithToken::from_text).map_or((None, None), |key| (Some(key.secret), key.token));
        let (access_key, host_key) = (target.access_key.clone(), target.host_key.clone());
        Ok(Access { endpoint, region, access_key, secret_key, session_token, host_key })
    }

    /// Does not connect yet, but a folder must exist: it may be a disk that is not mounted.
    pub fn open(url: &str, access: &Access) -> Result<Self, TargetError> {
        let refused = |why| TargetError::Refused(format!("{url} cannot be used: {why}"));
        let mut folder = Path::default();
        let (store, kind): (Arc<dyn ObjectStore>, _) = if let Some(rest) = url.strip_prefix(S3) {
            let (bucket, within) = rest.split_once('/').unwrap_or((rest, ""));
            folder = Path::parse(within.trim_end_matches('/'))
                .map_err(|error| TargetError::Refused(format!("{url:?} is not a valid bucket folder: {error}")))?;
            let bucket = Bucket::open(bucket, access).map_err(refused)?;
            (Arc::new(bucket.store.clone()), Kind::Bucket(bucket))
        } else if url.starts_with(sftp::SCHEME) {
            // The URL may have a password.
            let sftp = Sftp::open(url, access)
                .map_err(|why| TargetError::Refused(format!("the SFTP server cannot be used: {why}")))?;
            (Arc::new(sftp.clone()), Kind::Sftp(sftp))
        } else {
            (Arc::new(open_folder(url)?), Kind::Folder)
        };
        Ok(Self { store, kind, folder, url: url.to_owned(), depth: 0 })
    }

    /// The key that an SFTP server shows; `None` for other targets.
    pub async fn host_key(&self) -> Result<Option<String>, TargetError> {
        let Kind::Sftp(sftp) = &self.kind else { return Ok(None) };
        sftp.host_key().await.map(Some).map_err(|error| self.explain(&error))
    }

    /// Writes a small file, reads it and deletes it.
    pub async fn check(&self) -> Result<Deleted, TargetError> {
        let path = self.folder.clone().join(format!("pontoon-{:016x}.tmp", rand::random::<u64>()));
        self.store.put(&path, Bytes::from_static(b"pontoon").into()).await.map_err(|error| self.explain(&error))?;
        let read = async { self.store.get(&path).await?.bytes().await }.await;
        let deleted = self.delete(&path).await;
        if *read.map_err(|error| self.explain(&error))? != *b"pontoon" {
            return Err(TargetError::Content(format!("{} returns different data than was stored there", self.url)));
        }
        deleted
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// A folder in this one, which need not exist yet.
    pub(super) fn below(&self, name: &str) -> Self {
        let url = format!("{}/{name}", self.url.trim_end_matches('/'));
        Self { folder: self.path(name), url, depth: self.depth + 1, ..self.clone() }
    }

    /// Where the cluster with this [`pontoon_model::BackupWriter::folder`] writes.
    pub(super) fn place_of(&self, writer: &str) -> Self {
        if writer.is_empty() { self.clone() } else { self.below(writer) }
    }

    /// The names of the folders in this one.
    pub(super) async fn folders(&self) -> Result<Vec<String>, TargetError> {
        let listed = self.store.list_with_delimiter(Some(&self.folder)).await;
        let folders = listed.map_err(|error| self.explain(&error))?.common_prefixes;
        Ok(folders.iter().filter_map(|folder| Some(folder.filename()?.to_owned())).collect())
    }

    /// Names and sizes, without those in other folders.
    pub(super) async fn files(&self) -> Result<Vec<(String, u64)>, TargetError> {
        let listed = self.store.list_with_delimiter(Some(&self.folder)).await;
        let files = listed.map_err(|error| self.explain(&error))?.objects.into_iter();
        Ok(files.filter_map(|file| Some((file.location.filename()?.to_owned(), file.size))).collect())
    }

    /// The backups there, oldest first; with `cluster`, only those of that cluster.
    pub async fn list(&self, cluster: Option<&str>) -> Result<Vec<StoredBackup>, TargetError> {
        let backup = |(name, size): (String, u64)| {
            let (of, at) = parse_name(&name)?;
            cluster.is_none_or(|cluster| cluster == of).then_some(StoredBackup { at, size, name })
        };
        let mut found: Vec<_> = self.files().await?.into_iter().filter_map(backup).collect();
        found.sort_by_key(|backup| backup.at);
        Ok(found)
    }

    /// The newest backup of `cluster` there, which may be its latest state.
    pub(super) async fn newest(&self, cluster: &str) -> Result<Option<Found>, TargetError> {
        let Some(scheduled) = self.list(Some(cluster)).await?.pop() else { return Ok(None) };
        let folder = latest::folder(self, cluster);
        Ok(Some(match folder.list(Some(cluster)).await?.pop().filter(|latest| latest.at > scheduled.at) {
            Some(latest) => Found { folder, name: latest.name, is_latest: true },
            None => Found { folder: self.clone(), name: scheduled.name, is_latest: false },
        }))
    }

    /// Stores a small file as it is.
    pub(super) async fn put(&self, name: &str, content: Bytes) -> Result<(), TargetError> {
        self.store.put(&self.path(name), content.into()).await.map_err(|error| self.explain(&error))?;
        self.sync(name).await.map_err(|error| TargetError::Refused(format!("{} cannot be used: {error}", self.url)))
    }

    /// What [`Self::put`] has stored; `None` if there is no such file.
    pub(super) async fn get(&self, name: &str) -> Result<Option<Bytes>, TargetError> {
        match async { self.store.get(&self.path(name)).await?.bytes().await }.await {
            Ok(content) => Ok(Some(content)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.explain(&error)),
        }
    }

    /// Stores a backup under the name that it gets for `at`, encrypted.
    pub async fn store(
        &self,
        cluster: &str,
        at: Timestamp,
        bytes: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
        passphrase: SecretString,
    ) -> Result<StoredBackup, TargetError> {
        let name = name_of(cluster, at);
        let size = self.write(&name, bytes, 0, passphrase).await?;
        Ok(StoredBackup { name, at, size })
    }

    /// Stores an encrypted file, and returns its size. `expected` is an estimate of that in bytes, or 0.
    pub(crate) async fn write(
        &self,
        name: &str,
        bytes: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
        expected: u64,
        passphrase: SecretString,
    ) -> Result<u64, TargetError> {
        let path = self.path(name);
        let (part, bytes) = match self.kind {
            Kind::Bucket(_) => (part_size(expected), within_parts(bytes, part_size(expected)).boxed()),
            Kind::Folder | Kind::Sftp(_) => (PART, bytes.boxed()),
        };
        // The thread outlives this future, and must not go on copying without it.
        let abandoned = CancellationToken::new();
        let _guard = abandoned.clone().drop_guard();
        let bytes = bytes
            .map(move |part| if abandoned.is_cancelled() { Err(io::Error::other("it was cancelled")) } else { part });
        let writer = BufWriter::with_capacity(self.store.clone(), path.clone(), part);
        let writer = writer.with_max_concurrency(PARTS_AT_ONCE);
        let copying = pontoon_kit::spawn_blocking(move || {
            let mut writer = SyncIoBridge::new(writer);
            let mut bytes = SyncIoBridge::new(StreamReader::new(Box::pin(bytes)));
            let copied = (|| {
                let mut sealed = seal_with_random(&mut writer, passphrase)?;
                io::copy(&mut bytes, &mut sealed)?;
                sealed.finish().map(drop)
            })();
            (copied, writer.into_inner())
        });
        let (copied, mut writer) = copying.await.map_err(|error| TargetError::local(&error))?;
        let stored = match copied {
            Ok(()) => writer.shutdown().await,
            Err(error) => {
                // What is left of it costs money in some stores.
                if let Err(error) = writer.abort().await {
                    tracing::warn!(%error, "the parts of an unfinished backup could not be removed from {}", self.url);
                }
                Err(error)
            }
        };
        stored.map_err(|error| {
            let message = format!("nothing was stored in {}: {}", self.url, reason(&error));
            match error.get_ref().and_then(|cause| cause.downcast_ref()) {
                Some(cause) => self.classified(cause, message),
                None => TargetError::Local(message),
            }
        })?;
        self.sync(name).await.map_err(|error| TargetError::Refused(format!("{} cannot be used: {error}", self.url)))?;
        Ok(self.store.head(&path).await.map_err(|error| self.explain(&error))?.size)
    }

    /// The content of a file that [`Self::write`] has stored.
    pub(crate) async fn decrypted(
        &self,
        name: &str,
        passphrase: SecretString,
    ) -> Result<ReceiverStream<io::Result<Bytes>>, TargetError> {
        let (file, (sender, parts)) = (self.read(name).await?, mpsc::channel(2));
        pontoon_kit::spawn_blocking(move || {
            let copy = || {
                let mut opened = open_from(file, passphrase).map_err(|error| io::Error::other(reason(&error)))?;
                loop {
                    let mut part = Vec::with_capacity(PART_BYTES);
                    if (&mut opened).take(PART_BYTES as u64).read_to_end(&mut part)? == 0
                        || sender.blocking_send(Ok(part.into())).is_err()
                    {
                        return Ok(());
                    }
                }
            };
            if let Err(error) = copy() {
                // Fails only if the reader has gone.
                let _ = sender.blocking_send(Err(error));
            }
        });
        Ok(ReceiverStream::new(parts))
    }

    /// Whether the passphrase opens a file that [`Self::write`] has stored. Only its header is read.
    pub(super) async fn opens(&self, name: &str, passphrase: SecretString) -> Result<bool, TargetError> {
        /// Several times the header of a file with one passphrase.
        const HEADER_BYTES: u64 = 1024;
        let path = self.path(name);
        let size = self.store.head(&path).await.map_err(|error| self.explain(&error))?.size;
        if size == 0 {
            return Ok(false);
        }
        let header =
            self.store.get_range(&path, 0..size.min(HEADER_BYTES)).await.map_err(|error| self.explain(&error))?;
        let opening = pontoon_kit::spawn_blocking(move || open_from(&header[..], passphrase).is_ok());
        opening.await.map_err(|error| TargetError::local(&error))
    }

    /// Reads a whole backup and checks it.
    pub async fn verify(&self, name: &str, passphrase: SecretString) -> Result<Contents, TargetError> {
        let file = self.read(name).await?;
        let reading = pontoon_kit::spawn_blocking(move || {
            let opened = open_from(file, passphrase).map_err(|error| reason(&error))?;
            verify(opened).map_err(|error| reason(&error))
        });
        let read = reading.await.map_err(|error| TargetError::local(&error))?;
        read.map_err(|error| {
            TargetError::Content(format!("the backup {name} in {} cannot be read back: {error}", self.url))
        })
    }

    /// A reader for threads that run no async code.
    pub async fn read(&self, name: &str) -> Result<impl Read + Send + use<>, TargetError> {
        let (store, path) = (self.store.clone(), self.path(name));
        let size = store.head(&path).await.map_err(|error| self.explain(&error))?.size;
        // In parts, because the timeout of a request includes its whole body.
        let part = move |from: u64| {
            let (store, path) = (store.clone(), path.clone());
            async move { store.get_range(&path, from..size.min(from + PART as u64)).await }
        };
        let bytes = stream::iter((0..size).step_by(PART)).then(part).map_err(io::Error::other).boxed();
        Ok(SyncIoBridge::new_with_handle(StreamReader::new(bytes), Handle::current()))
    }

    /// Flushes a file of a folder to its disk, with the folders above it. The library does not.
    pub(super) async fn sync(&self, name: &str) -> io::Result<()> {
        let (path, depth) = (std::path::Path::new(&self.url).join(name), self.depth + name.split('/').count());
        let syncing =
            move || path.ancestors().take(depth + 1).try_for_each(|path| std::fs::File::open(path)?.sync_all());
        if matches!(self.kind, Kind::Folder) { pontoon_kit::spawn_blocking(syncing).await? } else { Ok(()) }
    }

    pub async fn remove(&self, name: &str) -> Result<(), TargetError> {
        self.delete(&self.path(name)).await.map(drop)
    }

    pub(super) async fn delete(&self, path: &Path) -> Result<Deleted, TargetError> {
        if let Kind::Bucket(bucket) = &self.kind {
            return bucket.delete(path).await.map_err(|error| error.within(&format!("{} cannot be used", self.url)));
        }
        match self.store.delete(path).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(Deleted::Gone),
            Err(error) => Err(self.explain(&error)),
        }
    }

    pub(super) fn path(&self, name: &str) -> Path {
        name.split('/').fold(self.folder.clone(), Path::join)
    }

    pub(super) fn explain(&self, error: &object_store::Error) -> TargetError {
        self.classified(error, format!("{} cannot be used: {}", self.url, reason(error)))
    }

    fn classified(&self, error: &object_store::Error, message: String) -> TargetError {
        match error {
            object_store::Error::NotFound { .. } => TargetError::Content(message),
            // The library has no variant for timeouts and for the errors of a server. Those of a folder do not pass by themselves.
            object_store::Error::Generic { .. } if !matches!(self.kind, Kind::Folder) => {
                TargetError::Unavailable(message)
            }
            _ => TargetError::Refused(message),
        }
    }
}

fn open_folder(path: &str) -> Result<LocalFileSystem, TargetError> {
    let refused = |why| Err(TargetError::Refused(why));
    if !path.starts_with('/') {
        return refused(format!(
            "{path:?} is neither an absolute folder path nor {S3}BUCKET/FOLDER nor {}USER@HOST/FOLDER",
            sftp::SCHEME
        ));
    }
    if !std::path::Path::new(path).is_dir() {
        return refused(format!("there is no folder {path} on this controller; create it there, or mount its disk"));
    }
    match LocalFileSystem::new_with_prefix(path) {
        Ok(store) => Ok(store.with_automatic_cleanup(true)),
        Err(error) => refused(format!("the folder {path} cannot be used: {}", reason(&error))),
    }
}

/// The size of parts that leaves room for one and a half times `expected` bytes. It cannot grow during an upload: R2
/// wants equal parts.
fn part_size(expected: u64) -> usize {
    let needed = expected.saturating_add(expected / 2).div_ceil(MAX_PARTS);
    needed.clamp(PART as u64, LARGEST_PART as u64) as usize
}

/// Fails as soon as `bytes` would need more parts than a bucket accepts.
fn within_parts(bytes: impl Stream<Item = io::Result<Bytes>>, part: usize) -> impl Stream<Item = io::Result<Bytes>> {
    let (limit, mut size) = (part as u64 * MAX_PARTS, 0);
    bytes.map(move |bytes| {
        size += bytes.as_ref().map_or(0, |bytes| bytes.len() as u64);
        if size > limit {
            return Err(io::Error::other(format!(
                "it is larger than {}, the limit of this upload to a bucket; use a folder as the backup target",
                MemoryBytes(limit)
            )));
        }
        bytes
    })
}

/// What is wrong, without the library's own words around it.
fn reason(error: &(dyn std::error::Error + 'static)) -> String {
    let text = with_causes(error);
    if let Some(message) = message_in(&text) {
        return message;
    }
    if let Some((_, ours)) =
        ["Generic SFTP error: ", "Operation not supported: "].iter().find_map(|theirs| text.split_once(theirs))
    {
        return ours.to_owned();
    }
    // `Generic S3 error: Error performing PUT URL in 1s, after 4 retries - HTTP error: …`
    let after = text.split_once("Error performing").and_then(|(_, rest)| rest.split_once(" - "));
    after.map_or_else(|| text.clone(), |(_, why)| why.to_owned())
}

fn name_of(cluster: &str, at: Timestamp) -> String {
    let time = clock::rfc3339(at.0 / 1000).replace([':', '-'], "");
    format!("{cluster}-{time}{SUFFIX}")
}

/// The cluster and time in a backup's name.
pub(super) fn parse_name(name: &str) -> Option<(&str, Timestamp)> {
    let (cluster, time) = name.strip_suffix(SUFFIX)?.rsplit_once('-')?;
    let (day, of_day) = time.split_once('T').filter(|(day, _)| day.len() == 8 && day.is_ascii())?;
    let of_day = of_day.strip_suffix('Z').filter(|text| text.len() == 6 && text.is_ascii())?;
    let time =
        format!("{}-{}-{}T{}:{}:{}Z", &day[..4], &day[4..6], &day[6..], &of_day[..2], &of_day[2..4], &of_day[4..]);
    Some((cluster, Timestamp(clock::parse_rfc3339(&time)?)))
}

const DAY: u64 = 24 * 3600 * 1000;

/// Backups that are no longer needed, given all of them, oldest first. Of the last day all stay, of the last week one for each
/// day, of the last month one for each week, and of the last year one for each month.
pub fn superfluous(all: &[StoredBackup], now: Timestamp) -> Vec<&StoredBackup> {
    let mut kept = BTreeSet::new();
    let mut superfluous = Vec::new();
    for backup in all.iter().rev() {
        let age = now.0.saturating_sub(backup.at.0) / DAY;
        let length = match age {
            0 => continue,
            1..7 => 1,
            7..31 => 7,
            31..366 => 30,
            _ => {
                superfluous.push(backup);
                continue;
            }
        };
        if !kept.insert((length, backup.at.0 / (length * DAY))) {
            superfluous.push(backup);
        }
    }
    superfluous
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_says_whose_backup_it_is_and_when_it_was_made() {
        let at = Timestamp(1_766_346_855_000);
        let name = name_of("my-home", at);
        assert_eq!(name, "my-home-20251221T195415Z.backup");
        assert_eq!(parse_name(&name), Some(("my-home", at)));
        for other in ["a.backup", "my-home-20251221T195415Z", "a-b.backup", "x-2025é221T195415Z.backup", "notes.txt"] {
            assert_eq!(parse_name(other), None, "{other}");
        }
    }

    #[tokio::test]
    async fn parts_are_large_enough_for_the_expected_size_and_an_upload_stops_at_their_limit() {
        const GIB: u64 = 1024 * 1024 * 1024;
        let mebibyte = Bytes::from(vec![0; 1024 * 1024]);
        let upload = async |expected: u64, size: u64| {
            let bytes = stream::repeat_with(|| Ok(mebibyte.clone())).take((size / 1024 / 1024) as usize);
            within_parts(bytes, part_size(expected)).try_for_each(async |_| Ok(())).await
        };
        assert_eq!((part_size(0), part_size(GIB), part_size(u64::MAX)), (PART, PART, LARGEST_PART));
        upload(0, 97 * GIB).await.unwrap();
        upload(150 * GIB, 200 * GIB).await.unwrap();
        let error = upload(0, 98 * GIB).await.unwrap_err().to_string();
        assert!(error.contains("the limit of this upload"), "{error}");
    }

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Said(&'static str);

    #[test]
    fn people_read_what_the_store_said() {
        let refused = "Generic S3 error: Error performing PUT http://h/b in 1s, after 4 retries - HTTP error: refused";
        let missing = "x: <Error><Code>NoSuchBucket</Code><Message>The bucket does not exist</Message></Error>";
        assert_eq!(reason(&Said(refused)), "HTTP error: refused");
        assert_eq!(reason(&Said(missing)), "The bucket does not exist");
        assert_eq!(reason(&Said("<Message>The server&#39;s time differs.</Message>")), "The server's time differs");
        assert_eq!(reason(&Said("the disk is full")), "the disk is full");
    }

    #[test]
    fn old_backups_are_thinned_out_and_the_newest_stay() {
        let start = Timestamp(20_000 * DAY);
        let mut all: Vec<StoredBackup> = Vec::new();
        // Two years of a backup every six hours, thinned after each.
        for quarter in 0..2 * 365 * 4 {
            let at = Timestamp(start.0 + quarter * DAY / 4);
            all.push(StoredBackup { name: quarter.to_string(), at, size: 1 });
            let gone: Vec<String> = superfluous(&all, at).into_iter().map(|backup| backup.name.clone()).collect();
            all.retain(|backup| !gone.contains(&backup.name));
        }
        let now = all.last().unwrap().at;
        let within = |days: u64| all.iter().filter(|backup| now.0 - backup.at.0 < days * DAY).count();
        assert_eq!([1, 7, 31, 366].map(within), [4, 10, 14, 26], "{all:?}");
        assert_eq!(all.len(), 26);
    }
}
