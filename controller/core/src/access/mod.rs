//! Who may use the cluster: API tokens, the certificate authority, and sealing keys.

pub(crate) mod commands;
mod sealing;
pub(crate) mod tokens;
pub(crate) mod trust;
