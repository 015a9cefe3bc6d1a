//! Controllers, hosts and balancers, and what they are told to do.

pub mod assignment;
pub mod balancer;
pub mod controller;
pub mod epoch;
pub mod host;
pub mod sources;
pub mod timing;
pub mod upgrade;
