//! Creates, checks and prunes a repository, before each snapshot.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use aes256ctr_poly1305aes::Aes256CtrPoly1305Aes;
use aes256ctr_poly1305aes::aead::Aead;
use bytes::Bytes;
use pontoon_model::{Digest, Timestamp};
use pontoon_proto::volumes::{Backup, FileKind, RepositoryFile, StoreRequest};
use rustic_core::jiff::Span;
use rustic_core::repofile::{IndexFile, KeyFile, MasterKey};
use rustic_core::{ConfigOptions, Credentials, KeyOptions, LimitOption, OpenStatus, PruneOptions, Repository};

use super::remote::{Remote, digest};
use super::{brief, repository};
use crate::host::new_folder::remove;

/// Every file of a repository is read once within this time, in milliseconds. All later snapshots would share a damaged chunk.
const VERIFIED_WITHIN: u64 = 30 * 24 * 3600 * 1000;
/// Several of each are in memory, so they are smaller than restic's.
const PACK_BYTES: u64 = 4 << 20;
const TREE_PACK_BYTES: u64 = 1 << 20;
/// A chunk has at least this size, and twice as much on average.
const CHUNK_BYTES: u64 = 256 << 10;
const LARGEST_CHUNK_BYTES: u64 = 2 << 20;
/// log2 of scrypt's work factor. The password is random, and the library's own factor takes 128 MB.
const LITTLE_WORK: u8 = 10;
/// Unused packs stay for this long, so that a restore or an export that is under way can still read them.
const UNUSED_HOURS: i64 = 1;
/// How much of the repository may be unused before packs are rewritten, in percent.
const MOST_UNUSED: u64 = 20;
/// A prune reads the lists of all snapshots, so it waits until one has expired for each this many that are kept.
const KEPT_FOR_EACH_PRUNED: usize = 4;

/// Returns its key. Unless the remote has failed, an error means that the repository is damaged.
pub(super) fn prepare(remote: &Arc<Remote>, password: &str, job: &Backup, cache: &Path) -> io::Result<MasterKey> {
    // Only for the space: each repository has its own folder in it. The library's threads of an interrupted job may still write there.
    if job.parent.is_none()
        && let Err(error) = remove(cache)
    {
        tracing::debug!(%error, "cannot remove the cache of an earlier repository");
    }
    let closed = repository(remote, cache).map_err(brief)?;
    if remote.files(FileKind::Config)?.is_empty() {
        return if job.parent.is_none() {
            create(closed, remote, password)
        } else {
            Err(io::Error::other("it was missing"))
        };
    }
    let open = closed.open(&Credentials::password(password)).map_err(brief)?;
    check(&open, remote, job)?;
    prune(&open, remote, job)?;
    Ok(open.key())
}

fn create(closed: Repository<()>, remote: &Remote, password: &str) -> io::Result<MasterKey> {
    // That of an interrupted attempt has the same password, but another key.
    for (id, _) in remote.files(FileKind::Key)? {
        remote.ask(StoreRequest::Remove(RepositoryFile { kind: FileKind::Key, id }), &[])?;
    }
    let key = MasterKey::new();
    let content = key_file(&key, password)?;
    remote.ask(StoreRequest::Write(RepositoryFile { kind: FileKind::Key, id: Digest::of(&content) }), &[content])?;
    let mut config = ConfigOptions::default();
    (config.set_datapack_size, config.set_datapack_growfactor) = (Some(bytesize::ByteSize(PACK_BYTES)), Some(0));
    (config.set_treepack_size, config.set_treepack_growfactor) = (Some(bytesize::ByteSize(TREE_PACK_BYTES)), Some(0));
    (config.set_chunk_min_size, config.set_chunk_size) =
        (Some(bytesize::ByteSize(CHUNK_BYTES)), Some(bytesize::ByteSize(CHUNK_BYTES)));
    config.set_chunk_max_size = Some(bytesize::ByteSize(LARGEST_CHUNK_BYTES));
    closed.init(&Credentials::Masterkey(key), &KeyOptions::default(), &config).map(|open| open.key()).map_err(brief)
}

/// As restic's design document describes it.
fn key_file(key: &MasterKey, password: &str) -> io::Result<Bytes> {
    let failed = |_| io::Error::other("cannot encrypt the key of the repository");
    let (salt, nonce): ([u8; 64], [u8; 16]) = (rand::random(), rand::random());
    let (r, p, mut derived) = (8, 1, [0; 64]);
    let params = scrypt::Params::new(LITTLE_WORK, r, p).map_err(io::Error::other)?;
    scrypt::scrypt(password.as_bytes(), &salt, &params, &mut derived).map_err(io::Error::other)?;
    let sealed = Aes256CtrPoly1305Aes::new(&derived.into())
        .encrypt(&nonce.into(), &serde_json::to_vec(key)?[..])
        .map_err(failed)?;
    let (data, salt, kdf) = ([&nonce[..], &sealed].concat(), salt.to_vec(), "scrypt".to_owned());
    let file = KeyFile { hostname: None, username: None, created: None, kdf, n: 1 << LITTLE_WORK, r, p, data, salt };
    Ok(serde_json::to_vec(&file)?.into())
}

/// Finds files that are missing, and verifies those whose turn it is.
fn check(open: &Repository<OpenStatus>, remote: &Remote, job: &Backup) -> io::Result<()> {
    let since = job.parent.map_or(job.at, |(_, at)| at);
    let mut sizes = HashMap::new();
    for kind in [FileKind::Key, FileKind::Snapshot, FileKind::Index, FileKind::Pack] {
        for (id, size) in remote.files(kind)? {
            sizes.insert(id, size);
            if is_due(id, since, job.at) {
                remote.ask(StoreRequest::Verify(RepositoryFile { kind, id }), &[])?;
            }
        }
    }
    let missing =
        |kind, id| io::Error::other(format!("its file {} is missing or cut off", RepositoryFile { kind, id }));
    if let Some(id) = job.keep.iter().find(|id| !sizes.contains_key(*id)) {
        return Err(missing(FileKind::Snapshot, *id));
    }
    let mut is_indexed = job.parent.is_none();
    for index in open.stream_files::<IndexFile>().map_err(brief)? {
        for pack in index.map_err(brief)?.1.packs {
            is_indexed = true;
            if sizes.get(&digest(&pack.id)) != Some(&pack.pack_size().into()) {
                return Err(missing(FileKind::Pack, digest(&pack.id)));
            }
        }
    }
    if is_indexed { Ok(()) } else { Err(io::Error::other("its index is missing")) }
}

/// Each file has its own moment in every period.
fn is_due(id: Digest, since: Timestamp, now: Timestamp) -> bool {
    let moment = id.0.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes)) % VERIFIED_WITHIN;
    (since.0 + moment) / VERIFIED_WITHIN < (now.0 + moment) / VERIFIED_WITHIN
}

fn prune(open: &Repository<OpenStatus>, remote: &Remote, job: &Backup) -> io::Result<()> {
    let mut unwanted = remote.files(FileKind::Snapshot)?;
    unwanted.retain(|(id, _)| !job.keep.contains(id));
    if unwanted.is_empty() || unwanted.len() * KEPT_FOR_EACH_PRUNED < job.keep.len() {
        return Ok(());
    }
    for (id, _) in unwanted {
        remote.ask(StoreRequest::Remove(RepositoryFile { kind: FileKind::Snapshot, id }), &[])?;
    }
    let mut options = PruneOptions::default();
    (options.keep_delete, options.max_unused) = (Span::new().hours(UNUSED_HOURS), LimitOption::Percentage(MOST_UNUSED));
    options.fast_repack = true;
    open.prune(&options, open.prune_plan(&options).map_err(brief)?).map_err(brief)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_is_verified_once_in_a_period_whatever_the_schedule() {
        for snapshots in [1, 30, 720] {
            let time = |number: u64| Timestamp(1_800_000_000_000 + number * VERIFIED_WITHIN / snapshots);
            for id in (0..50_u8).map(|number| Digest::of(&[number])) {
                assert_eq!((0..snapshots).filter(|number| is_due(id, time(*number), time(number + 1))).count(), 1);
            }
        }
    }
}
