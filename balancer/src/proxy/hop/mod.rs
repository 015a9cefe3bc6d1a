//! Requests that are forwarded to another site's balancer, and requests that come from one.
//!
//! Exactly one hop: only users' requests reach [`send`], and what [`serve`] receives from a peer is given to servos of
//! this site or to none (`Scope::OwnSite`). [`header`] is the header in which both describe a request, and [`pulse`]
//! checks whether a peer responds at all.

pub(crate) mod header;
pub(crate) mod links;
mod pulse;
pub(crate) mod send;
pub(crate) mod serve;

use pontoon_relay::Relays;

use crate::peers::offer::WorkerSenders;

#[derive(Clone)]
pub(crate) struct Peering {
    pub(crate) relays: Relays,
    /// Passes connections that peers have opened to workers.
    pub(crate) worker_senders: WorkerSenders,
}
