//! The host's identity, and its housekeeping.

pub(crate) mod garbage;
pub(crate) mod instance;
pub(crate) mod upgrade;
