//! Webhooks and log drains.

pub(crate) mod commands;
mod log_drains;
mod webhooks;
