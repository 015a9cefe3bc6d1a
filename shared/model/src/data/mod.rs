//! Volumes and their snapshots, services, and the cluster's own backups.

pub mod archive;
pub mod backups;
pub mod database_variables;
pub mod dump;
pub mod postgres_version;
pub mod protection;
pub mod readiness;
pub mod replaced;
pub mod replica;
pub mod replication;
pub mod serial;
pub mod service;
pub mod snapshot;
pub mod task_error;
pub mod transfer;
pub mod trash;
pub mod volume;
pub mod written;
