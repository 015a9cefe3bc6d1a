//! `scale` of a replicated service, and `volume keep`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Controller, app, assert_ended, error, text};

#[test]
fn scaling_a_replicated_service_ends_once_it_serves() {
    let mut shown: Value = serde_json::from_str(&app(Some(3))).unwrap();
    shown["members"] = json!(2);
    shown["scale"] = json!({ "server": { "count": 1, "sites": {}, "memory": 402_653_184, "cpu": 500 } });
    let servo = |id: u32| {
        json!({
            "id": id, "app": "guestbook", "process": "server", "release": 3, "host": "pi", "site": "home",
            "state": "ready", "routed": false, "memory": 402_653_184, "limits_enforced": true, "restarts": 0,
            "created_at": 1,
        })
    };
    let services = |state: &str| {
        let service = json!({
            "name": "guestbook", "kind": "postgres", "state": state, "variable": "DATABASE_URL", "attached": [],
            "supports_standby": true,
        });
        (200, json!([service]).to_string())
    };
    let controller = Controller::start(BTreeMap::from([
        ("GET /v1/apps/guestbook", vec![(200, shown.to_string())]),
        ("PUT /v1/apps/guestbook/scale", vec![(200, json!({ "index": 9 }).to_string())]),
        ("GET /v1/apps/guestbook/servos", vec![(200, json!([servo(1), servo(2)]).to_string())]),
        ("GET /v1/services", vec![services("waiting"), services("ready")]),
    ]));
    let folder = tempfile::tempdir().unwrap();
    let output = controller.pontoon(folder.path(), &["scale", "--memory", "384M", "--app", "guestbook"]);
    assert_ended(&output, 0);
    assert!(text(&output.stdout).contains("server: 2 of 2 ready"), "{output:?}");
    assert_eq!(controller.requests().iter().filter(|request| *request == "GET /v1/services").count(), 2);
}

#[test]
fn the_server_says_why_older_volumes_cannot_be_kept() {
    let data = json!({ "app": "notes", "volumes": [], "snapshots": [], "leftovers": [], "ended": [] });
    let why = "the whole cluster has gone back in time";
    let controller = Controller::start(BTreeMap::from([
        ("GET /v1/apps/notes/data", vec![(200, data.to_string())]),
        ("POST /v1/apps/notes/data/keep", vec![(409, error("conflict", why))]),
    ]));
    let output =
        controller.pontoon(tempfile::tempdir().unwrap().path(), &["volume", "keep", "--app", "notes", "--yes"]);
    assert_ended(&output, 1);
    assert!(text(&output.stderr).contains(why), "{output:?}");
}
