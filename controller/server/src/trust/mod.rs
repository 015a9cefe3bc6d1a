//! Who belongs to the cluster: issues and renews certificates, and keeps every machine's trusted roots and revoked keys
//! current.

mod authority;
mod keeper;
mod updates;

pub(crate) use authority::{SignError, next_authority, roots, sign as certificate_for, timestamp};
pub use keeper::TrustKeeper;
pub(crate) use updates::TrustUpdates;
