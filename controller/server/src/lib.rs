//! A controller, apart from consensus. It proposes the commands that arrive by REST and gRPC to Raft, and serves
//! agents, balancers and people from its own copy of the applied state.
//!
//! Modules are in layers, and each uses only those below it (`testbed/tests/arrows/modules.rs` has the exact order):
//!
//! 1. On top, [`node`] starts and wires everything. [`router`] maps REST endpoints to handlers, and [`peer_service`]
//!    answers the other controllers.
//! 2. The features, each with its handlers, leader tasks and problems: [`observability`], [`git_sync`], [`projects`], [`data`], [`traffic`],
//!    [`builds`], [`scaling`], [`apps`], [`machines`] and [`access`].
//! 3. What features build on: [`rest`] (authentication, extractors, errors), [`history`], [`sessions`] with agents and
//!    balancers, [`leader`], [`trust`] (certificates of machines), [`sealing`] (encryption at rest), [`peers`],
//!    [`blobs`], [`audit`] and [`config`].

pub mod access;
mod accounts;
mod apps;
mod audit;
mod blobs;
mod builds;
mod causes;
mod certificate_chain;
pub mod config;
pub mod data;
mod dry_run;
mod error;
#[cfg(test)]
mod fixture;
mod git_sync;
mod history;
mod latest_gaps;
mod leader;
mod machines;
mod mail;
mod network;
mod newest_version;
mod node;
mod observability;
mod operations;
mod peer_service;
mod peers;
mod projects;
mod rest;
mod rest_tls;
mod router;
pub mod scaling;
mod sealing;
mod sessions;
mod setup;
mod tasks;
mod traffic;
mod trust;
mod web;

pub use config::{Config, ConfigError};
pub use error::ControllerError;
pub use machines::address::reconnect;
pub use node::{check, run};
pub use pontoon_consensus::joining::Told;

pontoon_model::kinds!(Controller);
