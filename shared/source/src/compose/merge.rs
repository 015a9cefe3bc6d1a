//! Merges definitions as Docker Compose does for an override file and for `extends`.

use serde_json::{Map, Value, json};

use super::{node, tags};

/// Keys whose later list replaces the earlier one.
const REPLACED: [&str; 3] = ["command", "entrypoint", "test"];
/// Keys that take a mapping, or a list of `KEY` and `KEY=VALUE`.
const MAPPINGS: [&str; 7] = ["environment", "labels", "args", "sysctls", "depends_on", "networks", "annotations"];
/// Keys that take a list, or one item.
const LISTS: [&str; 4] = ["env_file", "tmpfs", "dns", "dns_search"];
/// Lists in which a later item replaces an earlier one with the same target.
const BY_TARGET: [&str; 3] = ["volumes", "secrets", "configs"];

pub(super) fn files(base: &mut Value, mut later: Value) {
    // First, since the services leave `later` here, and its marker must not remove them afterwards.
    later.as_object().into_iter().for_each(|top| tags::apply(base, top));
    later.as_object_mut().into_iter().for_each(|top| top.retain(|key, _| !tags::is_marker(key)));
    if let Some(Value::Object(services)) = later.as_object_mut().and_then(|top| top.remove("services")) {
        tags::apply(entry(base, "services"), &services);
        for (name, definition) in services {
            service(entry(entry(base, "services"), &name), definition);
        }
    }
    merge("", base, later, false);
}

pub(super) fn service(base: &mut Value, later: Value) {
    merge("", base, later, true);
}

/// Makes `value` a mapping if it is none.
fn entry<'a>(value: &'a mut Value, key: &str) -> &'a mut Value {
    if !value.is_object() {
        *value = json!({});
    }
    &mut value[key]
}

fn merge(key: &str, base: &mut Value, later: Value, in_service: bool) {
    let key = if in_service { key } else { "" };
    match (long_form(key, base.take()), long_form(key, later)) {
        (known @ Value::Object(_), Value::Object(more)) => {
            *base = known;
            tags::apply(base, &more);
            for (name, value) in more {
                match key {
                    // A name without a value takes that of the variable.
                    "environment" | "args" => base[&name] = value,
                    _ => merge(&name, &mut base[&name], value, in_service && !MAPPINGS.contains(&key)),
                }
            }
        }
        (Value::Array(mut known), Value::Array(more)) if !REPLACED.contains(&key) => {
            let identity = |item: &Value| if BY_TARGET.contains(&key) { target(item) } else { item.to_string() };
            let replaced: std::collections::BTreeSet<_> = more.iter().map(identity).collect();
            known.retain(|item| !replaced.contains(&identity(item)));
            *base = known.into_iter().chain(more).collect();
        }
        (known, Value::Null) if !REPLACED.contains(&key) => *base = known,
        (_, later) => *base = later,
    }
}

fn long_form(key: &str, value: Value) -> Value {
    let pair = |item: Value| node::pair(item.as_str().map_or_else(|| item.to_string(), str::to_owned));
    match value {
        Value::Array(items) if MAPPINGS.contains(&key) => items.into_iter().map(pair).collect::<Map<_, _>>().into(),
        Value::String(_) if LISTS.contains(&key) => json!([value]),
        Value::String(_) if key == "build" => json!({ "context": value }),
        other => other,
    }
}

fn target(item: &Value) -> String {
    let short = item.as_str().map(|text| text.split(':').skip(1).find(|part| part.starts_with('/')).unwrap_or(text));
    let long = || item["target"].as_str().or(item["source"].as_str());
    short.or_else(long).unwrap_or_default().trim_end_matches('/').to_owned()
}
