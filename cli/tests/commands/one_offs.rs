//! Commands that start a one-off while the app's files move into a volume.

use serde_json::json;

use super::*;

const RUN: &str = "POST /v1/apps/guestbook/run";
const RUN_JOB: &str = "POST /v1/apps/guestbook/jobs/tidy";

/// Only the first refusal has the paths, since the servo that had them is stopped by the second.
fn adopting(request: &'static str, adopted: &[&str]) -> Controller {
    let refusal = |paths: &[&str]| {
        (409, json!({"error": {"code": "conflict", "message": "not now", "adopting": paths}}).to_string())
    };
    let volume = json!({
        "app": "guestbook", "name": "files", "host": "host-east", "created_at": 0, "folder": "volumes/files",
        "in_use": true, "adopted": adopted,
    });
    let data = json!({"app": "guestbook", "volumes": [volume], "snapshots": [], "leftovers": [], "ended": []});
    Controller::start(BTreeMap::from([
        (request, vec![refusal(&["/app/notes.json"]), refusal(&[]), (200, servo("starting", None))]),
        ("GET /v1/apps/guestbook/data", vec![(200, data.to_string())]),
        ("GET /v1/apps/guestbook/servos/s9/log", vec![(200, String::new())]),
        ("GET /v1/apps/guestbook/servos/s9", vec![(200, servo("exited", Some(0)))]),
    ]))
}

#[test]
fn a_one_off_waits_for_an_adoption_and_names_the_files() {
    let folder = source("name = \"guestbook\"");
    for (request, args) in [(RUN, ["run", "--", "ls"]), (RUN, ["run", "-d", "ls"]), (RUN_JOB, ["cron", "run", "tidy"])]
    {
        let output = adopting(request, &["/app/notes.json", "/app/older.json"]).pontoon(folder.path(), &args);
        assert_ended(&output, 0);
        let stderr = text(&output.stderr);
        assert_eq!(stderr.matches("waiting until").count(), 1, "{stderr}");
        assert_eq!(stderr.matches("restarted with /app/notes.json in a volume").count(), 1, "{stderr}");
    }
}

#[test]
fn a_one_off_runs_with_a_warning_after_an_adoption_that_has_failed() {
    let output = adopting(RUN, &[]).pontoon(source("name = \"guestbook\"").path(), &["run", "ls"]);
    assert_ended(&output, 0);
    let stderr = text(&output.stderr);
    assert!(stderr.contains("does not see /app/notes.json") && !stderr.contains("restarted"), "{stderr}");
}

#[test]
fn a_one_off_does_not_wait_after_another_conflict() {
    let controller = Controller::start(BTreeMap::from([(RUN, vec![(409, error("conflict", "no host has room"))])]));
    assert_ended(&controller.pontoon(source("name = \"guestbook\"").path(), &["run", "ls"]), 1);
    assert_eq!(controller.requests(), [RUN]);
}
