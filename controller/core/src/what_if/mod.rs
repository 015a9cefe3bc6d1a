//! Predictions, which run the planner on a copy of the state.

mod actions;
pub mod drain;
pub mod outage;
pub mod success;
