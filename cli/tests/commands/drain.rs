//! `host drain` and `host remove`, when the host is lost.

use std::collections::BTreeMap;

use serde_json::json;

use super::{Controller, assert_ended, text};

const REVOKE: &str = "DELETE /v1/machines/agent/pi";
const DRAINING: (&str, u32) = ("draining", 1);
const LOST: (&str, u32) = ("lost", 1);

/// The host `pi` goes through `states`, each with its number of servos. The volume of `notes` is on `volume_host`.
fn controller(states: &[(&str, u32)], volume_host: &str) -> Controller {
    let hosts = |(state, servos): &(&str, u32)| {
        let host = json!({
            "name": "pi", "site": "home", "state": state, "runtime": "docker", "memory": 1, "memory_used": 1, "cpu": 1,
            "servos": servos, "limits_enforced": true,
        });
        (200, json!([host]).to_string())
    };
    let volume = json!({ "app": "notes", "name": "data", "host": volume_host, "created_at": 1, "folder": "data", "in_use": true });
    let changed = vec![(200, json!({ "index": 9 }).to_string())];
    Controller::start(BTreeMap::from([
        ("GET /v1/hosts/pi/drain", vec![(200, json!({ "obstacles": [] }).to_string())]),
        ("POST /v1/hosts/pi/drain", changed.clone()),
        ("GET /v1/hosts", states.iter().map(hosts).collect()),
        ("GET /v1/volumes", vec![(200, json!([volume]).to_string())]),
        (REVOKE, changed),
    ]))
}

#[test]
fn a_lost_host_that_still_has_volumes_is_not_called_drained() {
    let folder = tempfile::tempdir().unwrap();
    for (verb, states) in [("drain", &[LOST][..]), ("drain", &[DRAINING, LOST]), ("remove", &[DRAINING, LOST])] {
        let controller = controller(states, "pi");
        let output = controller.pontoon(folder.path(), &["host", verb, "pi"]);
        assert_ended(&output, 1);
        assert!(text(&output.stderr).contains("pi is lost, and still has the volumes of notes"), "{output:?}");
        assert!(!controller.requests().contains(&REVOKE.to_owned()));
    }
}

#[test]
fn a_lost_host_is_drained_only_once_its_servos_are_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let stays = controller(&[LOST], "other").pontoon(folder.path(), &["host", "drain", "pi", "--timeout", "1s"]);
    assert_ended(&stays, 1);
    assert!(text(&stays.stderr).contains("pi still has 1 servo"), "{stays:?}");
    assert_ended(&controller(&[LOST, ("lost", 0)], "other").pontoon(folder.path(), &["host", "drain", "pi"]), 0);
}

#[test]
fn a_host_that_is_lost_from_the_start_can_be_removed_with_its_volumes() {
    let controller = controller(&[LOST], "pi");
    let output = controller.pontoon(tempfile::tempdir().unwrap().path(), &["host", "remove", "pi"]);
    assert_ended(&output, 0);
    assert!(text(&output.stderr).contains("the volumes of notes stay on it"), "{output:?}");
    assert!(controller.requests().contains(&REVOKE.to_owned()));
}
