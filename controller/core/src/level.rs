//! Feature levels: they limit what a cluster writes to what every member can read.
//!
//! The level only rises to one that all members can read (docs/decisions/0006). Types and fields
//! declare their own level (`pontoon_model::wire`). The constants here are for changes of behaviour, which all members must make at
//! the same entry.

/// The level of a new cluster.
pub const FIRST: u32 = 1;

/// The newest level that this version of Pontoon can read and write.
pub const NEWEST: u32 = pontoon_model::NEWEST_LEVEL;

/// For messages, after "the level".
pub const WHEN_IT_RISES: &str = "rises a day after all controllers were upgraded, or at once with `pontoon upgrade --finalize`; \
    after that, no machine can go back to its previous version";

/// Says why `what` is refused below `level`.
pub fn refusal(what: &str, level: u32) -> String {
    format!("{what} needs feature level {level}, which the cluster does not have yet; the level {WHEN_IT_RISES}")
}

/// From this level on there are side releases.
pub(crate) const BESIDE: u32 = 3;

/// From this level on values are sealed.
pub const SEALING: u32 = 3;

/// From this level on deployments run a release command and are watched, and servos are checked by HTTP.
pub(crate) const CAREFUL_DEPLOYS: u32 = 4;

/// From this level on the state knows more about hosts (their architecture, and whether their kernel can limit memory) and builds (their
/// log, and whether the bundle runs everywhere).
pub const FACTS: u32 = 4;

/// From this level on there are webhooks.
pub const WEBHOOKS: u32 = 4;

/// From this level on a failed deployment restores exactly the settings that were changed for it, and builds carry `[scale]` and
/// `[autoscale]`.
pub const UNDO: u32 = 5;

/// From this level on the state knows whether a failover must keep every write.
pub(crate) const LOSSLESS_FAILOVER: u32 = 5;

/// From this level on the state knows about clones of hosts.
pub const CLONES: u32 = 5;

/// From this level on the state knows whether a host has lost Docker's firewall rules.
pub const FLUSHED_FIREWALLS: u32 = 5;

/// From this level on a servo without a health check must stay up for a moment before it is ready.
pub(crate) const MIN_UPTIME: u32 = 5;

/// From this level on a sealed secret may come with a token. Older controllers would take both for the secret.
pub const TOKENS_WITH_SECRETS: u32 = 5;

/// From this level on the state knows the first id of each new app, and webhooks of an app are removed with it.
pub(crate) const FIRST_IDS: u32 = 5;

/// From this level on a client's idempotency key is scoped to its request, and also covers running a job.
pub const SCOPED_KEYS: u32 = 5;

/// From this level on the one-offs of a service grow with its memory.
pub(crate) const SERVICE_ONE_OFFS: u32 = 5;

/// From this level on snapshots are incremental, moves copy while the app runs, and volumes can have a replica and be imported.
pub const VOLUME_UPDATES: u32 = 5;

/// From this level on a release says what the scripts of its service can do.
pub const SERVICE_CAPABILITIES: u32 = 5;

/// From this level on the state knows which snapshots nobody asked for.
pub(crate) const SCHEDULED_SNAPSHOTS: u32 = 5;

/// From this level on there are projects.
pub const PROJECTS: u32 = 5;

/// From this level on pools have more options, and wait for a provider that is sold out.
pub const POOL_OPTIONS: u32 = 5;

/// From this level on a one-off that has ended reserves no memory.
pub(crate) const SPENT_ONE_OFFS: u32 = 5;

/// `[env]`, build commands and hooks, the files of other platforms, and the commits of releases.
pub const PLATFORM_FILES: u32 = 5;

/// From this level on repositories can be connected.
pub const GIT: u32 = 5;

/// A new release wakes an app that is scaled to zero, so that it goes live only if it starts.
pub(crate) const WAKING_RELEASES: u32 = 5;

/// From this level on there are accounts, and the dashboard can have an address.
pub const ACCOUNTS: u32 = 5;

/// From this level on the state can tell a host that encrypts requests to its servos from an older one.
pub const SERVO_IPS: u32 = 5;

/// Changes that are refused if somebody else came first.
pub const REVISIONS: u32 = 5;

/// From this level on each cluster has its own place in a backup target, and checks what is stored there.
pub const BACKUP_WRITERS: u32 = 6;

/// From this level on a failover records that it has the last changes of a host that has returned, and gives way to a restore until it has
/// reached the replica.
pub const CAREFUL_FAILOVER: u32 = 6;

/// From this level on a PostgreSQL service can have two members (decision 0056).
pub const TWO_MEMBERS: u32 = 6;

/// From this level on the reports of members have notes.
pub const MEMBER_NOTES: u32 = 6;

/// From this level on members report whether their disk may be an older one (decision 0076).
pub const MEMBER_DISKS: u32 = 8;

/// From this level on PostgreSQL's files stay on their architecture, unless a person names a host.
pub(crate) const DATA_ARCHITECTURE: u32 = 6;

/// From this level on a second controller votes only once there is a third, and controllers tell each other more about themselves.
pub const ODD_VOTERS: u32 = 6;

/// From this level on a new invitation replaces the roles of the one before.
pub const FRESH_INVITATIONS: u32 = 6;

/// From this level on a new app gets volumes for its data folders, and a volume that was renamed is refused.
pub const DATA_FOLDERS: u32 = 6;

/// From this level on frameworks get their own variables for an attached database.
pub const DATABASE_VARIABLES: u32 = 6;

/// From this level on a commit can be skipped or wait for CI, and previews can have an empty database.
pub const DEPLOY_RULES: u32 = 6;

/// From this level on there are stored operations.
pub const OPERATIONS: u32 = 6;

/// From this level on, what a compose file overrides of an image is a setting of the release, not a variable.
pub const RELEASE_OVERRIDES: u32 = 6;

/// From this level on projects are walls (decision 0050): their data stays theirs, new ones have a closed network, and the state knows on
/// whose authority things work.
pub const WALLS: u32 = 6;

/// From this level on a new backup target gets volumes every hour, can be an SFTP server, and has a recovery kit (decision 0053).
pub const RESCUE: u32 = 6;

/// From this level on the state knows what the backup target holds, and what it can no longer read (decision 0075).
pub const STORED_STATE: u32 = 8;

/// From this level on, what is deleted stays in the trash for 48 hours, and a release command has a restore point (decision 0054).
pub const TRASH: u32 = 6;

/// From this level on a restore point records the databases that its release command can write to.
pub(crate) const WRITABLE_DATABASES: u32 = 8;

/// From this level on a standby that takes over gets the lock of its primary.
pub const LOCKS_FOLLOW_DATA: u32 = 8;

/// From this level on an import replaces the keys of Valkey by switching to a new volume (decision 0077).
pub const VALKEY_IMPORTS: u32 = 8;

/// From this level on an image update restarts the compose services that ask for that.
pub const DEPENDENT_RESTARTS: u32 = 8;

/// From this level on an upgrade with replicas needs the scripts that look for unlogged tables.
pub(crate) const CHECKED_UPGRADES: u32 = 8;

/// From this level on apps move to renewed base images, and there is a maintenance window (decision 0055).
pub const MAINTENANCE: u32 = 6;

/// From this level on a domain moves between apps in one command, and an app can be built for a domain that it awaits.
pub const DOMAIN_MOVES: u32 = 8;

/// From this level on the balancers can be the name servers of the base domain (decision 0057).
pub const ZONE: u32 = 6;

/// From this level on a release knows the tag of its image, and can be updated to the tag's newest image (decision 0058).
pub const IMAGE_UPDATES: u32 = 6;

/// From this level on a project can be connected to a repository with its compose file.
pub const CONNECTED_PROJECTS: u32 = 6;

/// From this level on a compose service keeps its image if only its variables, command or scale change.
pub const RECONFIGURED_SERVICES: u32 = 6;

/// From this level on a watched deployment keeps the time at which it went live as its end.
pub const STABLE_END_TIME: u32 = 6;

/// From this level on, serials show when a disk has gone back in time (decision 0060).
pub const SERIALS: u32 = 7;

/// From this level on a snapshot and its serial are recorded by one command.
pub const SNAPSHOT_SERIALS: u32 = 8;

/// From this level on an automatic rollback that fails gives the live release its settings back.
pub const UNDONE_ROLLBACKS: u32 = 7;

/// From this level on a drill also asks for an app by its name.
pub const DRILLS_BY_NAME: u32 = 7;

/// From this level on the core refuses changes that break its rules, and projects have ids (decision 0061).
pub const RULES: u32 = 7;

/// From this level on steps have results, replaced volumes can be restored, and only one operation at a time replaces
/// the same data (decision 0062).
pub const STEP_RESULTS: u32 = 7;

/// From this level on new apps get their framework's defaults, runtimes have any version, and releases record what they
/// were built with (decisions 0063 and 0064).
pub const BUILD_PLANS: u32 = 7;

/// From this level on apps have stored settings, and every failed deploy can be retried (decision 0067).
pub const STORED_SETTINGS: u32 = 7;

/// From this level on findings can be dismissed, and files outside volumes are set aside (decision 0066).
pub const FINDINGS: u32 = 7;

/// From this level on, what an app writes outside its volumes becomes a volume (decision 0072).
pub const ADOPTION: u32 = 8;

/// Names with a certificate redirect to HTTPS, releases are compared with the live one, and previews are private.
pub const SAFE_DEFAULTS: u32 = 8;

/// From this level on builds and one-offs can use memory that servos have reserved but leave idle (decision 0068).
pub const IDLE_MEMORY: u32 = 7;

/// From this level on built-in services get the scripts that versions, upgrades, streaming standbys of Valkey and
/// read-only accounts need (decisions 0069 and 0070).
pub const SERVICE_REVISIONS: u32 = 7;
