//! What every REST handler builds on: serving, authentication, scopes, extractors, errors and proposing changes.
//!
//! It knows no feature. Handlers live in the folder of their feature, and [`crate::router`] maps endpoints to them.

pub(crate) mod allowlist;
pub(crate) mod auth;
pub(crate) mod caller;
pub(crate) mod change;
mod cluster;
mod controllers_header;
pub(crate) mod error;
pub(crate) mod extract;
mod failures;
mod git_client;
pub(crate) mod guard;
pub(crate) mod index_header;
pub(crate) mod large_response;
mod levels;
mod limits;
mod offers;
pub(crate) mod operation;
pub(crate) mod paging;
pub(crate) mod params;
mod person;
mod scopes;
mod sealing;
mod serve;
mod service;
pub(crate) mod state_copy;
pub(crate) mod token_uses;
pub(crate) mod worker;

#[cfg(test)]
mod tests;

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;

use pontoon_consensus::joining::members::Members;
use pontoon_consensus::{Consensus, Leadership};
use pontoon_kit::CancellationToken;
use pontoon_model::{ApiToken, ControllerName};
use tokio::sync::watch;

use crate::audit::AuditLog;
use crate::blobs::{BlobStore, Fetcher, Replicator};
use crate::history::History;
use crate::latest_gaps::LatestGaps;
use crate::leader::WaitReasons;
use crate::network::Network;
use crate::newest_version::NewestVersion;
use crate::sessions::empty_databases::EmptyDatabases;
use crate::sessions::requests::RequestStats;
use crate::sessions::usage::UsageReports;
use crate::sessions::{Heartbeats, Logs, Tails, Terminals, Tunnels};
use token_uses::TokenUses;

pub use auth::TokenHash;
pub use cluster::Cluster;
pub(crate) use error::code_of;
pub use failures::Failures;
pub use limits::Limits;
pub use serve::{divert_balancers, serve};
pub(crate) use service::ClientAddress;
pub use service::Rest;

/// What the layers below the features offer to handlers. Clones share it.
#[derive(Clone)]
pub struct Api {
    // One `Arc`, because it is cloned for each request.
    parts: Arc<(ApiParts, Derived)>,
}

/// Values computed from the parts.
struct Derived {
    empty_databases: EmptyDatabases,
    gaps: LatestGaps,
    newest_version: NewestVersion,
    /// The token of `token_file`, accepted until it is committed.
    first_token: Option<Arc<ApiToken>>,
}

impl Api {
    /// Shares `parts`.
    pub fn new(parts: ApiParts) -> Self {
        let first_token = parts.token.map(auth::first_token);
        let (empty_databases, gaps, newest_version) = Default::default();
        let derived = Derived { first_token, empty_databases, gaps, newest_version };
        Self { parts: Arc::new((parts, derived)) }
    }

    pub(crate) fn gaps(&self) -> &LatestGaps {
        &self.parts.1.gaps
    }

    pub(crate) fn newest_version(&self) -> &NewestVersion {
        &self.parts.1.newest_version
    }

    pub(crate) fn empty_databases(&self) -> &EmptyDatabases {
        &self.parts.1.empty_databases
    }
}

impl Deref for Api {
    type Target = ApiParts;

    fn deref(&self) -> &ApiParts {
        &self.parts.0
    }
}

impl Api {
    pub(crate) fn first_token(&self) -> Option<&Arc<ApiToken>> {
        self.parts.1.first_token.as_ref()
    }
}

/// The parts that handlers use.
#[derive(Clone)]
pub struct ApiParts {
    pub name: ControllerName,
    /// The hash of the token in `token_file`; accepted until the cluster has tokens of its own.
    pub token: Option<TokenHash>,
    /// Records when tokens are used.
    pub uses: TokenUses,
    pub failures: Arc<Failures>,
    pub audit: AuditLog,
    pub consensus: Arc<Consensus>,
    /// Changes the membership.
    pub(crate) members: Members,
    pub data_dir: PathBuf,
    pub cluster: Cluster,
    pub leadership: watch::Receiver<Leadership>,
    pub store: BlobStore,
    /// Fetches sources that this controller lacks.
    pub fetcher: Fetcher,
    /// Stores sources on a majority.
    pub replicator: Replicator,
    pub logs: Logs,
    pub terminals: Terminals,
    pub tunnels: Tunnels,
    pub network: Network,
    /// The request counts that the balancers connected here report.
    pub requests: RequestStats,
    /// What the hosts of those agents use.
    pub usage: UsageReports,
    /// What apps and hosts did and used earlier.
    pub history: History,
    /// Live tails of requests.
    pub tails: Tails,
    /// What those balancers have acknowledged.
    pub heartbeats: Heartbeats,
    /// Why apps wait.
    pub wait_reasons: WaitReasons,
    /// Limits concurrent requests.
    pub limits: Limits,
    /// First and last of the ports that apps get on balancers.
    pub tcp_ports: (u16, u16),
    /// Whether `acme_dns_hook` is configured.
    pub acme_by_dns: bool,
    /// Whether this controller is configured as a voter.
    pub voter: bool,
    pub shutdown: CancellationToken,
}
