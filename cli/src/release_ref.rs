//! A release as an argument: its number or its version.

use std::str::FromStr;

use anyhow::anyhow;
use pontoon_api::call;
use pontoon_model::{AppName, ReleaseNumber, check_version_name};

use crate::session::Session;

/// A release as people name it on the command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReleaseRef {
    Number(ReleaseNumber),
    /// The name of its version. It has a digit, which tells it from a typing error.
    Version(String),
}

impl FromStr for ReleaseRef {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(number) = text.parse() {
            return Ok(Self::Number(number));
        }
        match check_version_name(text) {
            Ok(()) if text.contains(|c: char| c.is_ascii_digit()) => Ok(Self::Version(text.to_owned())),
            _ => Err(format!("{text:?} is not a release; write its number, as in v2, or its version, as in 1.1.0")),
        }
    }
}

impl ReleaseRef {
    /// The newest release with that name.
    pub(crate) async fn find(self, session: &Session, app: &AppName) -> anyhow::Result<ReleaseNumber> {
        let version = match self {
            Self::Number(number) => return Ok(number),
            Self::Version(version) => version,
        };
        let releases = session.client.send(call::list_releases(app)).await?;
        let found = releases.iter().find(|release| release.version.as_ref() == Some(&version));
        found.map(|release| release.number).ok_or_else(|| {
            anyhow!("{app} has no version {version}; `pontoon release list --app {app}` lists its versions")
        })
    }
}
