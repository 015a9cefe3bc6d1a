//! Hosts of a site get blobs from each other, so that only one of them fetches each from a controller, which may be far away.
//!
//! A controller says which neighbours have a blob, and each neighbour asks a controller whether the other host may have it: the
//! rule is the same as for blobs from controllers, since a source or a bundle may hold secrets.
//!
//! All hosts get a new deployment at the same moment. So a neighbour that is still fetching the blob makes the other host wait, but
//! only if its own name sorts first. Thus hosts never wait for each other in a circle.

mod port;
mod serve;
mod servos;

pub(crate) use port::listen;
pub(crate) use serve::Server;
