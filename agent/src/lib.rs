//! The agent: runs the servos and builds that the controllers assign to its host, and keeps them running when no
//! controller can be reached.
//!
//! A single task, the reconciler, owns the state. All other tasks send it notes, or read the board that it publishes.
//! Start reading with [`diff`], which decides what to do, and [`runtime::Runtime`], which does it.

pub mod archive;
pub mod config;
pub mod diff;
mod disk;
pub mod journal;
pub mod node;
pub mod ports;
pub mod ready;
pub mod runtime;

mod base_images;
mod blobs;
mod board;
mod build_log;
mod builds;
mod capacity;
mod controllers;
mod exec;
mod firewall;
mod garbage;
mod hashing;
mod instance;
mod internal;
mod kept_logs;
mod layers;
mod lines;
mod logs;
mod mtu;
mod neighbours;
mod reconcile;
mod replication;
mod resolver;
mod session;
mod terminals;
#[cfg(test)]
mod testing;
mod tunnels;
mod usage;
mod volumes;
mod writers;

pub use config::{Config, ConfigError};
pub use node::{AgentError, check, remove_everything, run, run_with};

pontoon_model::kinds!(Agent);
