//! Checks the allowed dependencies between our crates (ARCHITECTURE.md) against `cargo metadata`.

mod claims;
mod handlers;
mod modules;
mod paths;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// Our crates, each with those of our crates that it may use.
const ARROWS: &[(&str, &[&str])] = &[
    ("pontoon-macros", &[]),
    ("pontoon-model", &["pontoon-macros"]),
    ("pontoon-kit", &[]),
    ("pontoon-terminal", &[]),
    ("pontoon-api", &["pontoon-model"]),
    ("pontoon-backup", &["pontoon-kit", "pontoon-model"]),
    ("pontoon-source", &["pontoon-api", "pontoon-kit", "pontoon-model"]),
    ("pontoon-proto", &["pontoon-model"]),
    ("pontoon-core", &["pontoon-model"]),
    ("pontoon-simulator", &["pontoon-core", "pontoon-model"]),
    ("pontoon-http", &[]),
    ("pontoon-dashboard", &["pontoon-api", "pontoon-kit", "pontoon-model", "pontoon-source", "pontoon-terminal"]),
    ("pontoon-enrol", &["pontoon-kit", "pontoon-model", "pontoon-proto"]),
    ("pontoon-relay", &["pontoon-enrol", "pontoon-kit", "pontoon-model", "pontoon-proto"]),
    ("pontoon-consensus", &["pontoon-core", "pontoon-kit", "pontoon-model", "pontoon-proto"]),
    (
        "pontoon-controller",
        &[
            "pontoon-api",
            "pontoon-backup",
            "pontoon-consensus",
            "pontoon-core",
            "pontoon-dashboard",
            "pontoon-enrol",
            "pontoon-http",
            "pontoon-kit",
            "pontoon-model",
            "pontoon-proto",
            "pontoon-relay",
            "pontoon-source",
            "pontoon-terminal",
        ],
    ),
    (
        "pontoon-agent",
        &[
            "pontoon-archiver",
            "pontoon-enrol",
            "pontoon-kit",
            "pontoon-mirror",
            "pontoon-model",
            "pontoon-proto",
            "pontoon-relay",
            "pontoon-source",
            "pontoon-terminal",
        ],
    ),
    ("pontoon-archiver", &[]),
    ("pontoon-mirror", &["pontoon-model", "pontoon-proto"]),
    ("pontoon-init", &["pontoon-terminal"]),
    ("base2histogram", &[]),
    ("rustic_cdc", &[]),
    ("pontoon-balancer", &["pontoon-enrol", "pontoon-kit", "pontoon-model", "pontoon-proto", "pontoon-relay"]),
    (
        "pontoon-cli",
        &[
            "pontoon-agent",
            "pontoon-api",
            "pontoon-backup",
            "pontoon-balancer",
            "pontoon-consensus",
            "pontoon-controller",
            "pontoon-enrol",
            "pontoon-kit",
            "pontoon-model",
            "pontoon-source",
            "pontoon-terminal",
        ],
    ),
];
/// Nothing may depend on these; they may use everything.
const ENDS: &[&str] = &["pontoon-testbed", "pontoon-benches"];
/// Crates that only one of our crates may use, apart from [`ENDS`], which measure them directly.
const OWNED: &[(&str, &str)] =
    &[("sled", "pontoon-consensus"), ("openraft", "pontoon-consensus"), ("bollard", "pontoon-agent")];
/// Our crates that the client alone consists of: it also runs on macOS and Windows.
const CLIENT: &[&str] =
    &["pontoon-api", "pontoon-backup", "pontoon-kit", "pontoon-model", "pontoon-source", "pontoon-terminal"];
/// Dependencies that pontoon-core must not have.
const NOT_IN_CORE: &[&str] = &["tokio", "openraft", "sled", "rand", "tonic", "hyper", "reqwest"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// The metadata of our crates.
fn packages() -> Vec<Value> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--offline", "--format-version", "1"])
        .current_dir(root())
        .output()
        .unwrap();
    let mut metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    serde_json::from_value(metadata["packages"].take()).unwrap()
}

/// Normal and build dependencies of our crates, by name.
fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let name = |value: &Value| value["name"].as_str().unwrap().to_owned();
    packages()
        .iter()
        .map(|package| {
            let uses = package["dependencies"].as_array().unwrap();
            (name(package), uses.iter().filter(|dependency| dependency["kind"] != "dev").map(name).collect())
        })
        .collect()
}

#[test]
fn every_arrow_points_where_the_architecture_says() {
    let dependencies = dependencies();
    for (name, uses) in &dependencies {
        let ours: BTreeSet<&str> =
            uses.iter().map(String::as_str).filter(|used| used.starts_with("pontoon-")).collect();
        if ENDS.contains(&name.as_str()) {
            continue;
        }
        let Some((_, allowed)) = ARROWS.iter().find(|(from, _)| from == name) else {
            panic!("{name} is new: give it its row in ARROWS and in ARCHITECTURE.md")
        };
        let wrong: Vec<_> = ours.iter().filter(|used| !allowed.contains(used)).collect();
        assert!(wrong.is_empty(), "{name} must not use {wrong:?}");
    }
}

#[test]
fn the_client_alone_needs_no_role() {
    let cli = packages().into_iter().find(|package| package["name"] == "pontoon-cli").unwrap();
    let uses = cli["dependencies"].as_array().unwrap().iter();
    let always = uses.filter(|uses| uses["kind"] != "dev" && uses["optional"] == false);
    let ours: BTreeSet<&str> =
        always.filter_map(|uses| uses["name"].as_str()).filter(|name| name.starts_with("pontoon-")).collect();
    assert_eq!(ours, CLIENT.iter().copied().collect());
}

#[test]
fn core_is_pure_and_engines_have_one_owner() {
    let dependencies = dependencies();
    let core = &dependencies["pontoon-core"];
    let impure: Vec<_> = NOT_IN_CORE.iter().filter(|name| core.contains(**name)).collect();
    assert!(impure.is_empty(), "controller/core names {impure:?}");
    for (engine, owner) in OWNED {
        let users: Vec<_> =
            dependencies.iter().filter(|(_, uses)| uses.contains(*engine)).map(|(name, _)| name.as_str()).collect();
        let users: Vec<_> = users.into_iter().filter(|name| !ENDS.contains(name)).collect();
        assert_eq!(users, [*owner], "who names {engine}");
    }
}

/// The source files below `folder`, sorted.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// Source files below `folder` that contain `word`, as paths relative to the repository.
fn files_naming(word: &str, folder: &Path) -> Vec<String> {
    let naming = sources(folder).into_iter().filter(|path| std::fs::read_to_string(path).unwrap().contains(word));
    naming.map(|path| path.strip_prefix(root()).unwrap().display().to_string()).collect()
}

#[test]
fn sled_and_bollard_stay_behind_their_doors() {
    let sled = files_naming("sled::", &root().join("controller"));
    assert!(
        !sled.is_empty() && sled.iter().all(|file| file.starts_with("controller/consensus/src/log_store")),
        "{sled:?}"
    );
    let bollard = files_naming("bollard::", &root().join("agent"));
    assert!(
        !bollard.is_empty() && bollard.iter().all(|file| file.starts_with("agent/src/runtime/docker")),
        "{bollard:?}"
    );
}

/// All tests are linked into one binary: a file that `main.rs` does not declare would never run.
#[test]
fn every_file_of_tests_is_a_module() {
    let mut crates = 0;
    for package in packages() {
        let tests = Path::new(package["manifest_path"].as_str().unwrap()).with_file_name("tests");
        let Ok(main) = std::fs::read_to_string(tests.join("main.rs")) else { continue };
        crates += 1;
        for entry in std::fs::read_dir(&tests).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_stem().unwrap().to_str().unwrap();
            let is_source = path.extension().is_some_and(|ending| ending == "rs") && name != "main";
            let named = main.lines().any(|line| line == format!("mod {name};"));
            assert!(!is_source || named, "{} is not in its main.rs", path.display());
        }
    }
    assert!(crates > 0);
}
