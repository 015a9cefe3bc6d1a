//! Who may use the cluster: API tokens, and the audit log of what was done with them.

pub mod admin_token;
pub(crate) mod audit;
pub mod first_token;
pub(crate) mod tokens;

#[cfg(test)]
mod tests;
