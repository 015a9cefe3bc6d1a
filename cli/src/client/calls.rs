//! The calls of the REST API, one method each.

use std::collections::BTreeMap;
use std::path::Path;

use pontoon_api::autoscale::Autoscale;
use pontoon_api::backups::{Backups, BackupsSet, SetBackups};
use pontoon_api::dns::DnsCheck;
use pontoon_api::history::{AppPoint, History, HostPoint};
use pontoon_api::jobs::Job;
use pontoon_api::log_drains::{LogDrain, PutLogDrain};
use pontoon_api::pools::{Pool, PutPool};
use pontoon_api::query::LogQuery;
use pontoon_api::requests::{AppRequests, TailLine};
use pontoon_api::source::DOWNLOAD_TIMEOUT;
use pontoon_api::usage::Usage;
use pontoon_api::webhooks::{PutWebhook, Webhook, WebhookAdded};
use pontoon_api::{
    App, Audit, Balancer, Build, ChangeEnv, ChangeLabels, Changed, Controller, CreateApp, CreateToken, CreatedToken,
    Deployment, DownloadSource, Host, MembershipChanged, NextToBalance, Release, Rollback, Route, RunOneOff, Servo,
    SetScale, Source, StartBuild, Status, Token, TransferLeader, Upgrade,
};
use pontoon_model::labels::Labels;
use pontoon_model::{
    AppLimits, AppName, AutoscaleRules, BuildId, ControllerName, DeploymentId, HostName, ProcessName, ReleaseNumber,
    ServoId, StoredBackup, TokenId,
};
use reqwest::Method;

use super::{Body, ByteStream, Call, Client, ClientError, EventStream, LineStream, LogStream, OnSent};

/// Selects records of the audit log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuditSpan {
    /// Time of the oldest record (Unix milliseconds).
    pub since: Option<u64>,
    /// Time of the newest record.
    pub until: Option<u64>,
    /// Maximum number of records, 1 to 1,000.
    pub limit: u32,
    /// If there are more than `limit`: whether to return the oldest instead of the newest.
    pub oldest: bool,
}

type Answer<T> = Result<T, ClientError>;

impl Client {
    pub async fn status(&self) -> Answer<Status> {
        self.fetch(Call::get("status".into())).await
    }

    pub async fn apps(&self) -> Answer<Vec<App>> {
        self.fetch(Call::get("apps".into())).await
    }

    pub async fn create_app(&self, name: &AppName) -> Answer<App> {
        self.fetch(Call::change(Method::POST, "apps".into()).json(&CreateApp { name: name.clone() })).await
    }

    pub async fn app(&self, app: &AppName) -> Answer<App> {
        self.fetch(Call::get(format!("apps/{app}"))).await
    }

    /// The whole state of the cluster, with or without the bundles.
    pub async fn backup(&self, bundles: bool) -> Answer<ByteStream> {
        self.open_bytes(Call::get("backup".into()).with("bundles", bundles)).await
    }

    /// Removes an app and all that belongs to it.
    pub async fn destroy_app(&self, app: &AppName) -> Answer<Changed> {
        self.change(Call::change(Method::DELETE, format!("apps/{app}"))).await
    }

    /// Uploads packed source of `size` bytes.
    pub async fn upload(&self, app: &AppName, archive: &Path, size: u64, on_sent: OnSent) -> Answer<Source> {
        let mut call = Call::change(Method::POST, format!("apps/{app}/source"));
        call.body = Body::Archive { path: archive.to_owned(), size, on_sent };
        self.fetch(call).await
    }

    /// Has a controller download packed source.
    pub async fn download(&self, app: &AppName, url: &str) -> Answer<Source> {
        let mut call = Call::change(Method::POST, format!("apps/{app}/source/download"));
        call.timeout += DOWNLOAD_TIMEOUT;
        self.fetch(call.json(&DownloadSource { url: url.to_owned() })).await
    }

    /// Has packed source inspected, without storing it. The app need not exist.
    pub async fn inspect(&self, app: &AppName, archive: &Path, size: u64, on_sent: OnSent) -> Answer<Source> {
        let mut call = Call::change(Method::POST, format!("apps/{app}/source")).with("dry_run", true);
        call.body = Body::Archive { path: archive.to_owned(), size, on_sent };
        self.fetch(call).await
    }

    /// Builds uploaded source, and deploys it as the live release or a side release.
    pub async fn start_build(&self, app: &AppName, build: &StartBuild) -> Answer<Build> {
        self.fetch(Call::change(Method::POST, format!("apps/{app}/builds")).json(build)).await
    }

    pub async fn build(&self, app: &AppName, build: BuildId) -> Answer<Build> {
        self.fetch(Call::get(format!("apps/{app}/builds/{build}"))).await
    }

    /// An app's deployments, newest first.
    pub async fn deployments(&self, app: &AppName) -> Answer<Vec<Deployment>> {
        self.fetch(Call::get(format!("apps/{app}/deployments"))).await
    }

    pub async fn cancel_deployment(&self, app: &AppName, deployment: DeploymentId) -> Answer<Changed> {
        self.change(Call::change(Method::DELETE, format!("apps/{app}/deployments/{deployment}"))).await
    }

    pub async fn jobs(&self, app: &AppName) -> Answer<Vec<Job>> {
        self.fetch(Call::get(format!("apps/{app}/jobs"))).await
    }

    pub async fn run_job(&self, app: &AppName, job: &ProcessName) -> Answer<Servo> {
        self.fetch(Call::change(Method::POST, format!("apps/{app}/jobs/{job}"))).await
    }

    /// The builds of all apps, or of one, newest first.
    pub async fn builds(&self, app: Option<&AppName>) -> Answer<Vec<Build>> {
        self.fetch(Call::get("builds".into()).of_app(app)).await
    }

    pub async fn cancel_build(&self, app: &AppName, build: BuildId) -> Answer<Changed> {
        self.change(Call::change(Method::DELETE, format!("apps/{app}/builds/{build}"))).await
    }

    /// A build's log, from its beginning until the build ends.
    pub async fn build_log(&self, app: &AppName, build: BuildId) -> Answer<LogStream> {
        self.open(Call::get(format!("apps/{app}/builds/{build}/log")).with("follow", true)).await
    }

    pub async fn deployment(&self, app: &AppName, deployment: DeploymentId) -> Answer<Deployment> {
        self.fetch(Call::get(format!("apps/{app}/deployments/{deployment}"))).await
    }

    /// An app's releases, newest first.
    pub async fn releases(&self, app: &AppName) -> Answer<Vec<Release>> {
        self.fetch(Call::get(format!("apps/{app}/releases"))).await
    }

    /// Without `to`, goes back to the previously live release.
    pub async fn rollback(&self, app: &AppName, to: Option<ReleaseNumber>, keep_env: bool) -> Answer<Changed> {
        let body = Rollback { to, keep_env };
        self.change(Call::change(Method::POST, format!("apps/{app}/rollback")).json(&body)).await
    }

    /// Replaces an app's servos.
    pub async fn restart(&self, app: &AppName) -> Answer<Changed> {
        self.change(Call::change(Method::POST, format!("apps/{app}/restart"))).await
    }

    /// Replaces one servo.
    pub async fn restart_servo(&self, app: &AppName, servo: ServoId) -> Answer<Changed> {
        self.change(Call::change(Method::POST, format!("apps/{app}/servos/{servo}/restart"))).await
    }

    /// Changes the number or size of one process type's servos.
    pub async fn set_scale(&self, app: &AppName, scale: &SetScale) -> Answer<Changed> {
        self.change(Call::change(Method::PUT, format!("apps/{app}/scale")).json(scale)).await
    }

    pub async fn env(&self, app: &AppName) -> Answer<BTreeMap<String, String>> {
        self.fetch(Call::get(format!("apps/{app}/env"))).await
    }

    pub async fn change_env(&self, app: &AppName, change: &ChangeEnv) -> Answer<Changed> {
        self.change(Call::change(Method::PATCH, format!("apps/{app}/env")).json(change)).await
    }

    pub async fn labels(&self, app: &AppName) -> Answer<Labels> {
        self.fetch(Call::get(format!("apps/{app}/labels"))).await
    }

    pub async fn change_labels(&self, app: &AppName, change: &ChangeLabels) -> Answer<Changed> {
        self.change(Call::change(Method::PATCH, format!("apps/{app}/labels")).json(change)).await
    }

    /// Runs a command in a one-off servo.
    pub async fn run_one_off(&self, app: &AppName, run: &RunOneOff) -> Answer<Servo> {
        self.fetch(Call::change(Method::POST, format!("apps/{app}/run")).json(run)).await
    }

    /// Moves a host's servos to others, or lets it have servos again.
    pub async fn drain_host(&self, host: &HostName, drain: bool) -> Answer<Changed> {
        let method = if drain { Method::POST } else { Method::DELETE };
        self.change(Call::change(method, format!("hosts/{host}/drain"))).await
    }

    /// The past of an app since a time in Unix milliseconds, with so many points at most.
    pub async fn app_history(&self, app: &AppName, since: u64, points: u32) -> Answer<History<AppPoint>> {
        self.fetch(Call::get(format!("apps/{app}/history")).with("since", since).with("points", points)).await
    }

    /// The past of a host, likewise.
    pub async fn host_history(&self, host: &HostName, since: u64, points: u32) -> Answer<History<HostPoint>> {
        self.fetch(Call::get(format!("hosts/{host}/history")).with("since", since).with("points", points)).await
    }

    /// The app whose restart would spread servos more evenly.
    pub async fn next_to_balance(&self, except: &str) -> Answer<NextToBalance> {
        self.fetch(Call::get("hosts/balance".into()).with("except", except)).await
    }

    pub async fn label_host(&self, host: &HostName, change: &ChangeLabels) -> Answer<Changed> {
        self.change(Call::change(Method::PATCH, format!("hosts/{host}/labels")).json(change)).await
    }

    pub async fn limits(&self, app: &AppName) -> Answer<AppLimits> {
        self.fetch(Call::get(format!("apps/{app}/limits"))).await
    }

    pub async fn set_limits(&self, app: &AppName, limits: &AppLimits) -> Answer<Changed> {
        self.change(Call::change(Method::PUT, format!("apps/{app}/limits")).json(limits)).await
    }

    /// What hosts and servos use.
    pub async fn usage(&self) -> Answer<Usage> {
        self.fetch(Call::get("usage".into())).await
    }

    pub async fn check_dns(&self, host: &str) -> Answer<DnsCheck> {
        self.fetch(Call::get(format!("dns/{host}"))).await
    }

    pub async fn autoscale(&self, app: &AppName) -> Answer<Autoscale> {
        self.fetch(Call::get(format!("apps/{app}/autoscale"))).await
    }

    pub async fn set_autoscale(&self, app: &AppName, rules: &BTreeMap<ProcessName, AutoscaleRules>) -> Answer<Changed> {
        self.change(Call::change(Method::PUT, format!("apps/{app}/autoscale")).json(rules)).await
    }

    pub async fn report_metrics(&self, app: &AppName, values: &BTreeMap<String, u64>) -> Answer<Changed> {
        self.change(Call::change(Method::POST, format!("apps/{app}/metrics")).json(values)).await
    }

    pub async fn pools(&self) -> Answer<Vec<Pool>> {
        self.fetch(Call::get("pools".into())).await
    }

    pub async fn put_pool(&self, name: &str, pool: &PutPool) -> Answer<Changed> {
        self.change(Call::change(Method::PUT, format!("pools/{name}")).json(pool)).await
    }

    pub async fn remove_pool(&self, name: &str) -> Answer<Changed> {
        self.change(Call::change(Method::DELETE, format!("pools/{name}"))).await
    }

    pub async fn log_drains(&self) -> Answer<Vec<LogDrain>> {
        self.fetch(Call::get("log-drains".into())).await
    }

    pub async fn put_log_drain(&self, name: &str, drain: &PutLogDrain) -> Answer<Changed> {
        self.change(Call::change(Method::PUT, format!("log-drains/{name}")).json(drain)).await
    }

    pub async fn remove_log_drain(&self, name: &str) -> Answer<Changed> {
        self.change(Call::change(Method::DELETE, format!("log-drains/{name}"))).await
    }

    pub async fn backups(&self) -> Answer<Option<Backups>> {
        self.fetch(Call::get("backups".into())).await
    }

    pub async fn set_backups(&self, settings: &SetBackups) -> Answer<BackupsSet> {
        self.fetch(Call::change(Method::PUT, "backups".into()).json(settings)).await
    }

    pub async fn end_backups(&self) -> Answer<Changed> {
        self.change(Call::change(Method::DELETE, "backups".into())).await
    }

    pub async fn stored_backups(&self) -> Answer<Vec<StoredBackup>> {
        self.fetch(Call::get("backups/stored".into())).await
    }

    pub async fn make_backup(&self) -> Answer<Changed> {
        self.change(Call::change(Method::POST, "backups/stored".into())).await
    }

    pub async fn webhooks(&self) -> Answer<Vec<Webhook>> {
        self.fetch(Call::get("webhooks".into())).await
    }

    pub async fn put_webhook(&self, name: &str, hook: &PutWebhook) -> Answer<WebhookAdded> {
        self.fetch(Call::change(Method::PUT, format!("webhooks/{name}")).json(hook)).await
    }

    pub async fn remove_webhook(&self, name: &str) -> Answer<Changed> {
        self.change(Call::change(Method::DELETE, format!("webhooks/{name}"))).await
    }

    /// Sends a test event to a webhook.
    pub async fn test_webhook(&self, name: &str) -> Answer<()> {
        self.fetch(Call::change(Method::POST, format!("webhooks/{name}/test"))).await
    }

    pub async fn servos(&self, app: &AppName) -> Answer<Vec<Servo>> {
        self.fetch(Call::get(format!("apps/{app}/servos"))).await
    }

    pub async fn servo(&self, app: &AppName, servo: ServoId) -> Answer<Servo> {
        self.fetch(Call::get(format!("apps/{app}/servos/{servo}"))).await
    }

    /// Stops a one-off servo.
    pub async fn end_one_off(&self, app: &AppName, servo: ServoId) -> Answer<Changed> {
        self.change(Call::change(Method::DELETE, format!("apps/{app}/servos/{servo}"))).await
    }

    /// A servo's log, from its beginning until the servo ends.
    pub async fn servo_log(&self, app: &AppName, servo: ServoId) -> Answer<LogStream> {
        self.open(Call::get(format!("apps/{app}/servos/{servo}/log")).with("follow", true)).await
    }

    /// The logs of all servos of an app.
    pub async fn logs(&self, app: &AppName, query: &LogQuery) -> Answer<LogStream> {
        let mut call = Call::get(format!("apps/{app}/logs"));
        for (name, _) in [("follow", query.follow), ("past", query.past)].iter().filter(|(_, is_set)| *is_set) {
            call = call.with(name, true);
        }
        if let Some(tail) = query.tail {
            call = call.with("tail", tail);
        }
        self.open(call).await
    }

    /// Changes of the state after the index `from`, or from now on.
    pub async fn events(&self, from: Option<u64>) -> Answer<EventStream> {
        let call = Call::get("events".into());
        self.open_events(match from {
            Some(from) => call.with("from", from),
            None => call,
        })
        .await
    }

    /// The token that this client uses.
    pub async fn own_token(&self) -> Answer<Token> {
        self.fetch(Call::get("token".into())).await
    }

    pub async fn tokens(&self) -> Answer<Vec<Token>> {
        self.fetch(Call::get("tokens".into())).await
    }

    pub async fn create_token(&self, token: &CreateToken) -> Answer<CreatedToken> {
        self.fetch(Call::change(Method::POST, "tokens".into()).json(token)).await
    }

    pub async fn revoke_token(&self, id: TokenId) -> Answer<Changed> {
        self.change(Call::change(Method::DELETE, format!("tokens/{id}"))).await
    }

    pub async fn audit(&self, span: &AuditSpan) -> Answer<Audit> {
        let mut call = Call::get("audit".into()).with("limit", span.limit);
        for (name, bound) in [("since", span.since), ("until", span.until)] {
            if let Some(bound) = bound {
                call = call.with(name, bound);
            }
        }
        if span.oldest {
            call = call.with("order", "oldest");
        }
        self.fetch(call).await
    }

    pub async fn hosts(&self) -> Answer<Vec<Host>> {
        self.fetch(Call::get("hosts".into())).await
    }

    /// The versions in the cluster, and what prevents an upgrade of Pontoon.
    pub async fn upgrade(&self) -> Answer<Upgrade> {
        self.fetch(Call::get("upgrade".into())).await
    }

    pub async fn controllers(&self) -> Answer<Vec<Controller>> {
        self.fetch(Call::get("controllers".into())).await
    }

    /// Removes a controller permanently, and revokes its certificate unless `keep_trust`.
    pub async fn remove_controller(
        &self,
        name: &ControllerName,
        force: bool,
        keep_trust: bool,
    ) -> Answer<MembershipChanged> {
        let mut call = Call::change(Method::DELETE, format!("controllers/{name}"));
        // Only if set: an older controller does not know these parameters.
        if force {
            call = call.with("force", true);
        }
        if keep_trust {
            call = call.with("keep_trust", true);
        }
        self.fetch(call).await
    }

    /// Makes a learner a voter.
    pub async fn promote_controller(&self, name: &ControllerName) -> Answer<MembershipChanged> {
        self.fetch(Call::change(Method::POST, format!("controllers/{name}/promote"))).await
    }

    pub async fn transfer_leader(&self, to: Option<&ControllerName>) -> Answer<MembershipChanged> {
        self.fetch(Call::change(Method::POST, "leader".into()).json(&TransferLeader { to: to.cloned() })).await
    }

    pub async fn balancers(&self) -> Answer<Vec<Balancer>> {
        self.fetch(Call::get("balancers".into())).await
    }

    /// All routes with their load.
    pub async fn routes(&self) -> Answer<Vec<Route>> {
        self.fetch(Call::get("routes".into()).with("load", true)).await
    }

    /// Statistics of an app's requests.
    pub async fn requests(&self, app: &AppName) -> Answer<AppRequests> {
        self.fetch(Call::get(format!("apps/{app}/requests"))).await
    }

    /// Streams an app's requests as they are answered, if wanted only those with a status, or a class of them such as
    /// `5xx`.
    pub async fn tail_requests(&self, app: &AppName, status: Option<&str>) -> Answer<LineStream<TailLine>> {
        let call = Call::get(format!("apps/{app}/requests/tail"));
        self.open(match status {
            Some(status) => call.with("status", status),
            None => call,
        })
        .await
    }

    pub(super) async fn change(&self, call: Call) -> Answer<Changed> {
        let changed: Changed = self.fetch(call).await?;
        self.require_index(changed.index);
        Ok(changed)
    }
}
