//! The pure core of the controllers: the replicated state, how a command changes it, what the leader
//! plans to change next, and the views that agents and balancers get.
//!
//! ```text
//!  Command ──► Entry ──► State::apply ──► State ──► view::{assignment, route_table} ──► agents, balancers
//!     ▲                                     │
//!     └──────── plan(State, Observed, PlanInput)      (leader only)
//! ```
//!
//! No IO, no clock, no randomness, no iteration order that differs between replicas: this crate does not depend on
//! tokio, and its `clippy.toml` bans the rest. Read [`command`], then [`mod@plan`], then a scenario in `tests/scenarios`.

mod access;
mod accounts;
mod apply;
pub mod apps;
pub mod builds;
pub mod check;
pub mod command;
pub mod data;
pub mod entry;
mod git_sync;
pub mod level;
mod machines;
mod migration;
mod observability;
pub mod operations;
mod outcome;
pub mod placement;
pub mod plan;
pub mod planner;
mod projects;
pub mod revision;
pub mod rules;
mod scaling;
pub mod state;
pub mod traffic;
pub mod trash;
pub mod view;
pub mod what_if;

pub use access::trust::CERTIFICATE_LIFE;
pub use apps::lifecycle::{MAX_SERVOS, check_env_name, check_env_value};
pub use command::Command;
pub use entry::{Entry, KeyedCommand};
pub use outcome::{Outcome, Rejected, RejectedKind, Reply, decode_outcome, encode_outcome};
pub use plan::plan;
pub use planner::observed::{BalancerStatus, HostHeartbeat, Observed};
pub use planner::op::Op;
pub use planner::{Plan, PlanInput};
pub use state::{Acme, Change, Edge, Firewall, FirstIdRow, Row, RowKey, Settings, State, Trust, Work};

pontoon_model::kinds!(Core);
