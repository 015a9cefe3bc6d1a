//! Projects: the apps of one compose file or template, with what they share (docs/decisions/0042).

pub(crate) mod addresses;
pub(crate) mod deploy;
pub(crate) mod grant;
pub(crate) mod overrides;
pub(crate) mod project;
pub(crate) mod wall;
