//! Commands for the trash.

use std::collections::BTreeMap;

use pontoon_model::accounts::Email;
use pontoon_model::{AppName, DeletionId, Secret, wire};
use serde::{Deserialize, Serialize};

use crate::accounts::commands::Code;

/// Brings back what is in the trash, with the data of it that was deleted later.
#[wire(kind = 284, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undelete {
    pub deletion: DeletionId,
    /// For the apps that come back, and those that get an attachment back. The core cannot seal values.
    #[since(7)]
    pub variables: BTreeMap<AppName, PresentVariables>,
}

impl Undelete {
    pub fn new(deletion: DeletionId) -> Self {
        Self { deletion, variables: BTreeMap::new() }
    }
}

/// Today's values of what may have changed while an app was in the trash, sealed for that app.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PresentVariables {
    /// Those with the URL of a service. An attachment comes back only with its URL.
    pub urls: BTreeMap<String, Secret>,
    /// Those that its project shares.
    pub shared: BTreeMap<String, Secret>,
}

/// Deletes what is in the trash for good.
#[wire(kind = 285, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purge {
    pub deletion: DeletionId,
    pub reason: PurgeReason,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PurgeReason {
    /// Its 48 hours have passed.
    Expired,
    /// Somebody with the key of a controller has asked for it.
    OnController,
    SecondFactor {
        admin: Email,
        code: Code,
    },
}
