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

pub mod apply;
pub mod archive;
pub mod balance;
pub mod certificates;
pub mod check;
pub mod command;
pub mod data_folders;
pub mod drain;
pub mod entry;
pub mod groups;
pub mod internal;
pub mod level;
pub mod observed;
pub mod outage;
pub mod placement;
pub mod plan;
pub mod recovery;
pub mod replica;
pub mod replication;
pub mod revision;
pub mod state;
pub mod view;
pub mod volumes;

pub use apply::apps::{MAX_SERVOS, check_env_value};
pub use apply::trust::CERTIFICATE_LIFE;
pub use command::Command;
pub use entry::{Entry, KeyedCommand, Outcome, Rejected, RejectedKind, Reply, decode_outcome, encode_outcome};
pub use observed::{BalancerStatus, HostHeartbeat, Observed};
pub use plan::{Op, Plan, PlanInput, plan};
pub use state::{Acme, Change, Edge, Firewall, FirstIdRow, Row, RowKey, Settings, State, Trust};

pontoon_model::kinds!(Core);
