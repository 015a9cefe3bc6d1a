//! The machines of the cluster: controllers, hosts and balancers, and how they join, move and leave.

pub(crate) mod address;
pub(crate) mod admission;
pub(crate) mod balancers;
pub(crate) mod controllers;
mod convert;
pub(crate) mod enrolment;
pub(crate) mod founding;
pub(crate) mod hosts;
pub(crate) mod problems;
pub(crate) mod trust;
pub(crate) mod upgrade;
