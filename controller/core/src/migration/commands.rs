//! Commands of version 0.1 that later ones have replaced.

use std::collections::BTreeMap;

use pontoon_model::{
    AppName, BlobRef, BuildId, BuildOutcome, HealthCheck, HostName, Language, Process, ProcessName, wire,
};
use serde::{Deserialize, Serialize};

use crate::builds::commands::{BuildSource, EndBuild, RunSideRelease};

/// Builds a stored source and deploys the result.
#[wire(kind = 104, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartBuild {
    pub app: AppName,
    /// Already stored on a majority of the controllers.
    pub source: BlobRef,
    pub language: Language,
    pub processes: BTreeMap<ProcessName, Process>,
    pub health: HealthCheck,
}

/// Builds a stored source and runs the result as a side release.
#[wire(kind = 184, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartSideBuild {
    pub app: AppName,
    /// Already stored on a majority of the controllers.
    pub source: BlobRef,
    pub language: Language,
    pub processes: BTreeMap<ProcessName, Process>,
    pub health: HealthCheck,
    /// As in [`SetSideRelease`](crate::apps::commands::SetSideRelease).
    pub share: u8,
    /// As in [`SetSideRelease`](crate::apps::commands::SetSideRelease).
    pub count: Option<u32>,
}

#[wire(kind = 112, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportBuild {
    /// The host that ran the build.
    pub host: HostName,
    pub build: BuildId,
    /// A bundle named here is already stored on a majority of the controllers.
    pub outcome: BuildOutcome,
}

impl From<StartBuild> for BuildSource {
    fn from(StartBuild { app, source, language, processes, health }: StartBuild) -> Self {
        Self { app, source, language, processes, health, settings: Box::default(), beside: None }
    }
}

impl From<StartSideBuild> for BuildSource {
    fn from(StartSideBuild { app, source, language, processes, health, share, count }: StartSideBuild) -> Self {
        let beside = Some(RunSideRelease { share, count });
        Self { beside, ..StartBuild { app, source, language, processes, health }.into() }
    }
}

impl From<ReportBuild> for EndBuild {
    fn from(ReportBuild { host, build, outcome }: ReportBuild) -> Self {
        Self { host, build, outcome, facts: Default::default() }
    }
}
