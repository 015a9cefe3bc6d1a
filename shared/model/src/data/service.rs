//! Services: apps such as databases, which other apps attach.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{CpuMillis, Digest, Link, MemoryBytes, wire};

/// `[service]`. The commands are lines as in a Procfile.
#[wire]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ServiceSettings {
    /// For example `postgres`. A dump can only be restored into a service of the same kind.
    pub kind: String,
    /// The variable that attached apps get by default.
    pub variable: String,
    /// Its value, with `{host}` and `{password}` to be filled in.
    pub url: String,
    /// Opens a shell of the service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connect: Option<String>,
    /// Writes a dump to standard output, in the running servo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dump: Option<String>,
    /// Loads the dump in `$PONTOON_DUMP` into empty volumes, in a servo of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<String>,
    /// Makes a standby the primary, in its running servo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promote: Option<String>,
    /// What the scripts of a built-in kind can do beyond the commands above.
    #[since(5)]
    pub supports: BTreeSet<Capability>,
    /// Of the scripts of a built-in kind. Released clients cannot read a new [`Capability`].
    #[since(7)]
    pub revision: Option<u32>,
}

/// A service that was created by an earlier version lacks these until it is updated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Capability {
    /// Its servos can be members of a replicated service: it has `member.sh`.
    Replicas,
    /// It has `transfer.sh`, which exports and imports dumps in a one-off.
    Transfer,
    /// It also accepts [`ServiceSettings::PREVIOUS_PASSWORD`].
    PreviousPassword,
    /// An account has only one password, so the previous one is that of the account which [`ServiceSettings::USER`] does not name.
    AlternateUser,
    /// Its `dump` command writes a base backup, and its WAL can be archived: it has `backup.sh`.
    WalArchive,
}

/// What a service has besides its data. Its backups keep this, because they outlive it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceSetup {
    pub kind: String,
    /// Debian's packages, including those of its extensions.
    pub packages: BTreeSet<String>,
    pub memory: MemoryBytes,
    pub cpu: CpuMillis,
    pub has_replicas: bool,
    /// The names of its variables, except those of its accounts.
    pub variables: BTreeSet<String>,
}

impl ServiceSettings {
    /// The kind whose `connect` command is psql.
    pub const POSTGRES: &str = "postgres";
    pub const VALKEY: &str = "valkey";
    /// The variable of a service with its password.
    pub const PASSWORD: &str = "SERVICE_PASSWORD";
    /// The variable with the password that is being replaced, while apps still use it.
    pub const PREVIOUS_PASSWORD: &str = "SERVICE_PREVIOUS_PASSWORD";
    /// The variable with the one of [`Self::USERS`] that has the password; the first by default.
    pub const USER: &str = "SERVICE_USER";
    pub const USERS: [&str; 2] = ["app", "app_alt"];
    /// The read-only account that goes with each of them.
    pub const READERS: [&str; 2] = ["pontoon_read", "pontoon_read_alt"];
    /// The variable of a PostgreSQL service with the password of [`Self::REPLICATION_ROLE`].
    pub const REPLICATION_PASSWORD: &str = "SERVICE_REPLICATION_PASSWORD";
    /// The variables of a service that say who can log in.
    pub const CREDENTIALS: [&str; 4] =
        [Self::PASSWORD, Self::PREVIOUS_PASSWORD, Self::USER, Self::REPLICATION_PASSWORD];
    pub const REPLICATION_ROLE: &str = "pontoon_replication";
    /// The variable of a standby with the host name of its primary.
    pub const PRIMARY: &str = "PONTOON_PRIMARY";
    /// The variable of the restore command with the path of the dump.
    pub const DUMP: &str = "PONTOON_DUMP";

    /// That of the built-in scripts.
    pub const REVISION: u32 = 2;

    /// Whether its scripts run any version of PostgreSQL, upgrade it, replicate Valkey, and have a read-only account.
    pub fn is_current(&self) -> bool {
        self.revision >= Some(1)
    }

    /// Whether its scripts load all of a Valkey file, also into a new volume, and look for unlogged tables before an
    /// upgrade with replicas.
    pub fn copies_without_loss(&self) -> bool {
        self.revision >= Some(2)
    }

    /// Whether Pontoon can find out if a standby has all writes of its primary.
    pub fn has_wal(&self) -> bool {
        self.kind == Self::POSTGRES && self.connect.is_some()
    }

    /// The URL for an app that has the service under the internal name `link`.
    pub fn url_for(&self, link: &str, password: &str) -> String {
        // RFC 3986, section 2.3.
        let escape = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            true => char::from(byte).to_string(),
            false => format!("%{byte:02X}"),
        };
        let password: String = password.bytes().map(escape).collect();
        self.url.replace("{host}", &format!("{link}{}", Link::SUFFIX)).replace("{password}", &password)
    }

    /// The same settings, whose URL has the other one of [`Self::USERS`] if `user` says so.
    pub fn with_user(&self, user: Option<&str>) -> Self {
        let [first, second] = Self::USERS;
        let mut settings = self.clone();
        if user == Some(second) && self.supports.contains(&Capability::AlternateUser) {
            settings.url = self.url.replacen(&format!("://{first}:"), &format!("://{second}:"), 1);
        }
        settings
    }

    pub fn has_read_only_account(&self) -> bool {
        self.is_current() && self.supports.contains(&Capability::PreviousPassword)
    }

    /// Its password is a hash of the service's, so it needs no storage and changes with each rotation.
    pub fn read_only_url(&self, link: &str, password: &str) -> Option<String> {
        let (scheme, account) = self.url.split_once("://").filter(|_| self.has_read_only_account())?;
        let (user, rest) = account.split_once(':')?;
        let url = format!("{scheme}://{}:{rest}", Self::READERS[usize::from(user == Self::USERS[1])]);
        let hash = Digest::of(format!("read-only:{password}").as_bytes()).to_string();
        Some(Self { url, ..Self::default() }.url_for(link, &hash[..32]))
    }

    /// The port in its URL.
    pub fn port(&self) -> Option<u16> {
        let (_, rest) = self.url.split_once("{host}:")?;
        rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
    }

    pub fn check(&self) -> Result<(), String> {
        if !self.url.contains("{host}") {
            return Err("url must contain {host}, as in \"redis://:{password}@{host}:6379\"".into());
        }
        if self.dump.is_some() != self.restore.is_some() {
            return Err("needs both dump and restore, or neither".into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_cannot_change_the_meaning_of_the_url() {
        let service = ServiceSettings { url: "postgres://app:{password}@{host}/app".into(), ..Default::default() };
        assert_eq!(
            service.url_for("db", "a@b/c:%#? {host}ü"),
            "postgres://app:a%40b%2Fc%3A%25%23%3F%20%7Bhost%7D%C3%BC@db.internal/app"
        );
    }
}
