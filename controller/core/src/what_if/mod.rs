//! Predictions, which run the planner on a copy of the state.

pub mod drain;
pub mod outage;
pub mod success;
