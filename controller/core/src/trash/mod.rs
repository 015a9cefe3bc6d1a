//! Deleting in two steps: what is deleted leaves use at once, and is gone after 48 hours (docs/decisions/0054).
//!
//! The functions of the features delete for good. The commands of people go through this module, which keeps the rows first.

pub(crate) mod commands;
mod delete;
mod preview;
mod purge;
pub(crate) mod restore;
mod tables;

pub use restore::{Returning, ReturningLink};

/// What has not come back and how to get it, in sentences.
pub type Notes = Vec<String>;
