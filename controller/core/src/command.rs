//! Commands: the changes that may enter the Raft log. Each has an explicit kind, and its payload is one
//! frozen layout per version (`pontoon_model::wire`).

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use pontoon_model::labels::Labels;
use pontoon_model::settings::as_json;
use pontoon_model::wire::{self, Envelope, WireError};
use pontoon_model::{
    Access, AcmeAccount, AcmeSettings, AppName, AutoscaleRules, BackupTarget, BalancerName, BlobRef, BuildFacts,
    BuildId, BuildOutcome, Capacity, Certificate, Challenge, ControllerId, ControllerName, CpuMillis, DeploymentId,
    Digest, Domain, HealthCheck, HostFacts, HostName, Incarnation, Language, LogDrain, MachineRole, MemoryBytes,
    OrderRow, PoolChange, PoolSettings, PortSettings, Process, ProcessName, Reach, ReleaseNumber, ReleaseSettings,
    RuntimeKind, Scope, SealingKeyId, Secret, SecretPlace, ServoId, ServoReport, SiteName, StoredBackup, Timestamp,
    TokenId, Traffic, Trouble, Webhook,
};
use serde::{Deserialize, Serialize};

use crate::level;
use crate::plan::Op;

mod data;

pub use data::*;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateApp {
    /// Refused when taken.
    pub name: AppName,
}

/// Removes an app and everything that belongs to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestroyApp {
    pub name: AppName,
}

/// Changes the wanted number or size of one process type; absent fields stay as they are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetScale {
    pub app: AppName,
    pub process: ProcessName,
    /// How many servos on any hosts.
    pub anywhere: Option<u32>,
    /// How many more in each of these sites.
    pub in_site: Option<BTreeMap<SiteName, u32>>,
    pub memory: Option<MemoryBytes>,
    pub cpu: Option<CpuMillis>,
}

/// Changes the environment. If a release is live, this makes a new one and deploys it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeEnv {
    pub app: AppName,
    /// Names and new values; the values are sealed once the cluster has a sealing key.
    pub set: BTreeMap<String, Secret>,
    pub unset: Vec<String>,
}

/// Changes the environment for the next release, and deploys nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageEnv {
    pub app: AppName,
    /// As in [`ChangeEnv`].
    pub set: BTreeMap<String, Secret>,
    pub unset: Vec<String>,
}

/// Adds a webhook, or replaces the one of this name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutWebhook {
    pub name: String,
    #[serde(with = "as_json")]
    pub hook: Webhook,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveWebhook {
    pub name: String,
}

/// Records what became of the notices for a webhook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteDelivery {
    pub name: String,
    /// The last notice that it got, or that was given up.
    pub upto: u64,
    pub trouble: Option<Trouble>,
}

/// Tells webhooks something that the state does not notice by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announce {
    /// A notice with the same key comes only once.
    pub key: String,
    pub event: String,
    pub text: String,
    pub details: BTreeMap<String, String>,
}

/// Sets where the cluster stores its own backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetBackups {
    /// `None`: it makes none.
    #[serde(with = "as_json")]
    pub target: Option<BackupTarget>,
}

/// Asks for a backup at once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskBackup {}

/// Records how a backup went.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteBackup {
    pub stored: Option<StoredBackup>,
    pub trouble: Option<Trouble>,
}

/// Sets the rules by which the number of an app's servos follows its load.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAutoscale {
    pub app: AppName,
    /// Empty: the number stays as it is.
    #[serde(with = "as_json")]
    pub rules: BTreeMap<ProcessName, AutoscaleRules>,
}

/// Numbers that an app has reported, for its rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportMetric {
    pub app: AppName,
    pub values: BTreeMap<String, u64>,
}

/// Changes the number of servos as the rules say.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScaleByRules {
    pub app: AppName,
    pub process: ProcessName,
    pub to: u32,
    pub why: String,
}

/// Makes a pool of rented machines, or changes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPool {
    pub name: String,
    #[serde(with = "as_json")]
    pub settings: PoolSettings,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovePool {
    pub name: String,
}

/// Records an intention for a machine of a pool, or what became of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangePool {
    pub name: String,
    pub change: PoolChange,
    /// A sentence for people; may be empty.
    pub why: String,
}

/// Adds a log drain, or replaces the one of this name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutLogDrain {
    pub name: String,
    #[serde(with = "as_json")]
    pub drain: LogDrain,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveLogDrain {
    pub name: String,
}

/// Records how far a log drain is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteLogDrain {
    pub name: String,
    pub upto: Timestamp,
    /// Lines that were dropped since the last note.
    pub dropped: u64,
    pub trouble: Option<Trouble>,
}

/// Builds a stored source and deploys the result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartBuild {
    pub app: AppName,
    /// Already stored on a majority of the controllers.
    pub source: BlobRef,
    pub language: Language,
    pub processes: BTreeMap<ProcessName, Process>,
    pub health: HealthCheck,
}

/// Deploys an older release again, under a new release number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    pub app: AppName,
    /// Absent: the newest release before the live one that was live or could have been.
    pub to: Option<ReleaseNumber>,
}

/// Replaces all servos with new ones of the same release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restart {
    pub app: AppName,
}

/// Runs a command once in a servo of the live release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunOneOff {
    pub app: AppName,
    /// A line for `/bin/sh -c`; the shell execs a simple command.
    pub command: String,
}

/// Runs a command once in a servo of a release that runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunInRelease {
    pub app: AppName,
    /// The live one or a side release.
    pub release: ReleaseNumber,
    /// As in [`RunOneOff`].
    pub command: String,
}

/// Stops a running one-off servo.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndOneOff {
    pub app: AppName,
    pub servo: ServoId,
}

/// An agent's session began.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterHost {
    pub name: HostName,
    pub site: SiteName,
    /// Identifies this start of the agent. The registration of an earlier start is refused.
    pub incarnation: Incarnation,
    pub capacity: Capacity,
    pub runtime: RuntimeKind,
}

/// An agent reports servos whose state changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportServos {
    pub host: HostName,
    /// Identifies the start of the agent that reports.
    pub incarnation: Incarnation,
    pub reports: Vec<ServoReport>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportBuild {
    /// The host that ran the build.
    pub host: HostName,
    pub build: BuildId,
    /// A bundle named here is already stored on a majority of the controllers.
    pub outcome: BuildOutcome,
}

/// A balancer's session began.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterBalancer {
    pub name: BalancerName,
    pub site: SiteName,
    /// Where it accepts requests of users.
    pub listen: SocketAddr,
}

/// A controller announces its addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterController {
    pub id: ControllerId,
    pub name: ControllerName,
    pub site: SiteName,
    /// For controllers, agents and balancers.
    pub grpc: SocketAddr,
    /// For API clients.
    pub rest: SocketAddr,
}

/// Removes the row of a controller that left for good. Succeeds if there is none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveController {
    /// Its Raft id. Ids are never reused, so this cannot remove a controller that joined later under the same name.
    pub id: ControllerId,
}

/// Sets the Raft timing of all controllers whose configuration does not fix it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTiming {
    /// Interval of the leader's heartbeats, in milliseconds.
    pub heartbeat_ms: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSettings {
    /// Default host names are `APP.BASE_DOMAIN`.
    pub base_domain: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeLabels {
    pub app: AppName,
    pub set: Labels,
    /// Names to remove; unknown ones are ignored.
    pub unset: Vec<String>,
}

/// Stores the certificate authority of a new cluster, with its key, so that every controller can sign.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundTrust {
    pub cluster: String,
    /// How long certificates are valid, in seconds.
    pub certificate_life: u64,
    /// sha256 of the authority's certificate.
    pub fingerprint: Digest,
    /// PEM.
    pub certificate: String,
    /// PEM.
    pub key: Secret,
}

/// Creates a token with which machines enrol.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateJoinToken {
    /// sha256 of the token's secret.
    pub secret: Digest,
    pub role: MachineRole,
    pub site: Option<SiteName>,
    /// How long it is valid.
    pub life: Duration,
    /// How many machines may enrol with it.
    pub uses: u32,
}

/// Makes a join token invalid.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeJoinToken {
    /// The first digits of the secret's hash, as the API shows them.
    pub id: String,
}

/// Admits a machine that enrols with a token. A retry with the same key changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmitMachine {
    /// sha256 of the token's secret.
    pub token: Digest,
    pub role: MachineRole,
    pub name: String,
    /// Its site, if it named one.
    pub site: Option<SiteName>,
    /// sha256 of the machine's public key.
    pub key: Digest,
    /// Fingerprint of the authority that signed its certificate.
    pub signed_by: Digest,
    pub certificate_ends: Timestamp,
}

/// Records that a member renewed its certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteCertificate {
    pub role: MachineRole,
    pub name: String,
    /// sha256 of the machine's public key.
    pub key: Digest,
    /// Fingerprint of the authority that signed the certificate.
    pub signed_by: Digest,
    pub certificate_ends: Timestamp,
}

/// Revokes a machine: it cannot connect again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeMachine {
    pub role: MachineRole,
    pub name: String,
}

/// Replaces the certificate authority that signs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateAuthority {
    /// Fingerprint of the authority that signs now; it has cross-signed the new one.
    pub follows: Digest,
    /// sha256 of the new authority's certificate.
    pub fingerprint: Digest,
    /// PEM, self-signed.
    pub certificate: String,
    /// PEM, cross-signed by the authority before it.
    pub crossed: String,
    /// PEM.
    pub key: Secret,
}

/// Stops trusting an authority that no longer signs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireAuthority {
    pub fingerprint: Digest,
    /// Retire it even if that locks out machines whose certificates it signed.
    pub force: bool,
}

/// Seals values with a new key from now on. A majority of the controllers already has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptSealingKey {
    /// The newest key that the proposer knows of; refused if there is a newer one.
    pub follows: Option<SealingKeyId>,
    pub id: SealingKeyId,
}

/// Forgets a key that no value is sealed with any more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireSealingKey {
    pub id: SealingKeyId,
}

/// One secret, stored in another form: the value itself does not change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resealed {
    pub place: SecretPlace,
    /// The stored form to replace; if another is stored by now, that stays.
    pub from: Secret,
    /// Sealed with the newest key.
    pub to: Secret,
}

/// Replaces values that are plain, or sealed with an older key, by ones sealed with the newest key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reseal {
    pub values: Vec<Resealed>,
}

/// Raises the feature level to one that every member can read: see [`crate::level`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaiseFeatureLevel {
    /// One above the current level.
    pub to: u32,
}

/// Creates an API token. Only its hash is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateApiToken {
    /// sha256 of the token.
    pub hash: Digest,
    /// What the token is for.
    pub name: String,
    pub scopes: BTreeSet<Scope>,
    /// Counted from the time of the log entry; absent: valid until it is revoked.
    pub ttl: Option<Duration>,
}

/// Makes the token in a controller's `token_file` the first API token, with the scope `admin`. Does nothing if there is a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptApiToken {
    /// sha256 of the token.
    pub hash: Digest,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeApiToken {
    pub id: TokenId,
}

/// Records when API tokens were last used. Not sent for every use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteTokenUse {
    pub uses: Vec<(TokenId, Timestamp)>,
}

/// Adds a domain to an app. Succeeds if the app has it already.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddDomain {
    pub app: AppName,
    pub domain: Domain,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveDomain {
    pub app: AppName,
    pub domain: Domain,
}

/// Replaces the traffic settings of an app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTraffic {
    pub app: AppName,
    pub traffic: Traffic,
    /// Refused unless the settings have this version; for clients that read, change and write back.
    pub after: Option<u64>,
}

/// Replaces the access settings of an app: which of its host names answer, and who may see them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAccess {
    pub app: AppName,
    #[serde(with = "as_json")]
    pub access: Access,
    /// Refused unless the settings have this version; for clients that read, change and write back.
    pub after: Option<u64>,
}

/// Stores a certificate for balancers to serve. Succeeds if it is stored already.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutCertificate {
    /// Validated before it is proposed.
    pub certificate: Certificate,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveCertificate {
    pub fingerprint: Digest,
}

/// Replaces the key of cookies and TLS session tickets. Balancers still accept those made with earlier keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateEdgeKeys {
    /// sha256 of the newest key so far; `None` if there is none yet.
    pub follows: Option<Digest>,
    pub key: Secret,
}

/// Sets where certificates are ordered by ACME.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAcme {
    /// `None` turns ordering off.
    pub settings: Option<AcmeSettings>,
}

/// Records the state of the cluster's ACME account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteAcmeAccount {
    /// Version of the settings that the account belongs to; refused if they have changed.
    pub of: u64,
    /// `None`: there is no account (any more).
    pub account: Option<AcmeAccount>,
    pub trouble: Option<Trouble>,
}

/// Records the state of a certificate order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteOrder {
    pub host: String,
    /// `None` forgets earlier failures: the next order begins when it is due.
    pub order: Option<OrderRow>,
}

/// Sets the ACME challenge that balancers answer for a host name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetChallenge {
    pub host: String,
    /// `None` removes it.
    pub challenge: Option<Challenge>,
}

/// Records how other balancers reach a balancer; sent when its session begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterPeer {
    /// Already registered.
    pub name: BalancerName,
    /// `None`: they cannot.
    pub reach: Option<Reach>,
}

/// Records the source addresses from which a balancer connects to servos.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetSources {
    /// Already registered.
    pub balancer: BalancerName,
    pub addresses: BTreeSet<IpAddr>,
    /// Whether the list is complete. If not, addresses known before are kept.
    pub complete: bool,
}

/// Records whether the servo ports of a host are open to everybody, not only to balancers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetOpenPorts {
    /// Already registered.
    pub host: HostName,
    /// Why they are open; `None` if only balancers can connect.
    pub why: Option<String>,
}

/// Moves the servos of a host to others, or lets it have servos again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainHost {
    pub host: HostName,
    pub drain: bool,
}

/// Changes the labels of a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabelHost {
    pub host: HostName,
    pub set: Labels,
    /// Names to remove; unknown ones are ignored.
    pub unset: Vec<String>,
}

/// Records what the agent of a host says about its machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeHost {
    /// Already registered.
    pub host: HostName,
    /// Identifies the start of the agent that reports.
    pub incarnation: Incarnation,
    #[serde(with = "as_json")]
    pub facts: HostFacts,
}

/// Records how a build ended. Replaces [`ReportBuild`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndBuild {
    /// The host that ran the build.
    pub host: HostName,
    pub build: BuildId,
    /// A bundle named here is already stored on a majority of the controllers.
    pub outcome: BuildOutcome,
    #[serde(with = "as_json")]
    pub facts: BuildFacts,
}

/// Ends a build that a user no longer wants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelBuild {
    pub app: AppName,
    pub build: BuildId,
}

/// Ends a deployment that has not switched yet. The old release stays live.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelDeployment {
    pub app: AppName,
    pub deployment: DeploymentId,
}

/// Gives a release the name that people use for it, such as `1.1.0`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameRelease {
    pub app: AppName,
    pub release: ReleaseNumber,
    /// Unique within the app; see [`pontoon_model::check_version_name`].
    pub version: String,
}

/// Like [`Rollback`], but leaves the environment as it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackFiles {
    pub app: AppName,
    /// `None`: the release that was live before.
    pub to: Option<ReleaseNumber>,
}

/// Ends a side release because it does worse than the live one. The reason becomes that of its deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejectSideRelease {
    pub app: AppName,
    pub release: ReleaseNumber,
    pub reason: String,
}

/// Replaces one servo by a new one of the same release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartServo {
    pub app: AppName,
    pub servo: ServoId,
}

/// Runs a job of the live release once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunJob {
    pub app: AppName,
    pub job: String,
    /// When the schedule wants it. Nothing happens if there is a run for this time or a later one.
    pub planned: Timestamp,
}

/// Exposes a process type of an app on a port of every balancer. If it has a port, it keeps that and gets the new settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddPort {
    pub app: AppName,
    pub process: ProcessName,
    /// Absent: the first free port of `range`.
    pub port: Option<u16>,
    pub range: (u16, u16),
    pub settings: PortSettings,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovePort {
    pub app: AppName,
    pub port: u16,
}

/// Starts a side release, or changes its share of the requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetSideRelease {
    pub app: AppName,
    pub release: ReleaseNumber,
    /// Percentage of the requests that it gets, up to 99; with 0 it gets only those to its own host name.
    pub share: u8,
    /// Number of servos; absent: in proportion to its share.
    pub count: Option<u32>,
}

/// Ends a side release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndSideRelease {
    pub app: AppName,
    pub release: ReleaseNumber,
    /// Make it the live release; it keeps its servos.
    pub promote: bool,
}

/// Builds a stored source and runs the result as a side release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartSideBuild {
    pub app: AppName,
    /// Already stored on a majority of the controllers.
    pub source: BlobRef,
    pub language: Language,
    pub processes: BTreeMap<ProcessName, Process>,
    pub health: HealthCheck,
    /// As in [`SetSideRelease`].
    pub share: u8,
    /// As in [`SetSideRelease`].
    pub count: Option<u32>,
}

/// Builds a stored source. The result goes live or becomes a side release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildSource {
    pub app: AppName,
    /// Already stored on a majority of the controllers.
    pub source: BlobRef,
    pub language: Language,
    pub processes: BTreeMap<ProcessName, Process>,
    pub health: HealthCheck,
    /// The other settings of the manifest.
    #[serde(with = "as_json")]
    pub settings: Box<ReleaseSettings>,
    /// `None`: it goes live.
    pub beside: Option<RunSideRelease>,
}

/// How a new release runs as a side release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunSideRelease {
    /// As in [`SetSideRelease`].
    pub share: u8,
    /// As in [`SetSideRelease`].
    pub count: Option<u32>,
}

/// Records that a second machine has tried to register as this host while the host was running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteClone {
    pub host: HostName,
    /// Where it connected from.
    pub address: Option<IpAddr>,
}

/// Stands in for a command of a later Pontoon version; exists only in test builds.
#[cfg(feature = "next-level")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextLevelProbe {
    pub app: AppName,
    pub note: String,
}

/// A batch of the planner's decisions. Ops that no longer fit the state are dropped and planned again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplyPlan {
    pub ops: Vec<Op>,
}

macro_rules! commands {
    ($($(#[$cfg:meta])? $kind:literal, $version:literal => $name:ident,)*) => {
        /// A change that may enter the Raft log.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Command {
            $($(#[$cfg])? #[doc = concat!("See [`", stringify!($name), "`].")] $name($name),)*
        }

        impl Command {
            /// Kind, version and name of every command; golden tests iterate over it.
            pub const KINDS: &[(u16, u16, &str)] = &[$($(#[$cfg])? ($kind, $version, stringify!($name)),)*];

            pub fn name(&self) -> &'static str {
                match self { $($(#[$cfg])? Self::$name(_) => stringify!($name),)* }
            }

            /// The lowest feature level at which it may be proposed.
            pub fn level(&self) -> u32 {
                match self { $($(#[$cfg])? Self::$name(_) => level::needed($kind, $version),)* }
            }

            pub fn encode(&self) -> Result<Vec<u8>, WireError> {
                self.encode_after(Vec::new())
            }

            /// Appends the command's envelope to `bytes`.
            pub fn encode_after(&self, bytes: Vec<u8>) -> Result<Vec<u8>, WireError> {
                match self {
                    $($(#[$cfg])? Self::$name(command) => wire::seal_after(bytes, $kind, $version, command),)*
                }
            }

            /// Reads one command from the front of `bytes`; returns it and the remaining bytes.
            pub fn read(bytes: &[u8]) -> Result<(Self, &[u8]), WireError> {
                let (envelope, rest) = Envelope::read(bytes)?;
                let command = match (envelope.kind, envelope.version) {
                    $($(#[$cfg])? ($kind, $version) => Self::$name(envelope.decode()?),)*
                    (kind, version) => return Err(WireError::TooNew { kind, version }),
                };
                match command {
                    // A member that went on would reject the command, and its state would diverge from those that accept it.
                    Self::RaiseFeatureLevel(RaiseFeatureLevel { to: level }) if level > level::NEWEST => {
                        Err(WireError::LevelTooNew { level })
                    }
                    command => Ok((command, rest)),
                }
            }
        }

        $($(#[$cfg])? impl From<$name> for Command {
            fn from(command: $name) -> Self { Self::$name(command) }
        })*
    };
}

commands! {
    100, 1 => CreateApp,
    101, 1 => DestroyApp,
    102, 1 => SetScale,
    103, 1 => ChangeEnv,
    104, 1 => StartBuild,
    105, 1 => Rollback,
    106, 1 => Restart,
    107, 1 => RunOneOff,
    108, 1 => EndOneOff,
    110, 1 => RegisterHost,
    111, 1 => ReportServos,
    112, 1 => ReportBuild,
    113, 1 => RegisterBalancer,
    114, 1 => RegisterController,
    115, 1 => ChangeSettings,
    116, 1 => ChangeLabels,
    117, 1 => RaiseFeatureLevel,
    118, 1 => Reseal,
    140, 1 => FoundTrust,
    141, 1 => CreateJoinToken,
    142, 1 => RevokeJoinToken,
    143, 1 => AdmitMachine,
    144, 1 => NoteCertificate,
    145, 1 => RevokeMachine,
    146, 1 => RotateAuthority,
    147, 1 => RetireAuthority,
    148, 1 => AdoptSealingKey,
    149, 1 => RetireSealingKey,
    120, 1 => ApplyPlan,
    130, 1 => RemoveController,
    150, 1 => CreateApiToken,
    151, 1 => AdoptApiToken,
    152, 1 => RevokeApiToken,
    153, 1 => NoteTokenUse,
    160, 1 => SetTiming,
    170, 1 => AddDomain,
    171, 1 => RemoveDomain,
    172, 1 => SetTraffic,
    173, 1 => PutCertificate,
    174, 1 => RemoveCertificate,
    175, 1 => RotateEdgeKeys,
    176, 1 => SetAcme,
    177, 1 => NoteAcmeAccount,
    178, 1 => NoteOrder,
    179, 1 => SetChallenge,
    180, 1 => AddPort,
    181, 1 => RemovePort,
    182, 1 => SetSideRelease,
    183, 1 => EndSideRelease,
    184, 1 => StartSideBuild,
    185, 1 => RegisterPeer,
    186, 1 => BuildSource,
    190, 1 => SetAccess,
    191, 1 => SetSources,
    192, 1 => SetOpenPorts,
    193, 1 => DescribeHost,
    194, 1 => EndBuild,
    195, 1 => CancelBuild,
    196, 1 => RunJob,
    197, 1 => CancelDeployment,
    198, 1 => NameRelease,
    199, 1 => RollbackFiles,
    200, 1 => RestartServo,
    201, 1 => RejectSideRelease,
    202, 1 => StageEnv,
    203, 1 => PutWebhook,
    204, 1 => RemoveWebhook,
    205, 1 => NoteDelivery,
    206, 1 => Announce,
    207, 1 => RunInRelease,
    208, 1 => DrainHost,
    209, 1 => LabelHost,
    210, 1 => SetBackups,
    211, 1 => AskBackup,
    212, 1 => NoteBackup,
    213, 1 => PutLogDrain,
    214, 1 => RemoveLogDrain,
    215, 1 => NoteLogDrain,
    216, 1 => SetAutoscale,
    217, 1 => ReportMetric,
    218, 1 => ScaleByRules,
    219, 1 => PutPool,
    220, 1 => RemovePool,
    221, 1 => ChangePool,
    222, 1 => RemoveVolume,
    223, 1 => PlaceVolumes,
    224, 1 => StartVolumeTask,
    225, 1 => AdvanceVolumeTask,
    226, 1 => PruneVolumes,
    227, 1 => ForgetLeftover,
    228, 1 => ChangeLinks,
    230, 1 => NoteClone,
    #[cfg(feature = "next-level")]
    290, 1 => NextLevelProbe,
}
