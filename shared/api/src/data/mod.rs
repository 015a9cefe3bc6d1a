//! Data that outlives servos.

pub mod backups;
pub mod replication;
pub mod services;
pub mod volumes;
