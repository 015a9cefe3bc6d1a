//! The major versions of PostgreSQL, and their packages (docs/decisions/0069).

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, Runtime, Timestamp};

/// A major version of PostgreSQL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct PostgresVersion(pub u8);

/// Each with the day of its last release, in Unix seconds: the second Thursday of November, five years after its first.
const OFFERED: [(u8, u64); 4] = [(15, 1_825_891_200), (16, 1_857_340_800), (17, 1_888_790_400), (18, 1_920_844_800)];
const PREFIX: &str = "postgresql-";

impl PostgresVersion {
    /// Debian's own, and the only one below feature level 7.
    pub const DEFAULT: Self = Self(17);
    pub const NEWEST: Self = Self(OFFERED[OFFERED.len() - 1].0);
    /// Tells the scripts which programs to run, if the image has several versions.
    pub const VARIABLE: &str = "PONTOON_POSTGRES_VERSION";

    pub fn offered() -> impl Iterator<Item = Self> {
        OFFERED.into_iter().map(|(number, _)| Self(number))
    }

    pub fn check(self) -> Result<Self, String> {
        let (oldest, newest) = (OFFERED[0].0, Self::NEWEST);
        let found = Self::offered().find(|offered| *offered == self);
        found.ok_or_else(|| format!("there is no PostgreSQL {self} here; choose a version from {oldest} to {newest}"))
    }

    pub fn end_of_life(self) -> Option<Timestamp> {
        OFFERED.into_iter().find(|(number, _)| *number == self.0).map(|(_, seconds)| Timestamp(seconds * 1000))
    }

    /// That of the server among its packages.
    pub fn of_runtime(runtime: &Runtime) -> Option<Self> {
        runtime.packages().filter_map(Self::split).find(|(_, rest)| rest.is_empty()).map(|(version, _)| version)
    }

    /// The version of a package such as `postgresql-17-cron`, and what follows that.
    pub fn split(package: &str) -> Option<(Self, &str)> {
        let name = package.strip_prefix(PREFIX)?;
        let (number, rest) = name.split_at(name.find('-').unwrap_or(name.len()));
        Some((Self(number.parse().ok()?), rest))
    }

    /// The same package for this version. One that belongs to no version stays as it is.
    pub fn counterpart(self, package: &str) -> String {
        Self::split(package).map_or_else(|| package.to_owned(), |(_, rest)| format!("{PREFIX}{self}{rest}"))
    }

    /// A runtime that has its server and extensions for this version, too.
    pub fn added_to(self, runtime: &Runtime) -> Runtime {
        let mut packages =
            Vec::from_iter(runtime.packages().flat_map(|name| [name.to_owned(), self.counterpart(name)]));
        packages.sort();
        packages.dedup();
        Runtime::new(runtime.name(), &packages).refreshed(runtime.refresh())
    }
}

impl fmt::Display for PostgresVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for PostgresVersion {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.parse().map(Self).map_err(|_| format!("write a major version, such as {}", Self::NEWEST))
    }
}

/// A change of data that takes a service back to an older major version. It is shown as the rest of "This …".
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Downgrade {
    pub service: AppName,
    pub from: PostgresVersion,
    pub to: PostgresVersion,
}

impl Downgrade {
    pub fn between(service: &AppName, from: PostgresVersion, to: PostgresVersion) -> Option<Self> {
        (to < from).then(|| Self { service: service.clone(), from, to })
    }

    /// Continues the description of what a change will do.
    pub fn added_to<'a>(effect: String, all: impl IntoIterator<Item = &'a Self>) -> String {
        all.into_iter().fold(effect, |text, downgrade| format!("{text}. It also {downgrade}"))
    }

    pub fn as_result(&self) -> String {
        let Self { service, from, to } = self;
        format!("{service} has gone back from PostgreSQL {from} to PostgreSQL {to}, the version of that data")
    }
}

impl fmt::Display for Downgrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "takes {} back from PostgreSQL {} to PostgreSQL {}", self.service, self.from, self.to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_version_gets_the_same_extensions() {
        let runtime = Runtime::from("procfile-13,postgresql-17,postgresql-17-cron,postgresql-client,@1".to_owned());
        assert_eq!(PostgresVersion::of_runtime(&runtime), Some(PostgresVersion(17)));
        assert_eq!(PostgresVersion(17).added_to(&runtime), runtime);
        assert_eq!(
            PostgresVersion(18).added_to(&runtime).to_string(),
            "procfile-13,postgresql-17,postgresql-17-cron,postgresql-18,postgresql-18-cron,postgresql-client,@1"
        );
    }
}
