//! API tokens and their scopes. Only the hash of a token is stored.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{AppName, Digest, ProjectName, Timestamp, TokenId, wire};

/// What a token gives access to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scope {
    /// Everything.
    Admin,
    /// Read access to everything except environments, tokens and the audit log.
    Read,
    /// Full access to one app, including its environment, but not to create or destroy apps.
    Deploy(AppName),
    /// [`TokenAccess::DeployOnly`] for one app.
    DeployOnly(AppName),
    /// For all apps of a project, also later ones.
    Project(ProjectName, TokenAccess),
}

/// What a token may do with an app. Each includes the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TokenAccess {
    Read,
    /// Also deploy, roll back and restart. No variables, terminals, data or settings.
    DeployOnly,
    /// All that a developer may do.
    Deploy,
}

impl TokenAccess {
    const ALL: [Self; 3] = [Self::Read, Self::DeployOnly, Self::Deploy];

    fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::DeployOnly => "deploy-only",
            Self::Deploy => "deploy",
        }
    }
}

impl Scope {
    /// The one app that it is for.
    pub fn app(&self) -> Option<&AppName> {
        match self {
            Self::Deploy(app) | Self::DeployOnly(app) => Some(app),
            Self::Admin | Self::Read | Self::Project(..) => None,
        }
    }

    /// The one project that it is for.
    pub fn project(&self) -> Option<&ProjectName> {
        if let Self::Project(project, _) = self { Some(project) } else { None }
    }

    /// What it allows with its app or project. `None` if it is for the cluster.
    pub fn access(&self) -> Option<TokenAccess> {
        match self {
            Self::Admin | Self::Read => None,
            Self::Deploy(_) => Some(TokenAccess::Deploy),
            Self::DeployOnly(_) => Some(TokenAccess::DeployOnly),
            Self::Project(_, access) => Some(*access),
        }
    }

    /// Whether versions before feature level 6 know it.
    pub fn is_released(&self) -> bool {
        matches!(self, Self::Admin | Self::Read | Self::Deploy(_))
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Admin => f.write_str("admin"),
            Self::Read => f.write_str("read"),
            Self::Deploy(app) => write!(f, "deploy:{app}"),
            Self::DeployOnly(app) => write!(f, "deploy-only:{app}"),
            Self::Project(project, access) => write!(f, "project:{project}:{}", access.name()),
        }
    }
}

impl FromStr for Scope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let unknown = || {
            format!(
                "{text:?} is not a scope: use admin, read, deploy:APP, deploy-only:APP, or project:NAME: with read, deploy-only or deploy"
            )
        };
        let invalid = |error: crate::InvalidName| error.to_string();
        match Vec::from_iter(text.split(':'))[..] {
            ["admin"] => Ok(Self::Admin),
            ["read"] => Ok(Self::Read),
            ["deploy", app] => app.parse().map(Self::Deploy).map_err(invalid),
            ["deploy-only", app] => app.parse().map(Self::DeployOnly).map_err(invalid),
            ["project", project, access] => {
                let access = TokenAccess::ALL.into_iter().find(|known| known.name() == access).ok_or_else(unknown)?;
                Ok(Self::Project(project.parse().map_err(invalid)?, access))
            }
            _ => Err(unknown()),
        }
    }
}

// Serialized as text, so that a new scope needs no new layout.
impl Serialize for Scope {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Scope {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

/// A token with which clients authenticate to the REST API.
#[wire(kind = 30, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiToken {
    /// Never reused within a cluster.
    pub id: TokenId,
    /// What it is for.
    pub name: String,
    /// sha256 of the token. The token itself is not stored.
    pub hash: Digest,
    /// It has the access of all these scopes together.
    pub scopes: BTreeSet<Scope>,
    pub created_at: Timestamp,
    /// `None`: it never expires.
    pub expires_at: Option<Timestamp>,
    /// When it was last used, accurate to [`USE_NOTED_EVERY`].
    pub last_used_at: Option<Timestamp>,
    /// Raft index of the last change of this row.
    pub version: u64,
    /// The scopes of a person's token only limit what that person may do.
    #[since(5)]
    pub owner: Option<crate::accounts::Email>,
    #[since(5)]
    pub session: Option<crate::accounts::Session>,
}

/// A use is recorded only if the last recorded one is older than this. So the state shows whether a token is still in use,
/// without a write for every request.
pub const USE_NOTED_EVERY: Duration = Duration::from_secs(3600);

impl ApiToken {
    /// In bytes.
    pub const MAX_NAME: usize = 60;

    /// Longest lifetime of a token that expires.
    pub const LONGEST_LIFE: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires_at.is_some_and(|at| at <= now)
    }

    /// Whether a use at `now` should be recorded.
    pub fn is_use_news(&self, now: Timestamp) -> bool {
        self.last_used_at.is_none_or(|noted| now.since(noted) >= USE_NOTED_EVERY)
    }
}

/// Validates the name of a token. The error is a sentence for the user.
pub fn check_token_name(name: &str) -> Result<(), String> {
    let fits = (1..=ApiToken::MAX_NAME).contains(&name.len()) && name.trim() == name;
    if fits && !name.chars().any(char::is_control) {
        return Ok(());
    }
    Err(format!("token name {name:?} is not valid: use 1 to {} bytes without control characters", ApiToken::MAX_NAME))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scopes_read_back_and_others_are_refused_in_words() {
        for text in
            ["admin", "read", "deploy:guestbook", "deploy-only:shop", "project:team:read", "project:team:deploy-only"]
        {
            assert_eq!(text.parse::<Scope>().unwrap().to_string(), text);
        }
        for bad in [
            "",
            "Admin",
            "deploy",
            "deploy:",
            "deploy:Not a name",
            "write",
            "read ",
            "project:team",
            "project:team:admin",
        ] {
            assert!(bad.parse::<Scope>().unwrap_err().len() > 20, "{bad}");
        }
    }

    #[test]
    fn names_are_lines() {
        for good in ["first", "CI of guestbook", "für mich"] {
            assert_eq!(check_token_name(good), Ok(()), "{good}");
        }
        for bad in ["", " a", "a\nb", "\u{1b}[31m", &"x".repeat(61)] {
            assert!(check_token_name(bad).is_err(), "{bad:?}");
        }
    }
}
