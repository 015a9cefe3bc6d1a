//! How requests reach apps: domains, certificates, settings and ports.

mod acme;
pub mod certificates;
pub(crate) mod commands;
mod dns_failover;
mod domain_moves;
pub mod edge;
pub mod https;
pub mod ports;
mod zone;
