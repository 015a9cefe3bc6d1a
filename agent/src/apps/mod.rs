//! Runs the servos that are assigned to this host.

pub mod diff;
pub mod journal;
mod not_listening;
pub mod ports;
pub mod ready;
pub(crate) mod reconcile;
pub(crate) mod terminals;
pub(crate) mod writers;
