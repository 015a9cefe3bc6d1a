//! The stream of changes from a mirror to the replica (docs/decisions/0079). It begins at the instant of an update
//! ([`begin`]). The agent of the volumes carries it ([`send`]) to that of the replica ([`receive`]), and tells the
//! leader how it stands ([`questions`]).

mod begin;
mod questions;
mod receive;
mod send;

pub(super) use begin::{Beginning, Obstacles};
pub(super) use receive::Receiving;
