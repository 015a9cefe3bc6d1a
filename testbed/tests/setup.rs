//! The scripts behind `make demo` and `make test`. They get a `PATH` of their own, so that no test meets a real engine.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use tempfile::TempDir;

/// Answers once `dockerd` has run.
const CLIENT: &str = r#"[ "$1" = version ] && [ -e "$PATH/answers" ]"#;
/// Refuses to start with a file of its caller.
const DAEMON: &str = r#"[ ! -e /proc/$$/fd/9 ] && echo dockerd >>"$PATH/calls" && : >"$PATH/answers""#;

fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../hack").join(name)
}

fn outcome(output: Output) -> (bool, String) {
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// The programs of a machine that has Docker's client, and no systemd.
struct Programs(TempDir);

impl Programs {
    fn new() -> Self {
        let programs = Self(TempDir::new().unwrap());
        for real in ["awk", "bash", "cat", "cp", "env", "python3", "sleep", "timeout", "true"] {
            symlink(Path::new("/usr/bin").join(real), programs.0.path().join(real)).unwrap();
        }
        let install = r#"echo "apt-get $1" >>"$PATH/calls"; [ "$1" = update ] || cp "$PATH/package" "$PATH/dockerd""#;
        programs
            .with("id", "echo 0")
            .with("grep", "exit 1")
            .with("docker", CLIENT)
            .with("pidof", r#"[ -e "$PATH/log" ]"#)
            .with("package", DAEMON)
            .with("apt-get", install)
    }

    fn with(self, name: &str, body: &str) -> Self {
        let path = self.0.path().join(name);
        fs::write(&path, format!("#!/bin/sh\n{body}\n")).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        self
    }

    /// Whether it has succeeded, and what it has printed.
    fn set_up(&self, variables: &[(&str, &str)]) -> (bool, String) {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", r#"exec "$0" 9</dev/null"#]).arg(script("docker-engine.sh")).env_clear();
        command.env("PATH", self.0.path()).env("PONTOON_ENGINE_LOG", self.0.path().join("log"));
        outcome(command.envs(variables.iter().copied()).output().unwrap())
    }

    fn calls(&self) -> String {
        fs::read_to_string(self.0.path().join("calls")).unwrap_or_default()
    }
}

#[test]
fn a_missing_engine_is_installed_and_started_once() {
    let programs = Programs::new();
    let (succeeded, printed) = programs.set_up(&[]);
    assert!(succeeded && printed.contains("installing the package docker.io"), "{printed}");
    assert_eq!(programs.set_up(&[]), (true, String::new()));
    assert_eq!(programs.calls(), "apt-get update\napt-get install\ndockerd\n");
}

#[test]
fn a_stopped_engine_is_only_started() {
    let programs = Programs::new().with("dockerd", DAEMON);
    assert!(programs.set_up(&[]).0);
    assert_eq!(programs.calls(), "dockerd\n");

    let systemctl = r#"[ "$1" = show-environment ] || { echo "systemctl $*" >>"$PATH/calls"; dockerd 9<&-; }"#;
    let programs = Programs::new().with("dockerd", DAEMON).with("systemctl", systemctl);
    assert!(programs.set_up(&[]).0);
    assert_eq!(programs.calls(), "systemctl start docker\ndockerd\n");
}

#[test]
fn an_engine_that_runs_or_is_elsewhere_is_left_alone() {
    let running = || Programs::new().with("pidof", "true");
    for (programs, variables, reason) in [
        (Programs::new(), vec![("DOCKER_HOST", "unix:///other.sock")], "DOCKER_HOST=unix:///other.sock"),
        (Programs::new().with("docker", r#"[ "$1" = context ] && echo rootless"#), vec![], "the context rootless"),
        (running(), vec![("PONTOON_ENGINE_SECONDS", "1")], "has not answered within 1 s"),
        (running().with("docker", "echo permission denied >&2; exit 1"), vec![], "you may not use"),
        (Programs::new().with("id", "echo 1000"), vec![], "only root can start one"),
    ] {
        let (succeeded, printed) = programs.set_up(&variables);
        assert!(!succeeded && printed.contains(reason), "not {reason:?}: {printed}");
        assert_eq!(programs.calls(), "", "{reason}");
    }
}

#[test]
fn skipped_tests_are_counted_by_reason_and_fail_ci() {
    let case = |output| format!("<testcase><system-err>{output}\n</system-err></testcase>");
    let cases = ["SKIPPED links: no Docker", "ran", "SKIPPED: no Docker", "SKIPPED: no IPv6"].map(case);
    let report = tempfile::NamedTempFile::new().unwrap();
    fs::write(&report, format!("<testsuites>{}</testsuites>", cases.concat())).unwrap();
    let count =
        |ci| outcome(Command::new(script("skipped-tests.py")).arg(report.path()).env("CI", ci).output().unwrap());
    let (succeeded, printed) = count("");
    assert!(succeeded && printed.contains(" 3 of those") && printed.contains("2  no Docker\n"), "{printed}");
    assert!(!count("true").0);
}
