//! The containers of servos: starting, watching, pausing and entering them, and what they mount.

pub(super) mod events;
pub(super) mod gate;
pub(super) mod insides;
mod keeping;
mod loose_files;
mod mirror_gate;
mod mirrors;
mod mounts;
pub(super) mod names;
mod options;
pub(super) mod pause;
mod servo;
pub(super) mod session;
mod usage;
mod volumes;
