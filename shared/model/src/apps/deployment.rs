//! Deployments: moving an app from one release to another.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{AppName, DeploymentId, ReleaseNumber, ServoId, Timestamp, wire};

/// Moves an app to a release, or to new servos of the same release.
#[wire(kind = 8, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    /// Never reused.
    pub id: DeploymentId,
    pub app: AppName,
    pub release: ReleaseNumber,
    pub started_at: Timestamp,
    /// Raft index of the last change of this row.
    pub version: u64,
    pub phase: Phase,
    /// The person who started it.
    #[since(5)]
    pub user: Option<crate::accounts::Email>,
    /// When its release command was started. Until then the app's database was as the release before had it.
    #[since(6)]
    pub restore_point: Option<Timestamp>,
    #[since(6)]
    pub base_images: BaseImages,
    /// The deployment that started before this one had gone live.
    #[since(7)]
    pub superseded_by: Option<DeploymentId>,
    /// The live release failed its health check when this began. A deployment in place stops the servos that show it.
    #[since(7)]
    pub replaces_unhealthy: bool,
    /// The services that its release command could write to. `None` if that was not recorded.
    #[since(8)]
    pub writable: Option<BTreeSet<AppName>>,
    /// The paths that were adopted for it, by volume.
    #[since(8)]
    pub adopted: BTreeMap<String, BTreeSet<String>>,
    /// Its servos never get visitors, so what they write is test data.
    #[since(8)]
    pub is_preview: bool,
    /// It got requests before its servo had been looked at.
    #[since(8)]
    pub is_unchecked: bool,
}

impl Deployment {
    /// The stored reason of a deployment or a build that somebody has cancelled.
    pub const CANCELLED: &str = "it was cancelled";

    pub fn is_cancelled(&self) -> bool {
        matches!(&self.phase, Phase::Failed { reason, .. } if reason == Self::CANCELLED)
    }

    pub fn is_superseded(&self) -> bool {
        self.superseded_by.is_some()
            || matches!(&self.phase, Phase::Failed { reason, .. } if crate::legacy::says_superseded(reason))
    }

    /// See [`crate::ServoSpec::base_image_of`].
    pub fn base_image_of(&self) -> Timestamp {
        match self.base_images {
            BaseImages::Current | BaseImages::Renewed { .. } => self.started_at,
            BaseImages::Previous { of } => of,
        }
    }

    pub fn is_for_base_images(&self) -> bool {
        self.base_images != BaseImages::Current
    }
}

/// Which base images the servos of a deployment run on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BaseImages {
    /// Those that hosts had when it started.
    #[default]
    Current,
    /// The same, and they are its only purpose.
    Renewed {
        /// [`Deployment::base_image_of`] of the deployment that it replaces.
        instead_of: Timestamp,
    },
    /// Those of an earlier time, after the renewed ones have failed.
    Previous { of: Timestamp },
}

/// The state of a deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// New servos start beside the old ones and get no traffic yet.
    Starting,
    /// There is no room for all new servos beside the old ones, so they are replaced one by one, and both take traffic.
    Mixed,
    /// Traffic goes to the new release only. The deployment waits until every balancer has acknowledged that.
    Switched {
        /// Raft index of the switch.
        at_version: u64,
        at: Timestamp,
    },
    /// It succeeded.
    Done { at: Timestamp },
    /// It failed, and the previous release is still live.
    Failed {
        at: Timestamp,
        /// What happened and what to do.
        reason: String,
        /// The last output of a servo that failed, oldest first.
        last_lines: Vec<String>,
    },
    // The phases below are written from feature level 4 on.
    /// The release command runs. Other servos start only after it has succeeded.
    Releasing {
        /// The one-off servo that runs it, once it is placed.
        servo: Option<ServoId>,
    },
    /// Traffic goes to the new release. If its servos end soon, the previous release goes live again.
    Watched {
        /// Raft index of the switch.
        at_version: u64,
        at: Timestamp,
        /// The previous live release.
        before: ReleaseNumber,
        /// Whether every balancer has acknowledged the switch. Then the deployment is over, and only the watch continues.
        acknowledged: bool,
    },
    /// Each new servo takes the place of an old one on the same host, one after the other. Between the end of the old one and the
    /// start of the new one, balancers hold the requests if no other servo is left.
    InPlace {
        /// The servo that ends.
        old: ServoId,
        /// The servo that starts then.
        new: ServoId,
    },
    /// All new servos are ready, and the postdeploy command runs. Traffic moves after it has succeeded.
    Postdeploy {
        /// The one-off servo that runs it.
        servo: ServoId,
        /// Whether the new servos take traffic already, together with the old ones.
        mixed: bool,
    },
}

impl Phase {
    /// The end of a deployment that had not gone live when `by` started.
    pub fn superseded(at: Timestamp, by: DeploymentId) -> Self {
        Self::Failed { at, reason: format!("a newer deployment ({by}) took its place"), last_lines: Vec::new() }
    }

    /// Whether nothing more will happen.
    pub fn is_over(&self) -> bool {
        matches!(self, Self::Done { .. } | Self::Failed { .. } | Self::Watched { acknowledged: true, .. })
    }

    /// Whether the new servos take traffic together with the old ones.
    pub fn is_mixed(&self) -> bool {
        matches!(self, Self::Mixed | Self::InPlace { .. } | Self::Postdeploy { mixed: true, .. })
    }

    /// The previous live release, while this deployment is being watched.
    pub fn before(&self) -> Option<ReleaseNumber> {
        match self {
            Self::Watched { before, .. } => Some(*before),
            _ => None,
        }
    }

    /// Raft index and time of the switch, until every balancer has acknowledged it.
    pub fn switched(&self) -> Option<(u64, Timestamp)> {
        match *self {
            Self::Switched { at_version, at } | Self::Watched { at_version, at, acknowledged: false, .. } => {
                Some((at_version, at))
            }
            _ => None,
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Starting => "starting",
            Self::Mixed | Self::InPlace { .. } => "replacing",
            Self::Switched { .. } | Self::Watched { acknowledged: false, .. } => "switching",
            Self::Done { .. } | Self::Watched { acknowledged: true, .. } => "done",
            Self::Failed { .. } => "failed",
            Self::Releasing { .. } => "releasing",
            Self::Postdeploy { .. } => "checking",
        })
    }
}
