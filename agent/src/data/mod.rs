//! Volumes, and the members of replicated PostgreSQL services.

pub(crate) mod replication;
pub(crate) mod volumes;
