//! The REST API `/v1`: its endpoints and bodies. Also the format of an app's `pontoon.toml` ([`manifest`]). Field names are
//! part of the API; unknown fields in requests are refused.
//!
//! [`endpoint`] lists all endpoints with the access that they need and the types of their bodies. The server builds its router and its
//! description ([`openapi`]) from that.
//!
//! Every `GET` accepts `?consistency=stale` (the default: the state of the answering controller, without waiting) or
//! `?consistency=linearizable` (includes every change that was acknowledged before), and `?at_index=N` (the state at that index
//! or later). The header `Pontoon-Index` of the response contains the Raft index of the state that was read.
//!
//! `GET /v1/events` follows the state: `event: change` for each applied entry that changed rows, with `id:` its index and
//! `data: {"index":7,"time":1764000000000,"changes":[{"table":"apps","key":"guestbook","row":{…}}]}`. The row is null if it was
//! removed. Otherwise it has those fields of the REST response that are stored in the row, never environment values. Tables:
//! `apps`, `releases`, `builds`, `deployments`, `servos`, `hosts`, `balancers`, `controllers`, `certificates` (never a key),
//! `orders` (of certificates, while they are in progress or have failed), `domains`, `traffic` (by app, `maintenance` among its
//! settings, without the pages; null: the defaults), `ports` (`APP/PROCESS`), `beside` (by app: all its canaries and previews,
//! where `servos` is null if their number follows from the share; null: none), `cluster`. It begins after `from` (or the
//! `Last-Event-ID` header, which wins), else at the present with `event: start`, `data: {"index":N}`. If the events after an
//! index are no longer available, the response is 410 `compacted`, or during a stream `event: compacted`, `data: {"oldest":N}`.
//! Then read the state again and continue from its index.
//!
//! If a request has the header `Pontoon-Controllers`, with any value, the same header of the response lists the REST addresses of
//! all controllers, separated by commas.
//!
//! Every request needs the header `Authorization: Bearer TOKEN`. The status is 401 if the token is not valid, 403 if its scopes
//! do not allow the request, and 429 if too many wrong tokens came from the same address. With a `deploy:APP` token, lists and
//! events contain only what belongs to that app. A change may have the header `Idempotency-Key: UUID or 32 hex digits`, so that
//! a retry is not applied twice. Errors have a 4xx or 5xx status and an [`ErrorBody`].

pub mod acme;
pub mod autoscale;
pub mod backups;
pub mod dns;
pub mod edge;
pub mod endpoint;
pub mod error;
pub mod history;
pub mod jobs;
pub mod log_drains;
pub mod manifest;
pub mod openapi;
pub mod pools;
pub mod ports;
pub mod problems;
pub mod query;
pub mod request;
pub mod requests;
pub mod response;
pub mod runtimes;
pub mod services;
pub mod side_release;
pub mod source;
pub mod trust;
pub mod usage;
pub mod volumes;
pub mod webhooks;

/// Header with the addresses of all controllers, see above.
pub const CONTROLLERS_HEADER: &str = "pontoon-controllers";

pub use endpoint::{Endpoint, Needs};
pub use error::{ErrorBody, ErrorCode, ErrorDetail};
pub use request::{
    ChangeEnv, ChangeLabels, CreateApp, CreateToken, DownloadSource, LabelItem, OpenTerminal, PreviewSettings,
    Rollback, RunOneOff, SetScale, StartBuild, TerminalSettings, TransferLeader, WITHOUT_TERMINALS,
};
pub use response::{
    App, AppScale, Audit, AuditRecord, Balancer, Build, Changed, Controller, ControllerTiming, CreatedToken,
    Deployment, Exit, Host, ItemChanged, LogLine, MembershipChanged, NextToBalance, Release, Route, RouteTarget,
    RunningVersion, Servo, Source, Status, Token, Upgrade,
};
