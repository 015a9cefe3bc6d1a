//! What would happen if a site or a host failed now.

use std::fmt;

use pontoon_model::OperationId;
use pontoon_model::{Action, Advice, AppName, Failover, HostName, MemoryBytes, Safeguard, SiteName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::apps::SetScale;
use crate::data::replication::SetReplicas;
use crate::offer::Offer;
use crate::problems::Severity;
use crate::states::{GapKind, Survival};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Outages {
    /// Each site, followed by its hosts unless it is a single machine.
    pub outages: Vec<Outage>,
    /// What could not be examined, in sentences.
    pub unchecked: Vec<String>,
    /// One for each app, database and compose project that runs.
    #[serde(default)]
    pub verdicts: Vec<Verdict>,
}

impl Outages {
    /// The verdict of a compose service is that of its project.
    pub fn verdict_of(&self, app: &AppName) -> Option<&Verdict> {
        self.verdicts.iter().find(|verdict| verdict.subject == *app || verdict.services.contains(app))
    }
}

/// Whether an app survives the loss of any one site, with its names and with all that it links to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Verdict {
    /// An app, a database or a compose project.
    pub subject: AppName,
    /// The apps of a compose project.
    pub services: Vec<AppName>,
    /// The apps and databases that it links to, also through others.
    pub needs: Vec<AppName>,
    pub survival: Survival,
    /// The answer, and what would be lost.
    pub sentence: String,
    /// Set if one of its names leads to one site, or to an unknown address.
    pub next_step: Option<String>,
    /// All that concern it, also those that would be over by themselves.
    pub gaps: Vec<SiteGap>,
}

/// A gap, and the site whose loss would cause it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteGap {
    pub site: SiteName,
    pub gap: Gap,
}

/// The sentence and the next step, in one line.
impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.sentence)?;
        self.next_step.iter().try_for_each(|step| write!(f, "; {step}"))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Outage {
    pub site: SiteName,
    /// If only this host fails, with the controller and the balancer of its name.
    pub host: Option<HostName>,
    /// Whether it has failed already, so that the gaps describe the present.
    pub is_down: bool,
    /// The worst first. Without any, only the requests in flight are lost.
    pub gaps: Vec<Gap>,
    /// The last drill that this site has survived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survived: Option<EndedDrill>,
    /// A later drill that has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_drill: Option<EndedDrill>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EndedDrill {
    pub operation: OperationId,
    /// Unix milliseconds.
    pub at: u64,
}

/// Something that would not survive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Gap {
    pub kind: GapKind,
    /// An app, a group or a host name; `cluster` for the cluster as a whole.
    pub subject: String,
    /// `critical` if it would not be over by itself.
    pub severity: Severity,
    pub message: String,
    /// What closes the gap beforehand, if anything does.
    pub next_step: Option<String>,
    /// The changes in `next_step` that the caller may make.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<Offer>,
    /// Whether writes could be lost that have been answered.
    #[serde(default)]
    pub loses_writes: bool,
    /// The writes after this time would be lost, in Unix milliseconds; 0 if all would.
    pub loses_writes_since: Option<u64>,
    /// Set if `pontoon protect` can close it. It describes the action `protect`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<Remedy>,
}

impl Gap {
    #[must_use]
    pub fn next_step(self, step: Option<impl Into<Advice>>) -> Self {
        let (next_step, actions) = step.map(Into::into).map(|step| (step.text, step.actions)).unzip();
        let actions: Vec<Action> = actions.unwrap_or_default();
        let remedy = actions.iter().find_map(Remedy::of);
        Self { next_step, remedy, actions: actions.into_iter().map(Offer::from).collect(), ..self }
    }

    /// Whether it concerns all apps, or host names.
    pub fn is_of_cluster(&self) -> bool {
        !matches!(self.kind, GapKind::Servos | GapKind::Data)
    }
}

/// What the action `protect` gives an app, and what that costs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Remedy {
    pub app: AppName,
    /// What it gets, such as "a second servo".
    pub what: String,
    /// What that takes on another host.
    pub memory: MemoryBytes,
    /// `None` if its data has not been measured yet.
    pub disk: Option<MemoryBytes>,
    pub change: RemedyChange,
    /// Ask for 2 replicas with `stream` instead of `change`, which has the next best for clients that do not know that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub streams: bool,
}

impl Remedy {
    /// `None` for other kinds of action.
    pub fn of(action: &Action) -> Option<Self> {
        let Action::Protect { app, by, memory, disk } = action.clone() else { return None };
        let change = match by {
            Safeguard::SecondServo(count) => RemedyChange::Scale(SetScale { count: Some(count), ..Default::default() }),
            Safeguard::DefaultStandby | Safeguard::Standby => RemedyChange::Replicas(SetReplicas::two(None)),
            _ => RemedyChange::Replicas(SetReplicas::two(Some(Failover::Auto))),
        };
        Some(Self { app, what: Self::what(by).into(), memory, disk, change, streams: by == Safeguard::ValkeyStandby })
    }

    pub fn what(by: Safeguard) -> &'static str {
        match by {
            Safeguard::SecondServo(_) => "a second servo",
            Safeguard::DefaultReplica | Safeguard::Replica => {
                "a replica of its volumes, which takes over by itself with every answered write"
            }
            Safeguard::DefaultStandby | Safeguard::Standby => {
                "a standby, which takes over by itself and loses no commit"
            }
            Safeguard::VolumeWithReplica => "a volume for its files, with a replica",
            Safeguard::AutomaticFailover => "automatic failover to its replica, which has every answered write",
            Safeguard::ValkeyStandby => "a standby, which takes over by itself and may lack the last second of writes",
        }
    }

    /// Whether the app restarts for it.
    pub fn restarts(by: Safeguard) -> bool {
        !matches!(by, Safeguard::SecondServo(_) | Safeguard::DefaultStandby)
    }
}

/// The body of the request that makes the change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RemedyChange {
    Scale(SetScale),
    Replicas(SetReplicas),
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { app, what, memory, disk, .. } = self;
        let rounded = |size: &MemoryBytes| MemoryBytes(size.0.next_multiple_of(1 << 20));
        write!(f, "{app} gets {what}")?;
        match (memory.0, disk.as_ref().map(rounded)) {
            (0, Some(MemoryBytes(0))) => Ok(()),
            (0, Some(disk)) => write!(f, ". That takes {disk} of disk space"),
            (0, None) => write!(f, ". That takes as much disk space as its data"),
            (_, Some(disk)) => write!(f, ". That takes {memory} of memory and {disk} of disk space"),
            (_, None) => write!(f, ". That takes {memory} of memory, and as much disk space as its data"),
        }
    }
}
