//! The commands, one folder per feature and one file per command. A feature's `mod.rs` lists its commands and runs them.
//!
//! Features do not form a cycle: `data` uses `builds`, `apps` and `machines`, `builds` uses `apps` and `observability`, and `machines` uses
//! `observability` and `backups`. `projects` uses `builds` and `data`, and `mcp` uses `projects`.
//! What else they share lies below this module.

pub(crate) mod access;
pub(crate) mod apps;
pub(crate) mod backups;
pub(crate) mod builds;
pub(crate) mod data;
pub(crate) mod machines;
pub(crate) mod mcp;
pub(crate) mod observability;
pub(crate) mod projects;
pub(crate) mod scaling;
pub(crate) mod traffic;
