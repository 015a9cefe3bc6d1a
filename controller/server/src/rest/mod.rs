//! The REST API: thin handlers over the local copy of the state and the proposer. Routes are listed in `pontoon_api`.

mod acme;
mod app_access;
mod apps;
mod audit;
mod auth;
mod autoscale;
mod backup;
mod backups;
mod batching;
mod builds;
mod caller;
mod change;
mod controllers;
mod controllers_header;
mod convert;
mod dns;
mod edge;
mod env;
mod error;
mod event_rows;
mod events;
mod extract;
mod failures;
pub mod git;
mod guard;
mod history;
mod index_header;
mod jobs;
mod labels;
mod large_response;
mod limits;
mod links;
mod log_drains;
mod logs;
mod machines;
mod metrics;
#[cfg(feature = "next-level")]
mod next_level;
mod openapi;
mod pools;
mod ports;
mod releases;
mod requests;
mod sealing;
mod serve;
mod service;
mod services;
mod servos;
mod side_release;
mod source;
mod status;
mod terminals;
mod tls;
mod tokens;
mod trust;
mod upgrade;
mod usage;
mod volumes;
mod webhooks;

#[cfg(test)]
mod tests;

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::routing::MethodRouter;
use pontoon_api::Endpoint;
use pontoon_kit::CancellationToken;
use pontoon_model::{ApiToken, ControllerName};
use tokio::sync::watch;

use crate::audit::AuditLog;
use crate::autoscale::ScalingStatuses;
use crate::blobs::{BlobStore, Fetcher, Replicator};
use crate::download::Downloads;
use crate::history::History;
use crate::leader::WaitReasons;
use crate::problems::ProblemTimes;
use crate::requests::RequestStats;
use crate::sealing::SealingKeys;
use crate::sessions::{ConnectedMachines, Heartbeats, Logs, Tails, Terminals};
use crate::tokens::TokenUses;
use crate::usage::UsageReports;
use pontoon_consensus::joining::members::Members;
use pontoon_consensus::{Consensus, Leadership, Proposer, StateFeed};

pub use auth::{MIN_TOKEN, TokenHash};
pub(crate) use error::code_of;
pub use failures::Failures;
pub use git::Repositories;
pub use limits::Limits;
pub use serve::serve;
pub use service::Rest;
pub(crate) use status::problems;
pub use tls::{Tls, TlsError, TlsFiles};

/// The state that axum passes to every handler. Clones share it.
#[derive(Clone)]
pub struct Api {
    // One `Arc`, because it is cloned for each request.
    parts: Arc<(ApiParts, Derived)>,
}

/// Values computed from the parts.
struct Derived {
    /// The token of `token_file`, accepted until it is committed.
    first_token: Option<Arc<ApiToken>>,
}

impl Api {
    /// Shares `parts`.
    pub fn new(parts: ApiParts) -> Self {
        let first_token = parts.token.map(auth::first_token);
        Self { parts: Arc::new((parts, Derived { first_token })) }
    }
}

impl Deref for Api {
    type Target = ApiParts;

    fn deref(&self) -> &ApiParts {
        &self.parts.0
    }
}

impl Api {
    fn first_token(&self) -> Option<&Arc<ApiToken>> {
        self.parts.1.first_token.as_ref()
    }
}

/// The parts that handlers use.
pub struct ApiParts {
    pub name: ControllerName,
    /// The hash of the token in `token_file`; accepted until the cluster has tokens of its own.
    pub token: Option<TokenHash>,
    /// Records when tokens are used.
    pub uses: TokenUses,
    pub failures: Failures,
    pub audit: AuditLog,
    pub consensus: Arc<Consensus>,
    /// Changes the membership.
    pub(crate) members: Members,
    pub data_dir: PathBuf,
    pub feed: StateFeed,
    pub proposer: Proposer,
    pub leadership: watch::Receiver<Leadership>,
    pub store: BlobStore,
    /// Fetches sources that this controller lacks.
    pub fetcher: Fetcher,
    /// Stores sources on a majority.
    pub replicator: Replicator,
    pub logs: Logs,
    pub terminals: Terminals,
    /// The agents and balancers that are connected here.
    pub connected: ConnectedMachines,
    /// The request counts that those balancers report.
    pub requests: RequestStats,
    /// What the hosts of those agents use.
    pub usage: UsageReports,
    /// Why apps are or are not being scaled.
    pub scaling: ScalingStatuses,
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
    /// The repositories that take pushes.
    pub repositories: Repositories,
    pub downloads: Downloads,
    /// Whether `acme_dns_hook` is configured.
    pub acme_by_dns: bool,
    /// Encrypts secrets that are set, and decrypts those that are shown.
    pub sealing: SealingKeys,
    pub problem_times: ProblemTimes,
    pub shutdown: CancellationToken,
}

/// Maps an endpoint to its handler, behind the check of the scope that it needs.
fn handler(endpoint: Endpoint) -> MethodRouter<Api> {
    use guard::route;
    match endpoint {
        Endpoint::ShowStatus => route(endpoint, status::show),
        Endpoint::ListApps => route(endpoint, apps::list),
        Endpoint::CreateApp => route(endpoint, apps::create),
        Endpoint::ShowApp => route(endpoint, apps::show),
        Endpoint::DestroyApp => route(endpoint, apps::destroy),
        Endpoint::UploadSource => route(endpoint, source::upload),
        Endpoint::DownloadSource => route(endpoint, source::download),
        Endpoint::StartBuild => route(endpoint, builds::start),
        Endpoint::BeginPush => route(endpoint, git::references),
        Endpoint::Push => route(endpoint, git::push),
        Endpoint::Pull => route(endpoint, git::pull),
        Endpoint::ShowBuild => route(endpoint, builds::show),
        Endpoint::ListDeployments => route(endpoint, builds::deployments),
        Endpoint::CancelDeployment => route(endpoint, builds::cancel_deployment),
        Endpoint::ListJobs => route(endpoint, jobs::list),
        Endpoint::RunJob => route(endpoint, jobs::run),
        Endpoint::ListBuilds => route(endpoint, builds::list),
        Endpoint::CancelBuild => route(endpoint, builds::cancel),
        Endpoint::BuildLog => route(endpoint, logs::build),
        Endpoint::ShowDeployment => route(endpoint, builds::deployment),
        Endpoint::ListReleases => route(endpoint, releases::list),
        Endpoint::Rollback => route(endpoint, releases::rollback),
        Endpoint::Restart => route(endpoint, releases::restart),
        Endpoint::SetScale => route(endpoint, apps::scale),
        Endpoint::ShowAutoscale => route(endpoint, autoscale::show),
        Endpoint::SetAutoscale => route(endpoint, autoscale::set),
        Endpoint::ReportMetrics => route(endpoint, autoscale::report),
        Endpoint::ShowEnv => route(endpoint, env::show),
        Endpoint::ChangeEnv => route(endpoint, env::change),
        Endpoint::ShowLabels => route(endpoint, labels::show),
        Endpoint::ChangeLabels => route(endpoint, labels::change),
        Endpoint::ChangeManyLabels => route(endpoint, labels::change_many),
        Endpoint::RunOneOff => route(endpoint, servos::run),
        Endpoint::ListServos => route(endpoint, servos::list),
        Endpoint::ShowServo => route(endpoint, servos::show),
        Endpoint::EndOneOff => route(endpoint, servos::end),
        Endpoint::RestartServo => route(endpoint, servos::restart),
        Endpoint::ServoLog => route(endpoint, logs::servo),
        Endpoint::OpenTerminal => route(endpoint, terminals::open),
        Endpoint::AppLogs => route(endpoint, logs::app),
        Endpoint::ShowRequests => route(endpoint, requests::show),
        Endpoint::TailRequests => route(endpoint, requests::tail),
        Endpoint::FollowEvents => route(endpoint, events::follow),
        Endpoint::ListDomains => route(endpoint, edge::domains),
        Endpoint::AddDomain => route(endpoint, edge::add_domain),
        Endpoint::RemoveDomain => route(endpoint, edge::remove_domain),
        Endpoint::CheckDns => route(endpoint, dns::check),
        Endpoint::ShowTraffic => route(endpoint, edge::traffic),
        Endpoint::ChangeTraffic => route(endpoint, edge::change_traffic),
        Endpoint::ShowAccess => route(endpoint, app_access::show),
        Endpoint::ChangeAccess => route(endpoint, app_access::change),
        Endpoint::ShowLimits => route(endpoint, app_access::limits),
        Endpoint::SetLimits => route(endpoint, app_access::set_limits),
        Endpoint::ListBeside => route(endpoint, side_release::list),
        Endpoint::SetBeside => route(endpoint, side_release::set),
        Endpoint::PromoteBeside => route(endpoint, side_release::promote),
        Endpoint::StopBeside => route(endpoint, side_release::stop),
        Endpoint::ListPorts => route(endpoint, ports::list),
        Endpoint::AddPort => route(endpoint, ports::add),
        Endpoint::RemovePort => route(endpoint, ports::remove),
        Endpoint::ListCertificates => route(endpoint, edge::certificates),
        Endpoint::PutCertificate => route(endpoint, edge::put_certificate),
        Endpoint::RemoveCertificate => route(endpoint, edge::remove_certificate),
        Endpoint::ShowAcme => route(endpoint, acme::show),
        Endpoint::SetAcme => route(endpoint, acme::set),
        Endpoint::EndAcme => route(endpoint, acme::end),
        Endpoint::RetryOrders => route(endpoint, acme::retry),
        Endpoint::ShowUsage => route(endpoint, usage::show),
        Endpoint::AppHistory => route(endpoint, history::of_app),
        Endpoint::HostHistory => route(endpoint, history::of_host),
        Endpoint::ShowMetrics => route(endpoint, metrics::show),
        Endpoint::ListVolumes => route(endpoint, volumes::list),
        Endpoint::RemoveVolume => route(endpoint, volumes::remove),
        Endpoint::ListData => route(endpoint, volumes::list_data),
        Endpoint::ShowData => route(endpoint, volumes::show),
        Endpoint::StartVolumeTask => route(endpoint, volumes::start),
        Endpoint::CancelVolumeTask => route(endpoint, volumes::cancel),
        Endpoint::PruneVolumes => route(endpoint, volumes::prune),
        Endpoint::ListLinks => route(endpoint, links::list),
        Endpoint::ChangeLinks => route(endpoint, links::change),
        Endpoint::ListServices => route(endpoint, services::list),
        Endpoint::CreateService => route(endpoint, services::create),
        Endpoint::ShowServiceUrl => route(endpoint, services::url),
        Endpoint::ListPools => route(endpoint, pools::list),
        Endpoint::PutPool => route(endpoint, pools::put),
        Endpoint::RemovePool => route(endpoint, pools::remove),
        Endpoint::LoadProgram => route(endpoint, pools::program),
        Endpoint::ListLogDrains => route(endpoint, log_drains::list),
        Endpoint::PutLogDrain => route(endpoint, log_drains::put),
        Endpoint::RemoveLogDrain => route(endpoint, log_drains::remove),
        Endpoint::ListWebhooks => route(endpoint, webhooks::list),
        Endpoint::PutWebhook => route(endpoint, webhooks::put),
        Endpoint::RemoveWebhook => route(endpoint, webhooks::remove),
        Endpoint::TestWebhook => route(endpoint, webhooks::test),
        Endpoint::ListHosts => route(endpoint, machines::hosts),
        Endpoint::NextToBalance => route(endpoint, machines::next_to_balance),
        Endpoint::DrainHost => route(endpoint, machines::drain),
        Endpoint::LabelHost => route(endpoint, machines::label),
        Endpoint::UndrainHost => route(endpoint, machines::undrain),
        Endpoint::ListControllers => route(endpoint, controllers::list),
        Endpoint::RemoveController => route(endpoint, controllers::remove),
        Endpoint::PromoteController => route(endpoint, controllers::promote),
        Endpoint::TransferLeader => route(endpoint, controllers::transfer),
        Endpoint::ListJoinTokens => route(endpoint, trust::tokens),
        Endpoint::CreateJoinToken => route(endpoint, trust::create_token),
        Endpoint::RevokeJoinToken => route(endpoint, trust::revoke_token),
        Endpoint::ListMachines => route(endpoint, trust::machines),
        Endpoint::RevokeMachine => route(endpoint, trust::revoke_machine),
        Endpoint::ShowCa => route(endpoint, trust::ca),
        Endpoint::RotateCa => route(endpoint, trust::rotate_ca),
        Endpoint::RetireCa => route(endpoint, trust::retire_ca),
        Endpoint::ListBalancers => route(endpoint, machines::balancers),
        Endpoint::ListRoutes => route(endpoint, machines::routes),
        Endpoint::ShowOwnToken => route(endpoint, tokens::own),
        Endpoint::ListTokens => route(endpoint, tokens::list),
        Endpoint::CreateToken => route(endpoint, tokens::create),
        Endpoint::RevokeToken => route(endpoint, tokens::revoke),
        Endpoint::CheckUpgrade => route(endpoint, upgrade::check),
        Endpoint::ShowAudit => route(endpoint, audit::show),
        Endpoint::Backup => route(endpoint, backup::make),
        Endpoint::ShowOpenApi => route(endpoint, openapi::show),
        Endpoint::ShowBackups => route(endpoint, backups::show),
        Endpoint::SetBackups => route(endpoint, backups::set),
        Endpoint::EndBackups => route(endpoint, backups::end),
        Endpoint::ListStoredBackups => route(endpoint, backups::stored),
        Endpoint::MakeBackup => route(endpoint, backups::make),
    }
}

/// All routes, made from the table of endpoints. Each has its full path: a nested router would take apart and rebuild
/// the path and extensions of every request.
fn routes(api: Api) -> Router {
    let all = Endpoint::ALL.iter();
    let routes = all.fold(Router::new(), |routes, endpoint| routes.route(endpoint.path(), handler(*endpoint)));
    #[cfg(feature = "next-level")]
    let routes = {
        use pontoon_api::Needs::{OwnApp, ReadApp};
        let show = guard::guarded("ShowNote", "GET", ReadApp, next_level::show);
        let change = guard::guarded("ChangeNote", "PUT", OwnApp, next_level::change);
        routes.route("/v1/apps/{app}/note", show.merge(change))
    };
    routes.fallback(error::no_such_path).method_not_allowed_fallback(error::no_such_method).with_state(api)
}
