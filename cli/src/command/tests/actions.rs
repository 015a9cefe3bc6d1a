//! The command of every action can be pasted.

use std::collections::BTreeSet;

use pontoon_model::Action;
use serde_json::{Value, json};

/// Each kind takes the fields that it has.
fn action(kind: &Value, variation: &Value) -> Action {
    let mut fields = json!({
        "kind": kind, "app": "shop", "host": "pi", "name": "db", "roles": ["agent"], "process": "web", "count": 1,
        "memory": 1 << 30, "key": "volume.data", "job": "tidy", "project": "team", "quota": {"disk": 1 << 30},
        "engine": "valkey", "variable": "REDIS_URL", "service": "db", "link": "db", "by": "replica", "snapshot": 2,
        "to": "snapshot", "time": 1_800_000_000_123_u64, "standby": "spare", "member": 1, "is_database": false,
        "is_host_up": false, "has_files_of": [],
    });
    fields.as_object_mut().unwrap().extend(variation.as_object().unwrap().clone());
    serde_json::from_value(fields).unwrap_or_else(|error| panic!("{kind}: {error}"))
}

#[test]
fn the_command_of_each_action_is_parsed() {
    let restores = ["newest_snapshot", "newest_backup", "end_of_archive", "replaced_commits", "former_version"];
    let mut variations = Vec::from(restores.map(|to| json!({ "to": to })));
    variations.extend([
        json!({}),
        json!({"retries": 7}),
        json!({"value": "/data", "prefer": "s7", "is_database": true, "is_host_up": true}),
    ]);
    let schema = schemars::schema_for!(Action).to_value();
    let kinds = schema["oneOf"].as_array().unwrap().iter().map(|variant| &variant["properties"]["kind"]["const"]);
    let all = kinds.flat_map(|kind| variations.iter().map(move |variation| action(kind, variation).command()));
    let commands = BTreeSet::from_iter(all);
    assert!(commands.len() > 30, "{commands:?}");
    for command in commands.iter().flat_map(|line| line.split(" && ")) {
        let line = command.strip_prefix("pontoon ").unwrap();
        assert!(super::parse(line).is_ok(), "{command}: {}", super::parse(line).unwrap_err());
    }
}
