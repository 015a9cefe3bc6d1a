//! Tests with a Docker engine that cannot be used: the error says how to fix it, and nothing is changed.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::{Command, Output};

use pontoon_cli::dev::provision::{AgentLayout, ControllerLayout, Layout, provision};

/// Runs `pontoon` with `folder` as the home folder.
fn pontoon(folder: &Path, socket: &Path, args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pontoon"));
    command.args(args).env("HOME", folder).env_remove("XDG_DATA_HOME").env_remove("XDG_CONFIG_HOME");
    command.env("DOCKER_HOST", format!("unix://{}", socket.display())).output().unwrap()
}

/// A mock engine that only returns an old version.
fn old_engine(socket: &Path) {
    let listener = UnixListener::bind(socket).unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut head = BufReader::new(stream.try_clone().unwrap()).lines().map_while(Result::ok);
            let is_version = head.next().is_some_and(|line| line.contains("/version"));
            head.find(String::is_empty);
            let body = if is_version { r#"{"Version":"19.03.15","ApiVersion":"1.40"}"# } else { "{}" };
            let length = body.len();
            let _ = write!(
                stream,
                "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
            );
        }
    });
}

#[test]
fn dev_and_agent_check_docker_before_they_change_anything() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    drop(UnixListener::bind(at("dead.sock")).unwrap());
    old_engine(&at("old.sock"));
    let address = |port| std::net::SocketAddr::from(([127, 0, 0, 1], port));
    let files = provision(&Layout {
        data_dir: at("cluster"),
        cluster_prefix: "test".into(),
        controllers: vec![ControllerLayout {
            name: "north".parse().unwrap(),
            site: "test.here".parse().unwrap(),
            rest: address(1),
            grpc: address(2),
        }],
        agents: vec![AgentLayout {
            name: "h1".parse().unwrap(),
            site: "test.here".parse().unwrap(),
            ports: "24910-24919".into(),
            memory: None,
        }],
        balancers: Vec::new(),
        runtime: "docker".into(),
        base_domain: "localhost".into(),
        stop_servos_on_exit: true,
        source_networks: Vec::new(),
    })
    .unwrap();
    let agent = &files.agents[0];
    let (config, made) = (agent.config.to_str().unwrap(), at("dev"));
    for (socket, advice) in [
        ("none.sock", "install Docker 20.10 or later, or start it with `sudo systemctl start docker`"),
        ("dead.sock", "start it with `sudo systemctl start docker`"),
        ("old.sock", "Docker 19.03.15 is too old: install Docker 20.10 or later"),
    ] {
        let dev = ["dev", "--runtime", "docker", "--data-dir", made.to_str().unwrap()];
        for args in [&dev[..], &["agent", "--config", config]] {
            let output = pontoon(folder.path(), &at(socket), args);
            let stderr = String::from_utf8_lossy(&output.stderr);
            assert_eq!(output.status.code(), Some(1), "{args:?}: {stderr}");
            assert!(
                stderr.starts_with("error: ") && stderr.contains(advice) && stderr.lines().count() == 1,
                "{args:?}: {stderr}"
            );
        }
        assert!(!made.exists() && !agent.data_dir.join("blobs").exists(), "{socket}: something was made");
    }
}

#[test]
fn images_build_explains_why_docker_cannot_be_used() {
    let folder = tempfile::tempdir().unwrap();
    let docker = folder.path().join("docker");
    for (script, advice) in [
        ("echo 'permission denied while trying to connect to the docker API' >&2; exit 1", "newgrp docker"),
        (
            "echo 'Cannot connect to the Docker daemon. Is the docker daemon running?' >&2; exit 1",
            "systemctl start docker",
        ),
        ("echo 19.03.15 1.40", "Docker 19.03.15 is too old: install Docker 20.10 or later"),
        // This file system has no free space.
        ("case $1 in version) echo 26.1.5 1.45;; info) echo /proc;; *) exit 1;; esac", "docker system prune"),
    ] {
        fs::write(&docker, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&docker, fs::Permissions::from_mode(0o755)).unwrap();
        assert_images_build_says(folder.path(), &docker, advice);
    }
    assert_images_build_says(folder.path(), &folder.path().join("none"), "install Docker 20.10 or later");
}

#[test]
fn the_last_line_of_images_build_has_the_cause_because_agents_report_only_that() {
    let folder = tempfile::tempdir().unwrap();
    let log = "mkdir -p $3/debootstrap; echo 'tar: su: Cannot change mode' >$3/debootstrap/debootstrap.log";
    for (name, script) in [
        ("docker", "case $1 in version) echo 26.1.5 1.45;; info) echo /nowhere;; *) exit 1;; esac"),
        ("debootstrap", &format!("{log}; echo 'E: tar failed'; exit 1")),
        ("sudo", r#"shift; exec "$@""#),
    ] {
        fs::write(folder.path().join(name), format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(folder.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_pontoon"));
    command.args(["image", "build", "--runtime", "procfile"]).env_remove("DOCKER");
    command.env("PATH", format!("{}:/usr/bin:/bin", folder.path().display()));
    let output = command.env("PONTOON_DEBIAN_MIRROR", "file:///nowhere").output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    let last = stderr.lines().last().unwrap_or_default();
    assert!(last.ends_with("debootstrap failed: E: tar failed tar: su: Cannot change mode"), "{stderr}");
}

/// Builds with a Docker that every registry refuses, and that has only the image in `HAS`. Returns the pulls, each with
/// its login, and the last line.
fn refused_pulls(runtime: &str, variables: &[(&str, &str)]) -> (Vec<String>, String) {
    let folder = tempfile::tempdir().unwrap();
    let docker = r#"for last; do :; done
        case "$*" in
        version*) echo 26.1.5 1.45;;
        --config*pull*) echo "$last $(cat "$2/config.json")" >>"$HOME/pulls"; echo unauthorized; exit 1;;
        pull*) echo "$last$DOCKER_AUTH_CONFIG" >>"$HOME/pulls"; echo "toomanyrequests for $last"; exit 1;;
        'image inspect'*Id*) [ "$last" = "$HAS" ];;
        'image inspect'*) exit 1;;
        esac"#;
    for (name, script) in [("docker", docker), ("debootstrap", "exit 1"), ("sudo", r#"shift; exec "$@""#)] {
        fs::write(folder.path().join(name), format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(folder.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    // It would otherwise fetch the language from conda-forge.
    std::os::unix::fs::symlink("/bin/false", folder.path().join("micromamba")).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_pontoon"));
    command.args(["image", "build", "--run-only", "--runtime", runtime]).env_clear().env("HOME", folder.path());
    command.env("PATH", format!("{}:/usr/bin:/bin", folder.path().display()));
    let output = command.env("PONTOON_DEBIAN_MIRROR", "file:///nowhere").envs(variables.to_vec()).output().unwrap();
    let pulls = fs::read_to_string(folder.path().join("pulls")).unwrap_or_default();
    let last = String::from_utf8_lossy(&output.stderr).lines().last().unwrap_or_default().to_owned();
    (pulls.lines().map(str::to_owned).collect(), last)
}

#[test]
fn official_images_are_tried_with_the_login_then_without_and_in_mirrors() {
    let login = r#"{"auths":{"https://index.docker.io/v1/":{"auth":"bWU6YTpi"}}}"#;
    let (pulls, error) = refused_pulls("procfile", &[("DOCKER_AUTH_CONFIG", login)]);
    let names = ["", "public.ecr.aws/docker/library/", "mirror.gcr.io/library/"];
    let names = names.map(|mirror| format!("{mirror}debian:bookworm-slim"));
    assert_eq!(pulls, [&[format!("debian:bookworm-slim {login}")], &names[..]].concat());
    for part in
        ["login: unauthorized", "mirror.gcr.io: toomanyrequests", "pontoon registry login", "debootstrap failed"]
    {
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn a_registry_of_the_admin_is_the_only_one_and_dotnet_has_its_own() {
    let own = ("PONTOON_IMAGE_REGISTRY", "own.example");
    assert_eq!(refused_pulls("procfile", &[own]).0, ["own.example/debian:bookworm-slim"]);
    let (pulls, _) = refused_pulls("dotnet-10.0", &[own, ("HAS", "debian:trixie-slim")]);
    assert_eq!(pulls, ["mcr.microsoft.com/dotnet/aspnet:10.0"]);
}

/// The packages use this template, too.
#[test]
fn the_agents_unit_allows_what_debootstrap_needs() {
    let unit = include_str!("../../ansible/roles/pontoon/templates/pontoon-agent.service.j2");
    for setting in ["RestrictSUIDSGID=", "ProtectClock=", "PrivateDevices=", "ProtectSystem=strict"] {
        assert!(!unit.lines().any(|line| line.starts_with(setting)), "{setting}");
    }
}

fn assert_images_build_says(folder: &Path, docker: &Path, advice: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pontoon"));
    let output = command.args(["image", "build"]).env("HOME", folder).env("DOCKER", docker).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert!(stderr.starts_with("images: ") && stderr.contains(advice), "{stderr}");
    assert!(output.stdout.is_empty(), "it began to make something: {}", String::from_utf8_lossy(&output.stdout));
}
