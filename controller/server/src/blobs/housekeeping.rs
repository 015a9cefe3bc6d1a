//! Background tasks: fetch blobs that the state refers to and this controller lacks, and delete those that it no longer
//! refers to.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use pontoon_core::State;
use pontoon_kit::{Backoff, CancellationToken};
use pontoon_model::Digest;
use tokio::sync::watch;

use super::{BlobError, BlobStore, Fetcher};
use pontoon_consensus::{Leadership, Reads, StateFeed};

/// How often the state is checked for missing blobs. Once a second is enough, since a majority already has them.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// First and longest pause after a failed fetch.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// How often garbage is collected.
const COLLECT_EVERY: Duration = Duration::from_secs(2 * 60);
/// Age at which a blob is deleted that was never referred to: an upload or a build's push may take this long until it
/// is.
const KEEP_GARBAGE: Duration = Duration::from_secs(60 * 60);
/// Age at which a blob is deleted that is no longer referred to: the same source may be about to be built again.
const KEEP_DROPPED: Duration = Duration::from_secs(5 * 60);

/// The blobs that `state` refers to and `store` lacks.
pub async fn missing(store: &BlobStore, state: &State) -> Vec<Digest> {
    let wanted: BTreeSet<Digest> = state.blobs().map(|blob| blob.digest).collect();
    let mut missing = Vec::new();
    for digest in wanted {
        if store.size(&digest).await.is_none() {
            missing.push(digest);
        }
    }
    missing
}

/// Returns when `store` has every blob that the cluster's state refers to at or after the time of the call. A
/// controller must have them before it counts towards the majority that stores each blob.
pub async fn complete(store: BlobStore, feed: StateFeed, reads: Reads) {
    loop {
        if let Ok(index) = reads.index().await
            && missing(&store, &*feed.at(index).await).await.is_empty()
        {
            return;
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// Fetches missing blobs until `shutdown`.
pub async fn fetch_missing(fetcher: Fetcher, store: BlobStore, mut feed: StateFeed, shutdown: CancellationToken) {
    let mut backoff = Backoff::new(RETRY.0, RETRY.1);
    let mut state = feed.snapshot();
    let work = async {
        loop {
            let wanted: BTreeSet<Digest> = state.blobs().map(|blob| blob.digest).collect();
            let mut failed = false;
            for digest in wanted {
                if store.size(&digest).await.is_some() {
                    continue;
                }
                match fetcher.ensure(&digest).await {
                    Ok(()) => tracing::info!(%digest, "fetched a blob"),
                    Err(error) => {
                        failed = true;
                        tracing::warn!(%error, "could not fetch a missing blob; trying again");
                    }
                }
            }
            if failed {
                tokio::time::sleep(backoff.wait()).await;
                state = feed.snapshot();
            } else {
                backoff.reset();
                tokio::time::sleep(CHECK_EVERY).await;
                state = feed.changed().await;
            }
        }
    };
    tokio::select! {
        () = work => {}
        () = shutdown.cancelled() => {}
    }
}

/// Deletes unreferenced blobs until `shutdown`.
pub async fn collect_garbage(
    store: BlobStore,
    feed: StateFeed,
    leadership: watch::Receiver<Leadership>,
    shutdown: CancellationToken,
) {
    let mut referred = BTreeSet::new();
    loop {
        referred.extend(feed.snapshot().blobs().map(|blob| blob.digest));
        tokio::select! {
            () = tokio::time::sleep(COLLECT_EVERY) => {}
            () = shutdown.cancelled() => return,
        }
        // A controller without contact to the others may not know the newest references.
        let connected = {
            let now = leadership.borrow();
            now.leader.is_some() && now.since.elapsed() > COLLECT_EVERY
        };
        if !connected {
            continue;
        }
        let wanted = feed.look(|state| state.kept_blobs());
        let (store, mut before) = (store.clone(), std::mem::take(&mut referred));
        let collect =
            move || collect_once(&store, &wanted, &mut before, SystemTime::now()).map(|count| (count, before));
        match pontoon_kit::spawn_blocking(collect).await {
            Ok(Ok((count, still))) => {
                referred = still;
                if count > 0 {
                    tracing::info!(count, "deleted unreferenced blobs");
                }
            }
            Ok(Err(error)) => tracing::warn!(%error, "cannot delete unreferenced blobs"),
            Err(error) => tracing::warn!(%error, "blob garbage collection panicked"),
        }
    }
}

/// Deletes old blobs that are not `wanted`, and earlier those that were `referred` to before. Removes from `referred`
/// what is no longer stored.
fn collect_once(
    store: &BlobStore,
    wanted: &BTreeSet<Digest>,
    referred: &mut BTreeSet<Digest>,
    now: SystemTime,
) -> Result<u64, BlobError> {
    let (mut count, mut held) = (0, BTreeSet::new());
    for (digest, held_at) in store.list()? {
        let keep = if referred.contains(&digest) { KEEP_DROPPED } else { KEEP_GARBAGE };
        let old = now.duration_since(held_at).is_ok_and(|age| age > keep);
        if old && !wanted.contains(&digest) {
            store.remove(&digest)?;
            count += 1;
        } else {
            held.insert(digest);
        }
    }
    referred.retain(|digest| held.contains(digest));
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pontoon_model::MemoryBytes;

    #[tokio::test]
    async fn only_old_blobs_that_nothing_refers_to_are_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let store = BlobStore::open(folder.path()).unwrap();
        for text in ["wanted", "garbage", "dropped"] {
            let mut incoming = store.begin(MemoryBytes::mib(1)).await.unwrap();
            incoming.write(text.as_bytes()).await.unwrap();
            incoming.keep(None).await.unwrap();
        }
        let wanted = BTreeSet::from([Digest::of(b"wanted")]);
        let mut referred = [&b"wanted"[..], b"dropped", b"not here"].map(Digest::of).into();
        let now = SystemTime::now();
        let mut collect = |later| collect_once(&store, &wanted, &mut referred, now + later).unwrap();
        assert_eq!(collect(Duration::ZERO), 0, "young");
        assert_eq!(collect(KEEP_DROPPED * 2), 1);
        assert_eq!(store.list().unwrap().len(), 2, "what was never referred to may be on its way");
        assert_eq!(collect(KEEP_GARBAGE * 2), 1);
        assert_eq!(referred, wanted);
        assert_eq!(store.list().unwrap().into_iter().map(|row| row.0).collect::<BTreeSet<_>>(), wanted);
    }
}
