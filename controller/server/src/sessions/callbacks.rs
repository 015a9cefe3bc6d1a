//! Agents accept no connections from controllers. A controller that needs a stream asks for a callback in the agent's session.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pontoon_model::HostName;
use pontoon_proto::AgentDirective;
use tokio::sync::oneshot;
use tonic::Status;

use super::directory::Outbox;

/// For the agent to call back.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// By stream: the host that is to call, and who waits for it.
type Expected<T> = HashMap<u64, (HostName, oneshot::Sender<T>)>;

/// The callbacks that are expected. Clones share them.
pub(super) struct Callbacks<T>(Arc<Mutex<Expected<T>>>);

impl<T> Clone for Callbacks<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Callbacks<T> {
    pub(super) fn new() -> Self {
        Self(Arc::default())
    }

    fn lock(&self) -> MutexGuard<'_, Expected<T>> {
        // Plain data: a panic elsewhere leaves it usable.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends the directive for a new stream; `None` if the agent does not call in time.
    pub(super) async fn ask(
        &self,
        host: &HostName,
        outbox: &Outbox,
        directive: impl FnOnce(u64) -> AgentDirective,
    ) -> Option<T> {
        let (stream, (sender, called)) = (rand::random(), oneshot::channel());
        self.lock().retain(|_, (_, waiting)| !waiting.is_closed());
        self.lock().insert(stream, (host.clone(), sender));
        let calling = async {
            outbox.send(Ok(directive(stream))).await.ok()?;
            called.await.ok()
        };
        tokio::time::timeout(CALL_TIMEOUT, calling).await.ok()?
    }

    /// Hands the call of `host` to whoever has asked for it.
    pub(super) fn deliver(&self, host: &str, stream: u64, call: T) -> Result<(), Status> {
        let unwanted = || Status::not_found("nobody waits for this session any more");
        let (expected, waiting) = self.lock().remove(&stream).ok_or_else(unwanted)?;
        if expected.as_str() != host {
            return Err(Status::permission_denied("another host was asked for this session"));
        }
        waiting.send(call).map_err(|_| unwanted())
    }
}
