//! The REST API `/v1`: its endpoints, their bodies, and the typed client. Also the format of an app's `pontoon.toml`
//! ([`manifest`]). Field names are part of the API; unknown fields in requests are refused.
//!
//! [`endpoint`] has the table of all endpoints. The server's router, the functions in [`call`] and the description for
//! programs ([`endpoint::openapi`]) are made from it. `docs/api.md` describes what all endpoints share: tokens, errors, retries,
//! consistency and paging.

pub mod access;
pub mod accounts;
pub mod actions;
pub mod apps;
pub mod builds;
mod changed;
pub mod data;
pub mod dry_run;
pub mod endpoint;
pub mod error;
pub mod escaped;
pub mod git_sync;
pub mod list;
pub mod machines;
pub mod manifest;
pub mod media;
pub mod observability;
pub mod offer;
pub mod operations;
pub mod problems;
pub mod projects;
pub mod query;
pub mod scaling;
mod schema;
pub mod states;
pub mod traffic;

/// If a request has this header, with any value, the same header of the response lists the REST addresses of all
/// controllers, separated by commas.
pub const CONTROLLERS_HEADER: &str = "pontoon-controllers";
/// On the response to a read, if the controller knows of no leader or has a full disk: its state may be far behind the cluster's.
pub const STALE_HEADER: &str = "pontoon-stale";

pub use access::audit::{Audit, AuditRecord};
pub use access::tokens::{CreateToken, CreatedToken, Token};
pub use apps::releases::{Deployment, Release, Rollback};
pub use apps::servos::{Exit, OpenTerminal, RunOneOff, Servo, TerminalSettings, WITHOUT_TERMINALS};
pub use apps::{App, AppScale, ChangeEnv, ChangeLabels, CreateApp, LabelItem, SetScale};
pub use builds::{Build, DownloadSource, MissingVariable, PreviewSettings, Source, StartBuild};
pub use changed::{Changed, ItemChanged};
pub use endpoint::client::Call;
pub use endpoint::{Endpoint, Needs, call};
pub use error::{ErrorBody, ErrorCode, ErrorDetail};
pub use machines::balancers::{Balancer, Route, RouteTarget};
pub use machines::controllers::{
    Controller, ControllerTiming, MembershipChanged, RunningVersion, TransferLeader, Upgrade,
};
pub use machines::hosts::{DrainCheck, Host, NextToBalance};
pub use observability::logs::LogLine;
pub use observability::status::Status;
pub use offer::Offer;
