//! Data that outlives servos: volumes, their replicas and snapshots, replicated PostgreSQL, links to services, and backups.

pub mod adoption;
mod backups;
pub(crate) mod commands;
mod links;
pub mod older_state;
pub mod older_volumes;
pub(crate) mod postgres_versions;
pub mod protection;
pub mod readiness;
pub mod recovery;
pub mod replication;
pub(crate) mod rescue;
pub mod restorable;
mod service_scripts;
pub mod volume_replica;
pub mod volumes;
pub mod wal_archive;
