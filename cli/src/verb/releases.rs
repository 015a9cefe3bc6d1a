//! `pontoon releases`: an app's releases, newest first.

use std::str::FromStr;

use anyhow::anyhow;
use pontoon_api::Release;
use pontoon_model::{AppName, Language, ReleaseNumber, check_version_name};

use crate::args::AppArg;
use crate::output::{self, age, table};
use crate::progress::size;
use crate::session::{Session, app_of};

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
    pub(super) async fn find(self, session: &Session, app: &AppName) -> anyhow::Result<ReleaseNumber> {
        let version = match self {
            Self::Number(number) => return Ok(number),
            Self::Version(version) => version,
        };
        let releases = session.client.releases(app).await?;
        let found = releases.iter().find(|release| release.version.as_ref() == Some(&version));
        found.map(|release| release.number).ok_or_else(|| {
            anyhow!("{app} has no version {version}; `pontoon releases --app {app}` shows those that it has")
        })
    }
}

pub async fn run(session: &Session, app: &AppArg) -> anyhow::Result<()> {
    let releases = session.client.releases(&app_of(app)?).await?;
    Ok(output::print(session.format, &releases, |releases| list(releases))?)
}

fn list(releases: &[Release]) -> String {
    let row = |release: &Release| {
        // Older controllers only say which one is live.
        let state = if release.live { "live" } else { &release.state };
        [
            release.number.to_string(),
            release.version.clone().unwrap_or_default(),
            state.to_owned(),
            age(release.created_at),
            runtime(&release.runtime, release.language),
            release.bundle.short(),
            size(release.bundle_size),
            match &release.failure {
                Some(failure) => format!("{}; {failure}", release.reason),
                None => release.reason.clone(),
            },
        ]
    };
    let columns = ["RELEASE", "VERSION", "STATE", "AGE", "RUNTIME", "BUNDLE", "SIZE", "REASON"];
    table(columns, releases.iter().map(row))
}

/// What an app was built with. Controllers of the first release only say the language.
pub(super) fn runtime(name: &str, language: Language) -> String {
    if name.is_empty() { language.to_string() } else { name.to_owned() }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_kit::clock;
    use pontoon_model::{Digest, ReleaseNumber};

    use super::*;

    #[test]
    fn each_release_has_its_outcome() {
        let release = |number, live: bool| Release {
            number: ReleaseNumber(number),
            version: live.then(|| "1.1.0".to_owned()),
            created_at: clock::unix_millis() - 600_000,
            live,
            state: if live { "live" } else { "failed" }.into(),
            deployment: None,
            failure: (!live).then(|| "it was cancelled".into()),
            reason: "build b1".into(),
            language: Language::Python,
            runtime: "python-3.13".into(),
            bundle: Digest::of(b"x"),
            bundle_size: 3_400_000,
        };
        expect![[r#"
            RELEASE   VERSION   STATE    AGE   RUNTIME       BUNDLE         SIZE     REASON
            v2        1.1.0     live     10m   python-3.13   2d711642b726   3.4 MB   build b1
            v1        -         failed   10m   python-3.13   2d711642b726   3.4 MB   build b1; it was cancelled"#]]
        .assert_eq(&list(&[release(2, true), release(1, false)]));
    }
}
