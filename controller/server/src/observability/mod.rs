//! What the cluster reports: status, problems and alerts, logs, events, metrics and history. It is the top feature,
//! because it shows the problems of all others.

pub(crate) mod alerts;
pub(crate) mod event_rows;
pub(crate) mod events;
pub(crate) mod history;
pub(crate) mod log_drain;
pub(crate) mod logs;
pub(crate) mod metrics;
pub(crate) mod problems;
pub(crate) mod requests;
pub(crate) mod status;
pub(crate) mod usage;
pub(crate) mod webhook;

#[cfg(test)]
mod tests;
