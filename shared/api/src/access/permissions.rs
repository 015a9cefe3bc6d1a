//! What a client may do, and how it avoids overwriting the change of another one.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::Digest;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A change with this header is refused unless its settings still have that revision.
pub const REVISION_HEADER: &str = "Pontoon-If-Revision";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Operations {
    /// The `operationId` of each endpoint that the caller may use. Apps that a request's body names are checked when it is sent.
    pub allowed: BTreeSet<String>,
    /// By `operationId`: the value for the header `Pontoon-If-Revision`. Read it before the settings themselves. Empty until all
    /// controllers support it.
    pub revisions: BTreeMap<String, Digest>,
}
