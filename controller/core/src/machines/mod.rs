//! Hosts, balancers and controllers.

pub(crate) mod commands;
mod firewall;
pub(crate) mod liveness;
mod registration;
