//! For the JSON Schema of pontoon.toml: the shapes of the values that are parsed by hand.
#![expect(dead_code, reason = "only their schemas are used")]

use std::collections::BTreeMap;

use pontoon_model::{Failover, VolumeSettings};
use schemars::JsonSchema;

/// Seconds, or a text such as `90s`, `2m` or `1h`.
#[derive(JsonSchema)]
#[serde(untagged)]
pub(super) enum Time {
    Seconds(u32),
    Text(#[schemars(regex(pattern = r"^([0-9]+|([0-9]+(\.[0-9]+)?[dhms])+)$"))] String),
}

#[derive(JsonSchema)]
#[serde(untagged, deny_unknown_fields)]
pub(super) enum Variable {
    Text(String),
    Number(i64),
    Switch(bool),
    /// The first deploy stores 256 random bits.
    Generated {
        generate: Encoding,
    },
    /// Somebody must set it before a deploy.
    Required {
        required: bool,
    },
    /// The URL of a service of this kind, which somebody must attach.
    Service {
        service: String,
    },
}

#[derive(JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Encoding {
    Hex,
    Base64,
}

/// A volume, or the value of `replicas` or `failover`.
#[derive(JsonSchema)]
#[serde(untagged)]
pub(super) enum VolumeEntry {
    Volume(VolumeSettings),
    Replicas(#[schemars(range(min = 1, max = 2))] u8),
    Failover(Failover),
}

/// The servos of a process type, or the value of `memory` or `cpu`.
#[derive(JsonSchema)]
#[serde(untagged, deny_unknown_fields)]
pub(super) enum ScaleEntry {
    Plain(Amount),
    Table { count: Option<u32>, memory: Option<String>, cpu: Option<Amount>, sites: Option<BTreeMap<String, u32>> },
}

#[derive(JsonSchema)]
#[serde(untagged)]
pub(super) enum Amount {
    Number(f64),
    Text(String),
}
