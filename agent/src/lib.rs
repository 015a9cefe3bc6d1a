//! The agent: runs the servos and builds that the controllers assign to its host, and keeps them running when no
//! controller can be reached.
//!
//! A single task, the reconciler, owns the state. All other tasks send it notes, or read the board that it publishes.
//! Start reading with [`apps::diff`], which decides what to do, and [`runtime::Runtime`], which does it.

pub mod apps;
mod board;
mod builds;
pub mod bundles;
pub mod config;
mod controllers;
mod data;
mod host;
mod machines;
mod neighbours;
pub mod node;
mod observability;
mod retirement;
pub mod runtime;
mod session;
#[cfg(test)]
mod testing;
mod traffic;
mod tunnels;

pub use config::{Config, ConfigError};
pub use host::capacity::usable_memory;
pub use node::{AgentError, check, remove_everything, run, run_with};
pub use retirement::Retirement;

pontoon_model::kinds!(Agent);
pub use pontoon_mirror as mirror;
