//! Apps, their releases and deployments, and the servos that run them.

pub mod app;
pub mod container;
pub mod deployment;
pub mod job;
pub mod maintenance;
pub mod out_of_memory;
pub mod release;
pub mod servo;
pub mod settings;
pub mod side_release;
pub mod stored_settings;
pub mod undo;
