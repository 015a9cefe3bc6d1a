//! The steps of the planner that place, replace and stop servos.

mod architectures;
pub mod comparison;
pub(crate) mod drain;
pub(crate) mod gc;
mod hooks;
mod in_place;
pub mod overdue;
pub mod rollout;
mod watch;
