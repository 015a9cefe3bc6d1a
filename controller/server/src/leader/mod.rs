//! What only the leader does and knows: the planner, its inputs and results, and the [`Runner`] of all leader tasks.

mod memory;
mod planner;
mod runner;
mod wait_reasons;

pub use memory::LeaderMemory;
pub(crate) use planner::Planner;
pub(crate) use runner::{LeaderTask, Runner, Term};
pub use wait_reasons::WaitReasons;
