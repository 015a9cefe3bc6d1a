//! `pontoon deploy --dry-run`, without a cluster and with one.

use std::collections::BTreeMap;
use std::fs;
use std::process::Output;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Controller, app, assert_ended, error, pontoon, source, text};

const AS_JSON: &[&str] = &["deploy", "--dry-run", "-o", "json"];
const ASSUMES_NEW: &str = "note: this assumes that guestbook is a new app";

/// It names no version of Python, and declares a worker but no `web`.
fn python_app() -> TempDir {
    let folder = source("name = \"guestbook\"\n");
    let files = [
        ("requirements.txt", "flask\ngunicorn\n"),
        ("app.py", "app = Flask(__name__)\n"),
        ("Procfile", "worker: ./work\n"),
    ];
    for (name, text) in files {
        fs::write(folder.path().join(name), text).unwrap();
    }
    folder
}

/// The runtime and the process types.
#[track_caller]
fn detected(output: &Output) -> String {
    assert_ended(output, 0);
    let plan: Value = serde_json::from_slice(&output.stdout).unwrap();
    let processes: Vec<&str> = plan["processes"].as_object().unwrap().keys().map(String::as_str).collect();
    format!("{}: {}", plan["runtime"].as_str().unwrap(), processes.join(" "))
}

fn release(number: u32, runtime: &str) -> Value {
    json!({
        "number": number, "created_at": 0, "live": number == 3, "reason": "build", "language": "python",
        "runtime": runtime, "bundle": "a".repeat(64), "bundle_size": 1,
    })
}

#[test]
fn autoscaling_of_a_misspelt_process_type_is_refused() {
    let folder = python_app();
    std::fs::write(folder.path().join("pontoon.toml"), "name = 'shop'\n[autoscale.wroker]\nmax = 3\ncpu = 70").unwrap();
    let output = pontoon(folder.path(), &["deploy", "--dry-run"], None);
    assert_ended(&output, 1);
    assert!(text(&output.stderr).contains("[autoscale] names the process type wroker"), "{}", text(&output.stderr));
}

#[test]
fn it_needs_no_cluster_and_no_login() {
    let folder = python_app();
    let output = pontoon(folder.path(), &["deploy", "--dry-run"], None);
    assert_ended(&output, 0);
    let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
    assert!(stdout.starts_with("python-3.13, detected by requirements.txt"), "{stdout}");
    for part in ["\nweb: ", "\nworker: ./work\n", "\n4 files to upload", "\n  app.py\n"] {
        assert!(stdout.contains(part), "{part:?} is not in {stdout}");
    }
    assert!(stderr.contains(ASSUMES_NEW) && stderr.contains("no cluster is configured"), "{stderr}");
}

#[test]
fn it_shows_the_migrations_that_a_new_app_would_run() {
    let with_server = "proposed for a new app: release command: npm run migrate (for the new database)\n";
    let with_file = "proposed for a new app: start command: npm run migrate && ";
    for (driver, expected) in [("pg", with_server), ("better-sqlite3", with_file)] {
        let folder = source("name = \"shop\"\n");
        let package = json!({
            "dependencies": { driver: "1" },
            "scripts": { "start": "node server.js", "migrate": "node migrate.js" },
        });
        fs::write(folder.path().join("package.json"), package.to_string()).unwrap();
        let output = pontoon(folder.path(), &["deploy", "--dry-run"], None);
        assert_ended(&output, 0);
        assert!(text(&output.stdout).contains(expected), "{}", text(&output.stdout));
    }
}

#[test]
fn it_names_the_secrets_that_a_new_app_would_get() {
    let folder = source("name = \"shop\"\n");
    let package = json!({ "dependencies": { "next-auth": "4" }, "scripts": { "start": "node server.js" } });
    fs::write(folder.path().join("package.json"), package.to_string()).unwrap();
    let output = pontoon(folder.path(), &["deploy", "--dry-run"], None);
    assert_ended(&output, 0);
    let expected = "proposed for a new app: secrets: NEXTAUTH_SECRET (generated)\n";
    assert!(text(&output.stdout).contains(expected), "{}", text(&output.stdout));
}

#[test]
fn an_archive_has_the_plan_of_its_folder() {
    let folder = python_app();
    let mut tar = std::process::Command::new("tar");
    assert!(tar.args(["-cf", "a.tar", "app.py", "requirements.txt"]).current_dir(&folder).status().unwrap().success());
    let output = pontoon(folder.path(), &[AS_JSON, &["a.tar", "--set", "release=migrate"]].concat(), None);
    assert_eq!(detected(&output), "python-3.13: release web");
}

#[test]
fn a_source_that_a_controller_would_refuse_fails() {
    let folder = python_app();
    fs::write(folder.path().join(".python-version"), "2.7\n").unwrap();
    let output = pontoon(folder.path(), &["deploy", "--dry-run"], None);
    assert_ended(&output, 1);
    assert!(text(&output.stderr).contains("error: .python-version asks for python 2.7"), "{output:?}");
}

#[test]
fn a_compose_file_needs_no_cluster_either() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("compose.yaml"), "name: shop\nservices:\n  cache:\n    image: valkey/valkey:8\n")
        .unwrap();
    let output = pontoon(folder.path(), &["deploy", "compose.yaml", "--dry-run"], None);
    assert_ended(&output, 0);
    assert!(text(&output.stdout).contains("shop-cache"), "{output:?}");
}

#[test]
fn an_existing_app_keeps_its_version_and_its_lack_of_web_and_nothing_is_uploaded() {
    let mut without_web: Value = serde_json::from_str(&app(Some(3))).unwrap();
    without_web["scale"].as_object_mut().unwrap().remove("web");
    // Controllers of the first release send no runtime.
    for (last, shown, expected) in [
        ("python-3.12,ffmpeg", app(Some(3)), "python-3.12: web worker"),
        ("python-3.11", without_web.to_string(), "python-3.11: worker"),
        ("", app(Some(3)), "python-3.11: web worker"),
    ] {
        let releases = json!([release(3, last), release(2, "python-3.9")]).to_string();
        let controller = Controller::start(BTreeMap::from([
            ("GET /v1/apps/guestbook", vec![(200, shown)]),
            ("GET /v1/apps/guestbook/releases", vec![(200, releases)]),
            (
                "GET /v1/apps/guestbook/settings",
                vec![(404, json!({"error": {"code": "not_found", "message": "no"}}).to_string())],
            ),
        ]));
        let output = controller.pontoon(python_app().path(), AS_JSON);
        assert_eq!(detected(&output), expected);
        assert_eq!(text(&output.stderr), "");
        assert_eq!(
            controller.requests(),
            ["", "/releases", "/settings", "/env"].map(|path| format!("GET /v1/apps/guestbook{path}"))
        );
    }
}

#[test]
fn only_a_cluster_that_does_not_tell_causes_a_note() {
    for (status, code, has_note) in [(404, "not_found", false), (401, "unauthorized", true), (503, "unavailable", true)]
    {
        let script = BTreeMap::from([("GET /v1/apps/guestbook", vec![(status, error(code, "refused"))])]);
        let output = Controller::start(script).pontoon(python_app().path(), AS_JSON);
        assert_eq!(detected(&output), "python-3.13: web worker");
        assert_eq!(text(&output.stderr).contains(ASSUMES_NEW), has_note, "{output:?}");
    }
}

#[test]
fn a_context_that_is_named_must_exist() {
    let output = pontoon(python_app().path(), &["deploy", "--dry-run", "--context", "typo"], None);
    assert_ended(&output, 1);
    assert!(text(&output.stderr).contains("error: ") && output.stdout.is_empty(), "{output:?}");
}

#[test]
fn import_writes_the_settings_of_another_platform_once() {
    let folder = python_app();
    fs::write(
        folder.path().join("app.json"),
        r#"{"addons": ["heroku-postgresql"], "formation": {"worker": {"quantity": 2}}}"#,
    )
    .unwrap();
    let run = |args: &[&str]| pontoon(folder.path(), args, None);
    let written = || fs::read_to_string(folder.path().join("pontoon.toml")).unwrap();
    let printed = run(&["import", "--dry-run"]);
    assert_eq!(written(), "name = \"guestbook\"\n");

    let imported = run(&["import"]);
    assert_ended(&imported, 0);
    assert!(text(&imported.stderr).contains("pontoon db create postgres guestbook-postgres"), "{imported:?}");
    assert!(written().contains("worker = { count = 2 }") && written() == text(&printed.stdout), "{}", written());
    assert_ended(&run(&["import"]), 1);
}
