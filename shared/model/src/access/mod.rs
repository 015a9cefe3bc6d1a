//! API tokens, the identities of machines, and sealed secrets.

pub mod sealed;
pub mod token;
pub mod trust;
