//! Autoscaling and cloud pools.

pub(crate) mod autoscale;
pub(crate) mod commands;
mod pools;
