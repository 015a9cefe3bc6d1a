//! Begins a stream at the instant that an update shows.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pontoon_model::AppName;
use pontoon_proto::mirror::{MirrorRequest, MirrorStatus};

use crate::data::volumes::Volumes;
use crate::data::volumes::pipe::Waiter;
use crate::runtime::mirrors::Client;

/// Why the last update of each app could not begin a stream. Clones share it.
#[derive(Clone, Default)]
pub(in crate::data::volumes) struct Obstacles(Arc<Mutex<BTreeMap<AppName, String>>>);

impl Obstacles {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<AppName, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(in crate::data::volumes) struct Beginning {
    client: Client,
    waiter: Waiter,
    stream: u64,
}

impl Volumes {
    /// `None` unless the app's mirror has all its volumes, and each of its containers a gate.
    pub(in crate::data::volumes) fn beginning(&self, app: &AppName, stream: u64) -> Option<Beginning> {
        let mirrors = self.runtime.mirrors().filter(|mirrors| mirrors.is_wanted(app))?;
        let client = self.waiter().wait(self.runtime.tend_mirror(app)).and_then(|()| mirrors.client(app));
        let mut obstacles = self.obstacles.lock();
        obstacles.remove(app);
        let client = client.inspect_err(|why| drop(obstacles.insert(app.clone(), why.to_string()))).ok()?;
        Some(Beginning { client, waiter: self.waiter(), stream })
    }
}

impl Beginning {
    /// Forgets the changes so far.
    pub(in crate::data::volumes) fn now(&self) -> io::Result<()> {
        self.ask(MirrorRequest::Begin { stream: self.stream }).map(drop)
    }

    /// Begins it again, and runs `list`, which must see no later change.
    pub(in crate::data::volumes) fn around(&self, list: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.now()?;
        list()?;
        match self.ask(MirrorRequest::Status)?.stream.is_some_and(|stream| !stream.has_changes) {
            true => Ok(()),
            false => Err(io::Error::new(io::ErrorKind::Interrupted, "something besides the app writes to its volumes")),
        }
    }

    fn ask(&self, request: MirrorRequest) -> io::Result<MirrorStatus> {
        self.waiter.wait(self.client.ask(&request))
    }
}
