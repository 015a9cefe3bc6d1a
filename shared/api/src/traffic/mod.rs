//! How requests reach apps.

pub mod acme;
pub mod dns;
pub mod edge;
pub mod ports;
pub mod typed_domain;
