//! Variables that an app has, and its servos do not.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ChangeEnv;

/// By name. The app's next release gets all of them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StagedEnv(pub BTreeMap<String, StagedValue>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StagedValue {
    /// What the servos have; null if they lack the variable.
    pub live: Option<String>,
    /// What they will get; null if the variable is removed.
    pub staged: Option<String>,
}

impl StagedValue {
    pub fn change(&self) -> &'static str {
        match (&self.live, &self.staged) {
            (None, _) => "added",
            (_, None) => "removed",
            _ => "changed",
        }
    }
}

impl StagedEnv {
    /// Deploys them now.
    pub fn applying(&self) -> ChangeEnv {
        self.change_to(|value| &value.staged)
    }

    /// Goes back to what the servos have, and deploys nothing.
    pub fn discarding(&self) -> ChangeEnv {
        ChangeEnv { stage: true, ..self.change_to(|value| &value.live) }
    }

    fn change_to(&self, side: fn(&StagedValue) -> &Option<String>) -> ChangeEnv {
        let mut change = ChangeEnv::default();
        for (name, value) in &self.0 {
            match side(value) {
                Some(value) => drop(change.set.insert(name.clone(), value.clone())),
                None => change.unset.push(name.clone()),
            }
        }
        change
    }

    /// As in `A (added), B (changed)`.
    pub fn summary(&self) -> String {
        Vec::from_iter(self.0.iter().map(|(name, value)| format!("{name} ({})", value.change()))).join(", ")
    }
}
