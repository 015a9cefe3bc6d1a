//! How requests reach apps: routes, domains, certificates, ports and links.

pub mod access;
pub mod acme;
pub mod address_range;
pub mod certificate;
pub mod dns_failover;
pub mod domain;
pub mod edge;
pub mod link;
pub mod peer;
pub mod port;
pub mod route;
pub mod settings;
pub mod zone;
