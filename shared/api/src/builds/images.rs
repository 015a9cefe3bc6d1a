//! Apps that run an image from a registry, and their updates.

use pontoon_model::{AppName, ProjectName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::states::ImageState;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AppImage {
    pub app: AppName,
    pub project: ProjectName,
    /// Such as `ghost:5`.
    pub tag: String,
    /// Of the image that runs.
    pub digest: Option<String>,
    pub state: ImageState,
    /// What the tag pointed to at the last check.
    pub newest_digest: Option<String>,
    /// In Unix milliseconds.
    pub checked_at: Option<u64>,
    /// Why that check has failed.
    pub error: Option<String>,
    /// Whether it is updated in the maintenance window.
    pub auto_update: bool,
    /// Update the apps of a project from the lowest to the highest. It follows `depends_on` of the compose file.
    #[serde(default)]
    pub update_order: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetAutoUpdate {
    pub auto_update: bool,
}

impl AppImage {
    /// For people.
    pub fn state_text(&self) -> &str {
        match self.state {
            ImageState::Current => "up to date",
            ImageState::Outdated => "update available",
            ImageState::Rejected => "update failed or was rolled back",
            _ if self.error.is_some() => "check failed",
            _ => "not checked yet",
        }
    }
}
