//! Three or five sites with one machine each. A machine is a container with its own Docker, and a router joins the sites.
//!
//! [`Machines`] has the power switches, the network and the programs of each machine. [`Lab`] is a Pontoon cluster on them.
//! [`ledger`] writes to PostgreSQL from every site and checks that nothing is lost; [`Database`] runs it against a service, and
//! [`Fault`] lists what that must survive. [`Journal`] does the same for an app with a replicated volume.
//! [`servers`] has empty machines with systemd and SSH, and a laptop that installs the package on them.
//!
//! The test reaches each machine directly, so no cut hides anything from it. Machines reach nothing outside the lab,
//! unless a test gives a server the package mirrors.

mod api;
mod bucket;
mod cluster;
mod database;
mod fault;
mod freezer;
mod home;
pub mod images;
mod internet;
pub mod journal;
pub mod ledger;
mod machines;
mod network;
mod pace;
pub mod queue;
mod real_apps;
pub mod servers;
mod shell;
mod site;

pub use api::Api;
pub use bucket::Bucket;
pub use cluster::{Installed, Lab, Options, Role};
pub use database::{Database, Member, MemberRole, Replication};
pub use fault::{Fault, Leader, Outcome, Target};
pub use home::Home;
pub use internet::{Internet, Resolver};
pub use journal::{Journal, Written};
pub use machines::{Hardware, Machines};
pub use network::{Addresses, Network};
pub use pace::Pace;
pub use real_apps::RealApps;
pub use shell::Shell;
pub use site::Site;
