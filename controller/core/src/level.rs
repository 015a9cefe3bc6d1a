//! Feature levels: they limit what a cluster writes to what every member can read.
//!
//! The level only rises to one that all members can read (docs/decisions/0006). Types and fields
//! declare their own level (`pontoon_model::wire`). The constants here are for changes of behaviour, which all members must make at
//! the same entry.

/// The level of an empty state. A new cluster raises it at once.
pub const FIRST: u32 = 1;

/// The lowest level at which a cluster runs: that of the previous version. An older one is migrated first.
pub const OLDEST: u32 = pontoon_model::OLDEST_LEVEL;

/// The newest level that this version of Pontoon can read and write.
pub const NEWEST: u32 = pontoon_model::NEWEST_LEVEL;

/// For messages, after "the level".
pub const WHEN_IT_RISES: &str = "rises a day after all controllers were upgraded, or at once with `pontoon upgrade --finalize`; \
    after that, no machine can go back to its previous version";

/// Says why `what` is refused below `level`.
pub fn refusal(what: &str, level: u32) -> String {
    format!("{what} needs feature level {level}, which the cluster does not have yet; the level {WHEN_IT_RISES}")
}

/// From this level on members report whether their disk may be an older one (decision 0076).
pub const MEMBER_DISKS: u32 = 8;

/// From this level on the state knows what the backup target holds, and what it can no longer read (decision 0075).
pub const STORED_STATE: u32 = 8;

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

/// From this level on a domain moves between apps in one command, and an app can be built for a domain that it awaits.
pub const DOMAIN_MOVES: u32 = 8;

/// From this level on a snapshot and its serial are recorded by one command.
pub const SNAPSHOT_SERIALS: u32 = 8;

/// From this level on, what an app writes outside its volumes becomes a volume (decision 0072).
pub const ADOPTION: u32 = 8;

/// Names with a certificate redirect to HTTPS, releases are compared with the live one, and previews are private.
pub const SAFE_DEFAULTS: u32 = 8;
/// From this level on a replica gets each change of the volumes at once, and answers wait for it (decision 0079).
pub const STREAMS: u32 = 8;
/// From this level on all data gets a second copy without asking (decision 0080).
pub const SECOND_COPIES: u32 = 8;
/// From this level on a release records that its app gets all that its source and variables declare.
pub const DECLARATIONS: u32 = 8;
/// Refusals carry their actions, and alerts their app.
pub const ACTIONS: u32 = 8;
/// From this level on all data has a copy that is at most an hour old, also without a backup target.
pub(crate) const HOURLY_SNAPSHOTS: u32 = 8;
/// From this level on a compose file sets passwords and further ports, and its project keeps the chosen addresses.
pub const COMPOSE_ADDRESSES: u32 = 8;
