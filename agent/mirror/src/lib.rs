//! The mirror: one process for each app or group with a replica of its volumes (docs/decisions/0079).
//!
//! It mounts a file system ([`fs`]) over each volume's folder, which makes every change in that folder and appends it
//! to one [`log`]. The agent carries that log to the [`replica`]. The [`gate`] holds the app's answers until the
//! changes before them are on both disks.

mod compare;
mod disk;
mod fs;
mod gate;
mod log;
pub mod messages;
mod mirror;
mod process;
pub mod replica;
mod syncer;

pub use compare::Difference;
pub use fs::FILE_SYSTEM;
pub use gate::rules;
pub use mirror::Mirror;
pub use process::{PROGRAM, main};
