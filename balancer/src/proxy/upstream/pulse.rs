//! Checks whether a peer still responds, while requests wait for it.
//!
//! If a site vanishes or a balancer is stopped, its connections do not break; they just fall silent. HTTP/2 pings close
//! such a connection after seconds, and all its requests fail. Long before that, requests that may be repeated can go
//! to another balancer. If it was only a pause, that costs nothing but a second attempt.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyper::client::conn::http2::SendRequest;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::peers::{Peer, links};
use crate::proxy::client::request_body::RequestBody;

/// How often a connection is probed while requests wait on it. Most are answered before the first probe.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// How often an idle connection is probed. That keeps the mapping of a NAT router, and closes a dead connection.
const IDLE_PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// How long a probe's response may take, besides four round trips. A lost packet costs two round trips and 200 ms
/// (TCP's shortest retransmission timeout). A process whose only core is wanted by eight others responds within 25 ms.
/// One whose container has used up its CPU quota is paused for up to 100 ms.
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);
/// Assumed before the first measurement.
const DEFAULT_ROUND_TRIP: Duration = Duration::from_millis(100);
/// Less than the probe's own timeout ([`links::PROBE_TIMEOUT`]).
const MAX_PROBE_TIMEOUT: Duration = Duration::from_millis(1_400);
const _: () = assert!(MAX_PROBE_TIMEOUT.as_millis() < links::PROBE_TIMEOUT.as_millis());
/// The wait is split into parts: if this process itself was paused, only one part is lost.
const PROBE_PARTS: u32 = 4;

#[derive(Debug)]
pub(in crate::proxy) struct Pulse {
    peer: Arc<Peer>,
    /// Requests that wait for the beginning of a response.
    waiting: Cell<u32>,
    /// Notified when the first of them begins to wait.
    first_waiting: Notify,
    silent: watch::Sender<bool>,
    /// Whether the connection gets no new requests.
    is_retired: Cell<bool>,
}

impl Pulse {
    pub(in crate::proxy) fn new(peer: Arc<Peer>) -> Self {
        let silent = watch::Sender::new(false);
        Self { peer, waiting: Cell::new(0), first_waiting: Notify::new(), silent, is_retired: Cell::new(false) }
    }

    pub(in crate::proxy) fn retire(&self) {
        self.is_retired.set(true);
        self.first_waiting.notify_one();
    }

    /// Whether the peer did not respond in time and has not responded since.
    pub(in crate::proxy) fn is_silent(&self) -> bool {
        *self.silent.borrow()
    }

    /// Waits until the peer is silent.
    pub(in crate::proxy) async fn until_silent(&self) {
        // The sender is a field of `self`, so this cannot fail.
        let _ = self.silent.subscribe().wait_for(|silent| *silent).await;
    }

    /// Counts a request as waiting until the returned value is dropped.
    pub(in crate::proxy) fn wait(self: &Rc<Self>) -> Waiting {
        self.waiting.set(self.waiting.get() + 1);
        self.first_waiting.notify_one();
        Waiting(self.clone())
    }

    /// Probes the peer, often while requests wait. Returns when the connection is retired and none waits.
    pub(in crate::proxy) async fn monitor(&self, mut sender: SendRequest<RequestBody>) {
        while self.waiting.get() > 0 || !self.is_retired.get() {
            let is_urgent = || self.waiting.get() > 0 || self.is_silent();
            let is_due = match is_urgent() {
                true => {
                    sleep(PROBE_INTERVAL).await;
                    is_urgent()
                }
                false => timeout(IDLE_PROBE_INTERVAL, self.first_waiting.notified()).await.is_err(),
            };
            if is_due {
                self.probe_once(&mut sender).await;
            }
        }
        self.set_silent(false);
    }

    async fn probe_once(&self, sender: &mut SendRequest<RequestBody>) {
        let mut probe = std::pin::pin!(links::probe(sender, RequestBody::empty()));
        let part = probe_timeout(self.peer.round_trip()) / PROBE_PARTS;
        for _ in 0..PROBE_PARTS {
            match timeout(part, probe.as_mut()).await {
                Ok(Ok(_)) => return self.set_silent(false),
                // The connection is closing, and its requests fail with it.
                Ok(Err(error)) => return tracing::debug!(peer = %self.peer.name, %error, "a probe of a peer failed"),
                Err(_) => {}
            }
        }
        self.set_silent(true);
        if probe.await.is_ok() {
            self.set_silent(false);
        }
    }

    fn set_silent(&self, silent: bool) {
        let changed = self.silent.send_if_modified(|before| std::mem::replace(before, silent) != silent);
        if changed {
            if silent {
                self.peer.fell_silent()
            } else {
                self.peer.was_silent()
            }
            let word = if silent { "does not respond" } else { "responds again" };
            tracing::info!(peer = %self.peer.name, site = %self.peer.site, "a site's balancer {word}");
        }
    }
}

impl Drop for Pulse {
    fn drop(&mut self) {
        if self.is_silent() {
            self.peer.was_silent();
        }
    }
}

/// How long a probe's response may take, given the round trip.
fn probe_timeout(round_trip: Option<Duration>) -> Duration {
    (PROBE_TIMEOUT + 4 * round_trip.unwrap_or(DEFAULT_ROUND_TRIP)).min(MAX_PROBE_TIMEOUT)
}

/// A request that waits for a response.
pub(in crate::proxy) struct Waiting(Rc<Pulse>);

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.waiting.set(self.0.waiting.get() - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_probe_timeout_grows_with_the_distance_up_to_a_limit() {
        let millis = |round_trip| probe_timeout(Some(Duration::from_millis(round_trip))).as_millis();
        assert_eq!([0, 80, 200, 10_000].map(millis), [400, 720, 1_200, 1_400]);
        assert_eq!(probe_timeout(None), probe_timeout(Some(DEFAULT_ROUND_TRIP)));
    }
}
