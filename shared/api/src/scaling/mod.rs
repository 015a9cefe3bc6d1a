//! Autoscaling and cloud pools.

pub mod autoscale;
pub mod pools;
