//! What servos print and use.

pub(crate) mod kept_logs;
pub(crate) mod logs;
pub(crate) mod usage;
