//! Side releases: releases that run beside the live one. Canaries get a share of the app's requests, previews get none.

use serde::{Deserialize, Serialize};

use crate::{AppName, BuildId, DeploymentId, ReleaseNumber, Timestamp, wire};

/// The side releases of an app.
#[wire(kind = 59, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SideReleasesRow {
    pub app: AppName,
    /// Raft index of the last change of this row.
    pub version: u64,
    /// In the order in which they were requested. At most one has a share.
    pub all: Vec<SideRelease>,
}

/// A side release, or the build that will become one.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SideRelease {
    pub what: SideReleaseOrigin,
    /// Percentage of the app's requests that it gets; with 0 it gets only those to its own host name.
    pub share: u8,
    /// Number of servos; `None`: in proportion to its share.
    pub count: Option<u32>,
    /// When it was requested.
    pub since: Timestamp,
    /// The end of its label, which strangers cannot guess.
    #[since(8)]
    pub key: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SideReleaseOrigin {
    /// A build whose result becomes a side release.
    Build(BuildId),
    /// A release.
    Release {
        number: ReleaseNumber,
        /// The deployment that its servos belong to.
        deployment: DeploymentId,
        /// Whether it takes requests: true once all its servos were ready.
        serving: bool,
    },
}

impl SideRelease {
    /// Limit per app: each one needs its own servos.
    pub const MOST: usize = 5;
    /// Largest share: with 100 % it would be the live release.
    pub const MOST_SHARE: u8 = 99;

    /// The release, once it is built.
    pub fn release(&self) -> Option<ReleaseNumber> {
        match self.what {
            SideReleaseOrigin::Build(_) => None,
            SideReleaseOrigin::Release { number, .. } => Some(number),
        }
    }

    /// The deployment that its servos belong to, once it is built.
    pub fn deployment(&self) -> Option<DeploymentId> {
        match self.what {
            SideReleaseOrigin::Build(_) => None,
            SideReleaseOrigin::Release { deployment, .. } => Some(deployment),
        }
    }

    /// Whether it takes requests.
    pub fn is_serving(&self) -> bool {
        matches!(self.what, SideReleaseOrigin::Release { serving: true, .. })
    }

    /// Its wanted number of servos if the live release has `live`: in proportion to its share, and at least one.
    pub fn wanted(&self, live: u32) -> u32 {
        let of_share = u64::from(live) * u64::from(self.share);
        self.count.unwrap_or_else(|| u32::try_from(of_share.div_ceil(100)).unwrap_or(u32::MAX).max(1))
    }
}

/// Names a release, and begins its host name as a side release. That has a single label more than the base domain, so
/// that a certificate for `*.BASE_DOMAIN` covers it.
pub fn label(app: &AppName, release: ReleaseNumber) -> String {
    format!("{app}--{release}")
}

/// The app and release of such a label.
pub fn of_label(text: &str) -> Option<(AppName, ReleaseNumber)> {
    let (app, release) = text.rsplit_once("--")?;
    let (app, release): (AppName, ReleaseNumber) = (app.parse().ok()?, release.parse().ok()?);
    (label(&app, release) == text).then_some((app, release))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_of_the_servos_is_rounded_up_and_one_at_least() {
        let beside = |share, count| SideRelease {
            what: SideReleaseOrigin::Build(BuildId(1)),
            share,
            count,
            since: Timestamp(0),
            key: None,
        };
        for (share, live, wanted) in
            [(10, 20, 2), (10, 21, 3), (1, 1, 1), (0, 50, 1), (99, 0, 1), (50, u32::MAX, 1 << 31)]
        {
            assert_eq!(beside(share, None).wanted(live), wanted, "{share} % of {live}");
        }
        assert_eq!(beside(10, Some(4)).wanted(1), 4);
    }

    #[test]
    fn a_label_reads_back_in_one_spelling_only() {
        let app = AppName::new("my--app").unwrap();
        assert_eq!(label(&app, ReleaseNumber(12)), "my--app--v12");
        assert_eq!(of_label("my--app--v12"), Some((app, ReleaseNumber(12))));
        for other in ["app", "app-v1", "app--1", "app--v01", "app--v", "--v1", "app--v1.x", "app--v99999999999"] {
            assert_eq!(of_label(other), None, "{other}");
        }
        let longest = AppName::new(&"x".repeat(AppName::MAX_LEN)).unwrap();
        assert!(label(&longest, ReleaseNumber(u32::MAX)).len() <= 63, "a label of the DNS");
    }
}
