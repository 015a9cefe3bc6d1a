//! Data that outlives servos: volumes, services such as databases, links to them, and backups of the cluster.

pub mod backup;
pub(crate) mod links;
pub(crate) mod recipes;
pub(crate) mod services;
pub(crate) mod volumes;

#[cfg(test)]
mod tests;
