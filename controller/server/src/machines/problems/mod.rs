//! Problems of machines.

pub(crate) mod balancers;
pub(crate) mod controllers;
pub(crate) mod drill;
pub(crate) mod hosts;
pub(crate) mod network;
pub(crate) mod removal;
