//! Commands for scaling, autoscaling and cloud pools.

use std::collections::BTreeMap;

use pontoon_model::{AppName, AutoscaleRules, PoolChange, PoolSettings, ProcessName, wire};
use serde::{Deserialize, Serialize};

/// Sets the rules by which the number of an app's servos follows its load.
#[wire(kind = 216, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAutoscale {
    pub app: AppName,
    /// Empty: the number stays as it is.
    #[legacy_json]
    pub rules: BTreeMap<ProcessName, AutoscaleRules>,
}

/// Numbers that an app has reported, for its rules.
#[wire(kind = 217, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportMetric {
    pub app: AppName,
    pub values: BTreeMap<String, u64>,
}

/// Changes the number of servos as the rules say.
#[wire(kind = 218, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScaleByRules {
    pub app: AppName,
    pub process: ProcessName,
    pub to: u32,
    pub why: String,
}

/// Makes a pool of rented machines, or changes it.
#[wire(kind = 219, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPool {
    pub name: String,
    #[legacy_json]
    pub settings: PoolSettings,
}

#[wire(kind = 220, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovePool {
    pub name: String,
}

/// Records an intention for a machine of a pool, or what became of it.
#[wire(kind = 221, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangePool {
    pub name: String,
    pub change: PoolChange,
    /// A sentence for people; may be empty.
    pub why: String,
}
