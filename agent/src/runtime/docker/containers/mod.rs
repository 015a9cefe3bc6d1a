//! What the containers of servos and builds share: labels, limits, logs, and the check before each is created.

pub(super) mod admission;
pub(super) mod host_access;
pub(super) mod labels;
pub(super) mod limits;
pub(super) mod log_gaps;
pub(super) mod logs;
pub(super) mod program;
