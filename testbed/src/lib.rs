//! Clusters for tests: the real binary as separate processes on loopback, driven as a user would.
//!
//! [`Cluster`] starts three controllers, two agents and two balancers. [`Controllers`] starts only controllers, with
//! links that can be cut ([`proxy`]) and disks that can be filled ([`disk`]). [`until()`] waits for a condition and
//! reports why it is not true yet; [`load`] sends requests continuously and counts failures; [`writer`] writes
//! continuously and remembers what was acknowledged. [`lab`] has machines that can lose power and network.
//! [`world`] puts apps, clients and checks on it, for scenarios and for the random faults of [`torture`].

pub mod api;
pub mod app;
pub mod binary;
pub mod cluster;
pub mod controllers;
pub mod disk;
pub mod docker;
pub mod gitea;
pub mod http;
pub mod lab;
pub mod load;
pub mod manual;
mod newcomer;
pub mod pebble;
pub mod ports;
pub mod process;
pub mod proxy;
mod recovery;
pub mod rsyslog;
pub mod s3;
pub mod skip;
pub mod torture;
pub mod until;
pub mod world;
pub mod writer;

pub use cluster::{Cluster, Options};
pub use controllers::Controllers;
pub use load::Load;
pub use pebble::Pebble;
pub use until::until;
pub use writer::Writer;
