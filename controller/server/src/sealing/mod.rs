//! Encrypts secret values at rest: they are sealed before they are proposed, and opened only where they leave a
//! controller.
//!
//! The state has the sealed values and the ids of the keys, never a key (docs/decisions/0025). [`keys`] stores this
//! controller's keys and seals with them; [`keeper`] fetches missing keys from the other controllers and rotates them.

mod keeper;
mod keys;
mod masks;
#[cfg(test)]
pub(crate) mod tests;
mod with_token;

pub(crate) use keeper::id_of_sent;
pub use keeper::{SealingKeeper, complete};
pub use keys::{SealError, SealingKeys};
pub(crate) use with_token::WithToken;
