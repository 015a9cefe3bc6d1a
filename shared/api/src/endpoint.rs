//! All REST endpoints, with the access that each needs. The server builds its router from this table, so an endpoint without a
//! row cannot be reached, and a row without a handler does not compile. `GET /v1/openapi.json` describes it to programs.

use std::collections::BTreeMap;

use pontoon_model::labels::Labels;
use pontoon_model::{AppLimits, AutoscaleRules, Link, ProcessName, StoredBackup, VolumeAction};
use schemars::SchemaGenerator;
use serde_json::Value;

use crate::autoscale::Autoscale;
use crate::backups::{Backups, BackupsSet, SetBackups};
use crate::dns::DnsCheck;
use crate::history::{AppPoint, History, HostPoint};
use crate::jobs::Job;
use crate::log_drains::{LogDrain, PutLogDrain};
use crate::openapi::{Binary, Events, File, Git, Json, Lines, Metrics, OptionalJson, Part as _, Query, Tar, WebSocket};
use crate::pools::{Pool, PutPool};
use crate::query::*;
use crate::requests::{AppRequests, TailLine};
use crate::services::{ChangeLinks, CreateService, CreatedService, Service, ServiceUrl};
use crate::usage::Usage;
use crate::volumes::{AppData, Prune, Volume};
use crate::webhooks::{PutWebhook, Webhook, WebhookAdded};
use crate::*;

/// The access that the token of a request must give.
///
/// | | `admin` | `read` | `deploy:APP` |
/// |---|---|---|---|
/// | `Any` | yes | yes | yes, but the response contains only what belongs to APP |
/// | `Read` | yes | yes | no |
/// | `ReadApp` | yes | yes | if the path names APP |
/// | `OwnApp` | yes | no | if the path names APP |
/// | `OwnApps` | yes | no | if every app of the body is APP |
/// | `Admin` | yes | no | no |
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Needs {
    /// Any valid token. If it is for one app, the response contains only what belongs to that.
    Any,
    /// Read access to the cluster, such as its machines.
    Read,
    /// Read access to the app in the path.
    ReadApp,
    /// Full access to the app in the path, including its environment.
    OwnApp,
    /// Full access to every app in the body; the handler checks this.
    OwnApps,
    /// Full access to the cluster.
    Admin,
}

impl Needs {
    /// For the description of an endpoint.
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Any => "any; one for single apps gets only what belongs to these",
            Self::Read => "`read` or `admin`",
            Self::ReadApp => "`read`, `deploy:APP` or `admin`",
            Self::OwnApp | Self::OwnApps => "`deploy:APP` or `admin`",
            Self::Admin => "`admin`",
        }
    }
}

impl Endpoint {
    /// The first part of the path, by which endpoints are grouped.
    pub fn group(self) -> &'static str {
        self.path().trim_start_matches("/v1").split('/').nth(1).unwrap_or_default()
    }
}

macro_rules! endpoints {
    ($($(#[doc = $doc:literal])* $name:ident: $method:ident $path:literal, $needs:ident, $request:ty => $answer:ty;)*) => {
        /// A method of a path.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Endpoint {
            $($(#[doc = $doc])* #[doc = concat!("`", stringify!($method), " ", $path, "`")] $name,)*
        }

        impl Endpoint {
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// The name in audit records.
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }

            pub fn method(self) -> &'static str {
                match self { $(Self::$name => stringify!($method),)* }
            }

            /// The path, with parameters in braces.
            pub fn path(self) -> &'static str {
                match self { $(Self::$name => $path,)* }
            }

            pub fn needs(self) -> Needs {
                match self { $(Self::$name => Needs::$needs,)* }
            }

            /// What people should know besides the name; may be empty.
            pub(crate) fn text(self) -> &'static str {
                match self { $(Self::$name => concat!($($doc,)* ""),)* }
            }

            /// What requests and answers consist of.
            pub(crate) fn describe(self, schemas: &mut SchemaGenerator) -> (Value, Value) {
                match self { $(Self::$name => (<$request>::describe(schemas), <$answer>::describe(schemas)),)* }
            }
        }
    };
}

endpoints! {
    ShowStatus: GET "/v1/status", Any, () => Json<Status>;
    ListApps: GET "/v1/apps", Any, () => Json<Vec<App>>;
    CreateApp: POST "/v1/apps", Admin, Json<CreateApp> => Json<App>;
    ShowApp: GET "/v1/apps/{app}", ReadApp, () => Json<App>;
    /// With all that belongs to it.
    DestroyApp: DELETE "/v1/apps/{app}", Admin, () => Json<Changed>;
    /// tar.gz, zip, tar or tar.zst. To deploy it, start a build.
    UploadSource: POST "/v1/apps/{app}/source", OwnApp, File<UploadQuery> => Json<Source>;
    DownloadSource: POST "/v1/apps/{app}/source/download", OwnApp, Json<DownloadSource> => Json<Source>;
    StartBuild: POST "/v1/apps/{app}/builds", OwnApp, Json<StartBuild> => Json<Build>;
    ShowBuild: GET "/v1/apps/{app}/builds/{build}", ReadApp, () => Json<Build>;
    /// The newest first.
    ListDeployments: GET "/v1/apps/{app}/deployments", ReadApp, () => Json<Vec<Deployment>>;
    CancelDeployment: DELETE "/v1/apps/{app}/deployments/{deployment}", OwnApp, () => Json<Changed>;
    ListJobs: GET "/v1/apps/{app}/jobs", ReadApp, () => Json<Vec<Job>>;
    /// Runs a job now.
    RunJob: POST "/v1/apps/{app}/jobs/{job}", OwnApp, () => Json<Servo>;
    /// Of all apps or of one, the newest first.
    ListBuilds: GET "/v1/builds", Any, Query<AppQuery> => Json<Vec<Build>>;
    CancelBuild: DELETE "/v1/apps/{app}/builds/{build}", OwnApp, () => Json<Changed>;
    BuildLog: GET "/v1/apps/{app}/builds/{build}/log", ReadApp, Query<LogQuery> => Lines<LogLine>;
    /// Git asks here before it sends anything. `app` may end with `.git`.
    BeginPush: GET "/git/{app}/info/refs", OwnApp, () => Git;
    Push: POST "/git/{app}/git-receive-pack", OwnApp, Git => Git;
    /// For webhooks of the repository's host.
    Pull: POST "/git/{app}/pull", OwnApp, Git => Git;
    ShowDeployment: GET "/v1/apps/{app}/deployments/{deployment}", ReadApp, () => Json<Deployment>;
    /// The newest first.
    ListReleases: GET "/v1/apps/{app}/releases", ReadApp, () => Json<Vec<Release>>;
    Rollback: POST "/v1/apps/{app}/rollback", OwnApp, OptionalJson<Rollback> => Json<Changed>;
    Restart: POST "/v1/apps/{app}/restart", OwnApp, () => Json<Changed>;
    SetScale: PUT "/v1/apps/{app}/scale", OwnApp, Json<SetScale> => Json<Changed>;
    /// Rules by which the number of servos follows the load, with the decisions and the forecast.
    ShowAutoscale: GET "/v1/apps/{app}/autoscale", ReadApp, () => Json<Autoscale>;
    /// The rules of all process types; without any, the number stays as it is.
    SetAutoscale: PUT "/v1/apps/{app}/autoscale", OwnApp, Json<BTreeMap<ProcessName, AutoscaleRules>> => Json<Changed>;
    /// Numbers of the app, such as the length of a queue, for its rules.
    ReportMetrics: POST "/v1/apps/{app}/metrics", OwnApp, Json<BTreeMap<String, u64>> => Json<Changed>;
    ShowEnv: GET "/v1/apps/{app}/env", OwnApp, () => Json<BTreeMap<String, String>>;
    ChangeEnv: PATCH "/v1/apps/{app}/env", OwnApp, Json<ChangeEnv> => Json<Changed>;
    ShowLabels: GET "/v1/apps/{app}/labels", ReadApp, () => Json<Labels>;
    ChangeLabels: PATCH "/v1/apps/{app}/labels", OwnApp, Json<ChangeLabels> => Json<Changed>;
    /// 1 to 1,000 changes; the answer has a result for each, in the same order.
    ChangeManyLabels: PATCH "/v1/labels", OwnApps, Json<Vec<LabelItem>> => Json<Vec<ItemChanged>>;
    RunOneOff: POST "/v1/apps/{app}/run", OwnApp, Json<RunOneOff> => Json<Servo>;
    ListServos: GET "/v1/apps/{app}/servos", ReadApp, () => Json<Vec<Servo>>;
    ShowServo: GET "/v1/apps/{app}/servos/{servo}", ReadApp, () => Json<Servo>;
    /// Only a one-off.
    EndOneOff: DELETE "/v1/apps/{app}/servos/{servo}", OwnApp, () => Json<Changed>;
    RestartServo: POST "/v1/apps/{app}/servos/{servo}/restart", OwnApp, () => Json<Changed>;
    ServoLog: GET "/v1/apps/{app}/servos/{servo}/log", ReadApp, Query<LogQuery> => Lines<LogLine>;
    /// Runs a command in the servo, as `docs/rest.md` describes.
    OpenTerminal: GET "/v1/apps/{app}/servos/{servo}/terminal", OwnApp, () => WebSocket;
    /// The output of all servos.
    AppLogs: GET "/v1/apps/{app}/logs", ReadApp, Query<LogQuery> => Lines<LogLine>;
    ShowRequests: GET "/v1/apps/{app}/requests", ReadApp, () => Json<AppRequests>;
    /// Requests as they are answered.
    TailRequests: GET "/v1/apps/{app}/requests/tail", ReadApp, Query<TailQuery> => Lines<TailLine>;
    /// The changes of the state, as `docs/rest.md` describes them.
    FollowEvents: GET "/v1/events", Any, Query<EventQuery> => Events;
    ListDomains: GET "/v1/domains", Any, Query<AppQuery> => Json<Vec<edge::Domain>>;
    AddDomain: POST "/v1/apps/{app}/domains", OwnApp, Json<edge::AddDomain> => Json<edge::DomainAdded>;
    RemoveDomain: DELETE "/v1/apps/{app}/domains", OwnApp, Query<DomainQuery> => Json<Changed>;
    /// Where a host name leads, as this controller sees it.
    CheckDns: GET "/v1/dns/{name}", Any, () => Json<DnsCheck>;
    ShowTraffic: GET "/v1/apps/{app}/traffic", ReadApp, () => Json<edge::Traffic>;
    /// Absent fields stay as they are.
    ChangeTraffic: PATCH "/v1/apps/{app}/traffic", OwnApp, Json<edge::ChangeTraffic> => Json<Changed>;
    ShowAccess: GET "/v1/apps/{app}/access", ReadApp, () => Json<edge::Access>;
    /// Absent fields stay as they are; null removes a setting.
    ChangeAccess: PATCH "/v1/apps/{app}/access", OwnApp, Json<edge::ChangeAccess> => Json<Changed>;
    ShowLimits: GET "/v1/apps/{app}/limits", ReadApp, () => Json<AppLimits>;
    SetLimits: PUT "/v1/apps/{app}/limits", Admin, Json<AppLimits> => Json<Changed>;
    /// Canaries and previews.
    ListBeside: GET "/v1/apps/{app}/beside", ReadApp, () => Json<Vec<side_release::SideRelease>>;
    SetBeside: PUT "/v1/apps/{app}/beside/{release}", OwnApp, Json<side_release::SetSideRelease> => Json<Changed>;
    PromoteBeside: POST "/v1/apps/{app}/beside/{release}/promote", OwnApp, OptionalJson<side_release::Promote> => Json<Changed>;
    StopBeside: DELETE "/v1/apps/{app}/beside/{release}", OwnApp, () => Json<Changed>;
    ListPorts: GET "/v1/ports", Any, Query<AppQuery> => Json<Vec<ports::Port>>;
    AddPort: POST "/v1/apps/{app}/ports", OwnApp, Json<ports::AddPort> => Json<ports::Port>;
    RemovePort: DELETE "/v1/apps/{app}/ports/{port}", OwnApp, () => Json<Changed>;
    /// Never a key.
    ListCertificates: GET "/v1/certificates", Read, () => Json<Vec<edge::Certificate>>;
    PutCertificate: POST "/v1/certificates", Admin, Json<edge::PutCertificate> => Json<edge::Certificate>;
    RemoveCertificate: DELETE "/v1/certificates/{fingerprint}", Admin, () => Json<Changed>;
    /// The settings, and the certificate of each host name.
    ShowAcme: GET "/v1/acme", Read, () => Json<acme::Acme>;
    SetAcme: PUT "/v1/acme", Admin, Json<acme::SetAcme> => Json<Changed>;
    /// Existing certificates are used until they expire.
    EndAcme: DELETE "/v1/acme", Admin, () => Json<Changed>;
    RetryOrders: POST "/v1/acme/retry", Admin, Json<acme::RetryOrders> => Json<Changed>;
    /// What hosts and servos use.
    ShowUsage: GET "/v1/usage", Any, () => Json<Usage>;
    AppHistory: GET "/v1/apps/{app}/history", ReadApp, Query<HistoryQuery> => Json<History<AppPoint>>;
    HostHistory: GET "/v1/hosts/{host}/history", Read, Query<HistoryQuery> => Json<History<HostPoint>>;
    /// For Prometheus.
    ShowMetrics: GET "/v1/metrics", Read, () => Metrics;
    /// Pools of rented machines, with what was done and why.
    ListPools: GET "/v1/pools", Read, () => Json<Vec<Pool>>;
    /// With another template, the machines are replaced one by one.
    PutPool: PUT "/v1/pools/{pool}", Admin, Json<PutPool> => Json<Changed>;
    /// Only without machines.
    RemovePool: DELETE "/v1/pools/{pool}", Admin, () => Json<Changed>;
    /// The program `pontoon`, for new machines.
    LoadProgram: GET "/v1/program", Any, Query<ProgramQuery> => Binary;
    /// Also those of apps that were destroyed.
    ListVolumes: GET "/v1/volumes", Read, () => Json<Vec<Volume>>;
    /// Only without servos that use it. Its files stay on the host.
    RemoveVolume: DELETE "/v1/apps/{app}/volumes/{volume}", OwnApp, () => Json<Changed>;
    /// The volumes and snapshots of all apps that have any.
    ListData: GET "/v1/data", Read, () => Json<Vec<AppData>>;
    /// Volumes, snapshots and tasks; also of an app that was destroyed.
    ShowData: GET "/v1/apps/{app}/data", ReadApp, () => Json<AppData>;
    /// The `index` of the answer is the id of the task. `destroy` and `failover` need `admin`.
    StartVolumeTask: POST "/v1/apps/{app}/data/task", OwnApp, Json<VolumeAction> => Json<Changed>;
    /// Leaves the volumes as they were.
    CancelVolumeTask: DELETE "/v1/apps/{app}/data/task", OwnApp, () => Json<Changed>;
    /// Deletes the files that were set aside.
    PruneVolumes: POST "/v1/apps/{app}/data/prune", Admin, Json<Prune> => Json<Changed>;
    /// By internal name.
    ListLinks: GET "/v1/apps/{app}/links", ReadApp, () => Json<BTreeMap<String, Link>>;
    /// Also attaches and detaches services. The token must cover the apps that new links lead to.
    ChangeLinks: PATCH "/v1/apps/{app}/links", OwnApp, Json<ChangeLinks> => Json<Changed>;
    ListServices: GET "/v1/services", Any, () => Json<Vec<Service>>;
    /// A service is an app, so all endpoints of apps apply to it.
    CreateService: POST "/v1/services", Admin, Json<CreateService> => Json<CreatedService>;
    ShowServiceUrl: GET "/v1/apps/{app}/service-url", OwnApp, () => Json<ServiceUrl>;
    ListLogDrains: GET "/v1/log-drains", Read, () => Json<Vec<LogDrain>>;
    PutLogDrain: PUT "/v1/log-drains/{drain}", Admin, Json<PutLogDrain> => Json<Changed>;
    RemoveLogDrain: DELETE "/v1/log-drains/{drain}", Admin, () => Json<Changed>;
    ListWebhooks: GET "/v1/webhooks", Read, () => Json<Vec<Webhook>>;
    /// The only answer that contains the key.
    PutWebhook: PUT "/v1/webhooks/{webhook}", Admin, Json<PutWebhook> => Json<WebhookAdded>;
    RemoveWebhook: DELETE "/v1/webhooks/{webhook}", Admin, () => Json<Changed>;
    /// Sends a test event.
    TestWebhook: POST "/v1/webhooks/{webhook}/test", Admin, () => Json<()>;
    ListHosts: GET "/v1/hosts", Read, () => Json<Vec<Host>>;
    /// The app whose restart would spread servos more evenly. Changes nothing.
    NextToBalance: GET "/v1/hosts/balance", Read, Query<BalanceQuery> => Json<NextToBalance>;
    /// Moves its servos to other hosts.
    DrainHost: POST "/v1/hosts/{host}/drain", Admin, () => Json<Changed>;
    LabelHost: PATCH "/v1/hosts/{host}/labels", Admin, Json<ChangeLabels> => Json<Changed>;
    /// It gets servos again.
    UndrainHost: DELETE "/v1/hosts/{host}/drain", Admin, () => Json<Changed>;
    ListControllers: GET "/v1/controllers", Read, () => Json<Vec<Controller>>;
    /// Also revokes its key.
    RemoveController: DELETE "/v1/controllers/{controller}", Admin, Query<RemoveControllerQuery> => Json<MembershipChanged>;
    PromoteController: POST "/v1/controllers/{controller}/promote", Admin, () => Json<MembershipChanged>;
    TransferLeader: POST "/v1/leader", Admin, Json<TransferLeader> => Json<MembershipChanged>;
    ListBalancers: GET "/v1/balancers", Read, () => Json<Vec<Balancer>>;
    ListRoutes: GET "/v1/routes", Any, Query<RoutesQuery> => Json<Vec<Route>>;
    /// The one that was sent.
    ShowOwnToken: GET "/v1/token", Any, () => Json<Token>;
    ListTokens: GET "/v1/tokens", Admin, () => Json<Vec<Token>>;
    /// The only answer that contains the token.
    CreateToken: POST "/v1/tokens", Admin, Json<CreateToken> => Json<CreatedToken>;
    ListJoinTokens: GET "/v1/join-tokens", Admin, () => Json<Vec<trust::JoinToken>>;
    /// The only answer that contains the token.
    CreateJoinToken: POST "/v1/join-tokens", Admin, Json<trust::CreateJoinToken> => Json<trust::JoinToken>;
    RevokeJoinToken: DELETE "/v1/join-tokens/{id}", Admin, () => Json<Changed>;
    ListMachines: GET "/v1/machines", Read, () => Json<Vec<trust::Machine>>;
    /// Its certificates are refused from then on.
    RevokeMachine: DELETE "/v1/machines/{role}/{name}", Admin, () => Json<Changed>;
    ShowCa: GET "/v1/ca", Read, () => Json<trust::Ca>;
    /// A new authority signs.
    RotateCa: POST "/v1/ca/rotate", Admin, () => Json<Changed>;
    /// The old authority is no longer trusted.
    RetireCa: POST "/v1/ca/retire", Admin, Json<trust::RetireAuthority> => Json<Changed>;
    /// Whether Pontoon can be upgraded.
    CheckUpgrade: GET "/v1/upgrade", Read, () => Json<Upgrade>;
    ShowAudit: GET "/v1/audit", Admin, Query<AuditQuery> => Json<Audit>;
    /// The whole state at one index, unencrypted. `pontoon backup` encrypts it.
    Backup: GET "/v1/backup", Admin, Query<BackupQuery> => Tar;
    /// Where the cluster stores its own backups; null if it makes none.
    ShowBackups: GET "/v1/backups", Read, () => Json<Option<Backups>>;
    /// The answer has the passphrase that opens the backups.
    SetBackups: PUT "/v1/backups", Admin, Json<SetBackups> => Json<BackupsSet>;
    /// The stored ones stay.
    EndBackups: DELETE "/v1/backups", Admin, () => Json<Changed>;
    /// The oldest first.
    ListStoredBackups: GET "/v1/backups/stored", Read, () => Json<Vec<StoredBackup>>;
    /// Asks for a backup at once.
    MakeBackup: POST "/v1/backups/stored", Admin, () => Json<Changed>;
    RevokeToken: DELETE "/v1/tokens/{token}", Admin, () => Json<Changed>;
    /// This description.
    ShowOpenApi: GET "/v1/openapi.json", Any, () => Json<Value>;
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_endpoint_is_listed_once_and_needs_access_that_fits_its_path_and_method() {
        let rows: BTreeSet<_> = Endpoint::ALL.iter().map(|row| (row.path(), row.method())).collect();
        assert_eq!(rows.len(), Endpoint::ALL.len());
        for row in Endpoint::ALL {
            let of_app = ["/v1/apps/{app}", "/git/{app}/"].iter().any(|start| row.path().starts_with(start));
            assert!(of_app || !matches!(row.needs(), Needs::ReadApp | Needs::OwnApp), "{row:?}");
            // A change is never open to tokens with read access.
            assert!(row.method() == "GET" || matches!(row.needs(), Needs::OwnApp | Needs::OwnApps | Needs::Admin));
        }
    }
}
