//! Autoscaling of servos, and cloud pools.

pub mod autoscale;
pub mod pool;
