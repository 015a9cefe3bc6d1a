//! Hosts, controllers and balancers.

pub mod balancers;
pub mod controllers;
pub mod hosts;
pub mod network;
pub mod trust;
