//! Builds, and the runtimes that they use.

pub mod build;
pub mod commit;
pub mod git;
pub mod runtime;
