//! Limits concurrent requests. Stale reads are not limited, since they wait for nothing.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use pontoon_model::AppName;
use tokio::sync::{Mutex, OwnedMutexGuard, Semaphore, SemaphorePermit};

use super::error::{ApiError, ApiResult};

/// Concurrent uploads: each may use 256 MiB of disk, and a core for its inspection.
const UPLOADS: usize = 4;
/// Concurrent changes: half the size of the leader's queue, so that a single busy controller refuses changes before
/// that queue is full. Each holds a connection and its command.
const CHANGES: usize = 2_048;
/// Concurrent event streams: each encodes all changes.
const STREAMS: usize = 256;

/// Concurrent backups: each reads the whole state and the blobs, and one uses all of a connection.
const BACKUPS: usize = 1;

/// Concurrent pushes: each has several processes, and may use 2 GiB of disk. They last until the release is live.
const PUSHES: usize = 8;

/// Concurrent fetches from connected repositories; further ones wait. Git needs about 100 MB for a large one.
const FETCHES: usize = 3;

/// Connected terminal sessions: each may hold 2 MiB of packets on a slow connection.
const TERMINALS: usize = 64;

/// Connections of `pontoon db proxy`: each has a tunnel, and may hold 1 MiB.
const CONNECTIONS: usize = 256;

/// The permits for each kind of request. Clones share them.
#[derive(Debug, Clone)]
pub struct Limits {
    pub(crate) uploads: Arc<Semaphore>,
    pub(crate) changes: Arc<Semaphore>,
    pub(crate) streams: Arc<Semaphore>,
    pub(crate) backups: Arc<Semaphore>,
    pub(crate) pushes: Arc<Semaphore>,
    pub(crate) fetches: Arc<Semaphore>,
    turns: Arc<Mutex<BTreeMap<AppName, Weak<Mutex<()>>>>>,
    pub(crate) terminals: Arc<Semaphore>,
    pub(crate) connections: Arc<Semaphore>,
}

impl Default for Limits {
    fn default() -> Self {
        let permits = |n| Arc::new(Semaphore::new(n));
        let (uploads, changes) = (permits(UPLOADS), permits(CHANGES));
        Self {
            uploads,
            changes,
            streams: permits(STREAMS),
            backups: permits(BACKUPS),
            pushes: permits(PUSHES),
            fetches: permits(FETCHES),
            turns: Arc::default(),
            terminals: permits(TERMINALS),
            connections: permits(CONNECTIONS),
        }
    }
}

impl Limits {
    /// Waits until no other webhook starts a deploy of this app on this controller.
    pub(crate) async fn turn_of(&self, app: &AppName) -> OwnedMutexGuard<()> {
        let mut turns = self.turns.lock().await;
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(app).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(app.clone(), Arc::downgrade(&turn));
        drop(turns);
        turn.lock_owned().await
    }

    /// A permit for a change, or the refusal if there are too many.
    pub(crate) fn change(&self) -> ApiResult<SemaphorePermit<'_>> {
        self.changes.try_acquire().map_err(|_| {
            ApiError::busy("this controller has too many changes in progress; nothing was changed, try again")
        })
    }
}
