//! The REST API `/v1`: its endpoints, their bodies, and the typed client. Also the format of an app's `pontoon.toml`
//! ([`manifest`]). Field names are part of the API; unknown fields in requests are refused.
//!
//! [`endpoint`] has the table of all endpoints. The server's router, the functions in [`call`] and the description for
//! programs ([`openapi`]) are made from it. `docs/api.md` describes what all endpoints share: tokens, errors, retries,
//! consistency and paging.

pub mod accounts;
pub mod acme;
pub mod autoscale;
pub mod backups;
pub mod client;
pub mod dns;
pub mod edge;
pub mod endpoint;
pub mod error;
pub mod git;
pub mod history;
pub mod jobs;
pub mod list;
pub mod log_drains;
pub mod log_filter;
pub mod manifest;
pub mod media;
pub mod network;
pub mod openapi;
pub mod operations;
pub mod outages;
pub mod pools;
pub mod ports;
pub mod problems;
pub mod projects;
pub mod query;
pub mod replication;
pub mod request;
pub mod requests;
pub mod response;
pub mod runtimes;
pub mod services;
pub mod side_release;
pub mod sign_in;
pub mod source;
pub mod states;
pub mod trust;
pub mod usage;
pub mod volumes;
pub mod webhooks;

/// If a request has this header, with any value, the same header of the response lists the REST addresses of all
/// controllers, separated by commas.
pub const CONTROLLERS_HEADER: &str = "pontoon-controllers";

pub use client::Call;
pub use endpoint::{Endpoint, Needs, call};
pub use error::{ErrorBody, ErrorCode, ErrorDetail};
pub use request::{
    ChangeEnv, ChangeLabels, CreateApp, CreateToken, DownloadSource, LabelItem, OpenTerminal, PreviewSettings,
    Rollback, RunOneOff, SetScale, StartBuild, TerminalSettings, TransferLeader, WITHOUT_TERMINALS,
};
pub use response::{
    App, AppScale, Audit, AuditRecord, Balancer, Build, Changed, Controller, ControllerTiming, CreatedToken,
    Deployment, DrainCheck, Exit, Host, ItemChanged, LogLine, MembershipChanged, MissingVariable, NextToBalance,
    Release, Route, RouteTarget, RunningVersion, Servo, Source, Status, Token, Upgrade,
};
