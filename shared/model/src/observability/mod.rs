//! Webhooks and log drains.

pub mod log_drain;
pub mod webhook;
