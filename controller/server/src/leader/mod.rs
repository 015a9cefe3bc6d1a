//! What only the leader does and knows.

mod memory;
mod planner;
mod wait_reasons;

pub use memory::LeaderMemory;
pub(crate) use planner::Planner;
pub use wait_reasons::WaitReasons;
