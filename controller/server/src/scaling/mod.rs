//! Autoscaling: of servos by load, and of hosts in cloud pools.

pub mod autoscale;
pub(crate) mod pools;
