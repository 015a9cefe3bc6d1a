//! A controller, apart from consensus. It proposes the commands that arrive by REST and gRPC to Raft, and serves
//! agents, balancers and people from its own copy of the applied state.
//!
//! Start with [`node`], which wires the parts:
//!
//! - [`pontoon_consensus`]: Raft and membership
//! - [`leader`]: what only the leader does: planning, ordering certificates, rotating keys
//! - [`sessions`]: agents and balancers; [`peers`]: the other controllers; [`rest`]: people and programs
//! - [`trust`]: certificates of all machines; [`sealing`]: encryption of values at rest
//! - [`blobs`]: stored sources and bundles; [`download`]: sources from URLs
//! - [`audit`]: the log of requests and changes; [`mod@backup`]: backup and restore

mod address;
mod alerts;
pub mod audit;
pub mod autoscale;
pub mod backup;
pub mod blobs;
mod certificate_chain;
pub mod config;
mod download;
mod error;
pub mod history;
pub mod leader;
mod log_drain;
pub mod node;
pub mod peers;
mod pools;
mod problems;
mod recipes;
mod requests;
pub mod rest;
pub mod sealing;
pub mod sessions;
mod tasks;
pub mod tokens;
pub mod trust;
pub mod usage;
mod volumes;
mod web;
mod webhook;

pub use address::reconnect;
pub use config::{Config, ConfigError};
pub use error::ControllerError;
pub use node::{check, run};
pub use pontoon_consensus::joining::Told;
