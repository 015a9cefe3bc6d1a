//! What Pontoon has seen to be wrong with an app.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::offer::Offer;
use crate::states::FindingCode;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Findings {
    /// Causes come before their effects.
    pub findings: Vec<Finding>,
    /// The ids that are left out of `findings`.
    pub dismissed: Vec<String>,
    /// Whether the first look at a new servo or a database is still under way.
    pub pending: bool,
}

/// The wording may change at any time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// The code, and after a colon what it is about, if there can be several. It stays the same across deploys.
    pub id: String,
    pub code: FindingCode,
    /// What was seen. It has names that come from the app.
    pub evidence: String,
    /// What to do about it.
    pub fix: String,
    /// The changes in `fix` that the caller may make.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<Offer>,
}

impl FindingCode {
    /// Only these may offer an action. For each, a test causes it and takes that action.
    pub const WITH_ACTION: &[Self] = &[
        Self::WrongAddress,
        Self::MissingVariable,
        Self::MissingModule,
        Self::MissingTable,
        Self::PageFails,
        Self::AssetsFail,
        Self::NoVolume,
        Self::LowMemory,
    ];
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Dismissal {
    pub id: String,
    /// False shows the finding again.
    pub dismissed: bool,
}
