//! How requests reach apps: domains, certificates, TCP ports, and the settings that balancers apply.

pub(crate) mod acme;
pub(crate) mod app_access;
pub(crate) mod dns;
pub(crate) mod edge;
pub(crate) mod edge_keys;
pub(crate) mod ports;
pub(crate) mod problems;

#[cfg(test)]
mod tests;
