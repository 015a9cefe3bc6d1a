//! What servos print, use and do.

pub(crate) mod kept_logs;
pub(crate) mod logs;
pub(crate) mod observer;
pub(crate) mod usage;
