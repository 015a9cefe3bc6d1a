//! Data that outlives servos.

pub mod backups;
pub mod protection;
pub mod recovery_kit;
pub mod replication;
pub mod services;
pub mod trash;
pub mod volumes;
