//! The connection to the Docker engine: its socket, its version and its errors.

pub(super) mod connect;
mod errors;
#[cfg(test)]
pub(super) mod mock;
pub(super) mod socket;

pub(super) use errors::{describe, status, unreachable};
