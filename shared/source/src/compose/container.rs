//! The keys of a service that are options of its container.

use anyhow::Context;
use pontoon_api::manifest::LONGEST_STOP_GRACE;
use serde_json::{Map, Value, json};

use super::Node;

/// Adds them to `[container]` of its `pontoon.toml`, which checks them.
pub(super) fn add_options(node: &mut Node, container: &mut Value, notes: &mut Vec<String>) -> anyhow::Result<()> {
    for key in ["hostname", "shm_size"] {
        if let Some(text) = node.take(key).text()?.filter(|text| !text.is_empty()) {
            container[key] = text.into();
        }
    }
    for key in ["init", "read_only", "stdin_open"] {
        if let Some(is_on) = node.take(key).parsed::<bool>()? {
            container[key] = is_on.into();
        }
    }
    for key in ["dns", "group_add"] {
        container[key] = node.take(key).texts()?.into();
    }
    container["cap_drop"] = node.take("cap_drop").texts()?.iter().map(|name| super::host::capability(name)).collect();
    container["sysctls"] = json!({});
    for (name, value) in node.take("sysctls").entries()? {
        container["sysctls"][name] = value.required()?.into();
    }
    if let Some(grace) = node.take("stop_grace_period").duration()? {
        container["stop_grace"] = grace.as_secs().min(LONGEST_STOP_GRACE.into()).into();
        let is_cut = grace.as_secs() > LONGEST_STOP_GRACE.into();
        notes.extend(is_cut.then(|| format!("{}.stop_grace_period is cut to {LONGEST_STOP_GRACE} s", node.path)));
    }
    for mount in node.take("tmpfs").texts()? {
        let (path, options) = mount.split_once(':').unwrap_or((&mount, ""));
        container["tmpfs"][path.trim_end_matches('/')] = options.into();
    }
    let mut ulimits = Map::new();
    for (name, mut limit) in node.take("ulimits").entries()? {
        let mut value = |key| {
            let value = limit.take_or_self(key);
            value.parsed::<i64>()?.with_context(|| format!("{} needs a number", value.path))
        };
        ulimits.insert(name, json!([value("soft")?, value("hard")?]));
    }
    container["ulimits"] = ulimits.into();
    let mut hosts = Vec::new();
    for (name, addresses) in node.take("extra_hosts").entries()? {
        let entries = addresses.texts()?.into_iter().map(|address| format!("{name}:{address}")).collect::<Vec<_>>();
        // An item of a list may have its address after a colon.
        hosts.extend(if entries.is_empty() { vec![name] } else { entries });
    }
    container["extra_hosts"] = hosts.iter().map(|entry| entry.replace(['[', ']'], "")).collect();
    Ok(())
}
