//! Requests that are forwarded to another site's balancer, and requests that come from one.
//!
//! Exactly one hop: only users' requests reach [`send`], and what [`serve`] receives from a peer is given to servos of
//! this site or to none (`Scope::OwnSite`). [`header`] is the header in which both describe a request. The connections
//! to peers are in [`upstream::links`](super::upstream::links).

pub(crate) mod header;
pub(crate) mod send;
pub(crate) mod serve;
