//! What the cluster is doing.

pub mod history;
pub mod log_drains;
pub mod logs;
pub mod outages;
pub mod requests;
pub mod status;
pub mod usage;
pub mod webhooks;
