//! Who may use the cluster.

pub mod audit;
pub mod permissions;
pub mod tokens;
