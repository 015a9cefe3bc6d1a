//! Apps and what runs of them: variables, releases, servos, jobs, terminal sessions, canaries and previews.

pub(crate) mod balance;
pub(crate) mod canary;
pub(crate) mod convert;
pub(crate) mod env;
pub(crate) mod handlers;
pub(crate) mod job_starter;
pub(crate) mod jobs;
pub(crate) mod labels;
pub(crate) mod problems;
pub(crate) mod releases;
pub(crate) mod servos;
pub(crate) mod side_release;
pub(crate) mod terminals;

#[cfg(test)]
mod tests;
