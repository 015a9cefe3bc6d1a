//! Checks the layers of modules within the largest crates. A module may use only those before it in its list, so
//! there can be no cycle. Tests may use any module.

use std::path::Path;

use super::paths::uses;
use super::{root, sources};

/// The modules of `controller/server`, lowest first.
const SERVER: &[&[&str]] = &[
    // What knows nothing of a cluster.
    &[
        "causes",
        "web",
        "mail",
        "certificate_chain",
        "rest_tls",
        "config",
        "audit",
        "blobs",
        "latest_gaps",
        "newest_version",
    ],
    // What features build on.
    &["peers", "network", "sealing", "error", "tasks", "trust", "leader", "sessions", "history", "rest"],
    // The features.
    &["access", "accounts"],
    &["machines", "apps", "scaling", "builds", "traffic", "data", "projects", "setup", "git_sync"],
    &["observability", "operations"],
    // What wires them.
    &["dry_run", "peer_service", "router", "node", "fixture"],
];

/// The modules of `cli`, lowest first.
const CLI: &[&[&str]] = &[
    // Files, arguments and printing.
    &["small_file", "shell", "runtime", "args", "output", "error", "progress", "confirm", "silent", "system_files"],
    // What commands share.
    &["aws", "backup_target", "passphrase", "labels", "scale", "manifest", "tarball", "pack", "compose", "role"],
    // Talking to a cluster.
    &["context", "client", "session", "follow", "publisher", "release_ref", "findings", "wait", "operation"],
    &["second_copies", "staged_env"],
    // The features.
    &["verb::access", "verb::observability", "verb::backups", "verb::machines", "verb::apps"],
    &["verb::scaling", "verb::builds::releases", "verb::builds::canary", "verb::builds::deploy_args"],
    // The steps of a deploy, and then the commands that deploy.
    &["verb::builds::staged", "verb::builds::secrets", "verb::builds::which_app", "verb::builds::origin"],
    &["verb::builds::retry", "verb::builds::settings", "verb::builds::dry_run", "verb::builds::launch"],
    &["verb::builds::deploy", "verb::builds::unattended", "verb::builds::compose", "verb::builds::template"],
    &["verb::builds::git", "verb::builds::import", "verb::builds::build", "verb::builds::deployments"],
    &["verb::builds::rollback", "verb::builds::registry", "verb::builds::base_images", "verb::builds::images"],
    &["verb::builds", "verb::traffic", "verb::data"],
    &["verb::projects", "verb::mcp"],
    // What wires them.
    &["verb", "dev", "command"],
];

/// The modules of `controller/core`, lowest first.
const CORE: &[&[&str]] = &[
    // What features build on.
    &["level", "outcome", "state", "rules", "placement", "planner"],
    // The features.
    &["access", "accounts", "machines", "traffic", "apps", "scaling", "data", "builds", "projects", "git_sync"],
    &["observability", "trash", "migration"],
    &["migration::commands", "migration::ids", "migration::operations", "migration::trash", "migration::undo"],
    &["operations"],
    // What joins them.
    &["command", "migration::quotas", "entry", "revision", "apply", "plan", "what_if", "view", "check"],
];

/// The modules of `shared/api`, lowest first.
const API: &[&[&str]] = &[
    // What features build on.
    &["escaped", "schema", "media", "states", "offer", "error", "problems", "changed"],
    // The features.
    &["access", "accounts", "machines", "apps", "scaling", "builds", "traffic", "data", "git_sync", "projects"],
    &["observability", "operations"],
    // What joins them.
    &["dry_run", "manifest", "list", "query", "endpoint", "actions"],
];

/// The modules of `agent`, lowest first.
const AGENT: &[&[&str]] = &[
    // What features build on.
    &["config", "host", "controllers", "bundles", "runtime", "board"],
    // The features.
    &["traffic", "builds", "data", "observability", "apps", "machines"],
    // What wires them.
    &["tunnels", "neighbours", "session", "retirement", "node", "testing"],
];

/// The modules of `shared/source`, lowest first.
const SOURCE: &[&[&str]] = &[
    // What knows nothing of a source.
    &["error", "note", "evidence", "history", "path", "xml"],
    // Reading archives, and the files of other tools.
    &["secrets", "procfile", "inspect", "archive", "misnamed", "ignore_rules", "packed", "compose", "templates"],
    &["mounts"],
    // What languages build on.
    &["languages::migrations", "languages::versions", "languages::locks", "steps", "languages::rules"],
    &["languages::program", "languages::installer", "languages::python_packages", "languages::python_wheels"],
    // The languages, and the choice among them.
    &["languages::site", "languages::own_image", "languages::python", "languages::php", "languages::ruby"],
    &["languages::go", "languages::java", "languages::rust", "languages::dotnet", "languages::node", "languages"],
    // Detection.
    &["platforms", "database", "data_folders", "stored", "web", "plan", "pitfalls", "detect"],
    // What uses its result.
    &["prepare", "proposal", "pack_scope", "pack", "commit"],
];

/// The modules of `balancer`, lowest first.
const BALANCER: &[&[&str]] = &[
    // What knows no routes. The configuration names the proxies that are trusted as clients.
    &["error", "millis", "status", "sources", "secrets", "tail", "access_log", "peers", "proxy::client", "config"],
    // The tables, and what is known of servos and hosts.
    &["table", "store", "report", "readiness", "handover", "listen", "hosts", "deaths", "health", "names"],
    // What a worker has.
    &["proxy::buffers", "proxy::date", "proxy::patience", "proxy::upstream", "proxy::worker"],
    // What it does.
    &["proxy::request", "proxy::fast", "proxy::hop", "proxy::ports", "proxy::connection", "proxy::accept"],
    // What wires them.
    &["proxy::fuzzing", "proxy", "admin", "session", "active", "balancer", "fuzzing"],
];

/// The folders of the agent's `runtime::docker`, lowest first. Each adds methods to `DockerRuntime`, whose calls the
/// test cannot see.
const DOCKER: &[&str] = &["engine", "storage", "containers", "network", "images", "servos", "builds"];

/// Where a path leads that no module of a list has.
const ROOT: &str = "the crate's root";

/// The position of the module that has `path`: the longest that matches. `None` for the crate's root.
fn position(order: &[&str], path: &[String]) -> Option<usize> {
    let depth = |module: &str| module.split("::").count();
    let has_path = |module: &str| path.iter().take(depth(module)).map(String::as_str).eq(module.split("::"));
    (0..order.len()).filter(|at| has_path(order[*at])).max_by_key(|at| depth(order[*at]))
}

/// `files` are paths below `src`, with their text. Each violation begins with its file.
fn violations(order: &[&str], files: &[(String, String)]) -> Vec<String> {
    let mut found = Vec::new();
    let mut has_file = vec![false; order.len()];
    for (file, text) in files.iter().filter(|(file, _)| file != "lib.rs" && file != "main.rs") {
        let module = file.trim_end_matches(".rs").trim_end_matches("/mod");
        let module: Vec<String> = module.split('/').map(str::to_owned).collect();
        // Where the children of a module are layers, each of them must be in the list.
        let is_listed = |at: &usize| {
            let has_layers = order.iter().any(|other| other.starts_with(&format!("{}::", order[*at])));
            !has_layers || order[*at] == module.join("::")
        };
        let Some(own) = position(order, &module).filter(is_listed) else {
            found.push(format!("{file}: its module is new; give it a place in the list"));
            continue;
        };
        has_file[own] = true;
        for used in uses(text, &module).into_iter().filter(|used| !used.is_in_test) {
            let above = match position(order, &used.path) {
                Some(at) if at <= own => continue,
                Some(at) => order[at],
                None => ROOT,
            };
            found.push(format!("{file}:{}: {} must not use {above}, which is above it", used.line, order[own]));
        }
    }
    let gone = order.iter().zip(has_file).filter(|(_, has_file)| !has_file);
    found.extend(gone.map(|(module, _)| format!("{module}: there is no such module; remove it from the list")));
    found
}

/// The sources below `folder`, as [`violations`] takes them.
fn files_in(folder: &str) -> Vec<(String, String)> {
    let top = root().join(folder);
    let read =
        |path: &Path| (path.strip_prefix(&top).unwrap().display().to_string(), std::fs::read_to_string(path).unwrap());
    sources(&top).iter().map(|path| read(path)).collect()
}

fn check(folder: &str, layers: &[&[&str]]) {
    assert_none(folder, &violations(&layers.concat(), &files_in(folder)));
}

fn assert_none(folder: &str, found: &[String]) {
    let found: Vec<_> = found.iter().map(|line| format!("{folder}/{line}")).collect();
    assert!(
        found.is_empty(),
        "{}\nMove what both need into a lower module, or change the order in {}.",
        found.join("\n"),
        file!()
    );
}

#[test]
fn modules_of_the_server_use_only_those_below() {
    check("controller/server/src", SERVER);
}

#[test]
fn modules_of_the_cli_use_only_those_below() {
    check("cli/src", CLI);
}

#[test]
fn modules_of_the_core_use_only_those_below() {
    check("controller/core/src", CORE);
}

#[test]
fn modules_of_the_api_use_only_those_below() {
    check("shared/api/src", API);
}

#[test]
fn modules_of_the_agent_use_only_those_below() {
    check("agent/src", AGENT);
}

#[test]
fn modules_of_the_source_use_only_those_below() {
    check("shared/source/src", SOURCE);
}

#[test]
fn modules_of_the_balancer_use_only_those_below() {
    check("balancer/src", BALANCER);
}

#[test]
fn folders_of_the_docker_runtime_use_only_those_below() {
    let order = Vec::from_iter(DOCKER.iter().map(|folder| format!("runtime::docker::{folder}")));
    let mut files = files_in("agent/src");
    files.retain(|(file, _)| file.starts_with("runtime/docker/") && file != "runtime/docker/mod.rs");
    let mut found = violations(&Vec::from_iter(order.iter().map(String::as_str)), &files);
    // What they use outside these folders is checked with `AGENT`.
    found.retain(|violation| !violation.contains(ROOT));
    assert_none("agent/src", &found);
}

/// The violations of a small crate in which `file` has `text`.
fn planted(file: &str, text: &str) -> Vec<String> {
    let others = ["lib.rs", "low/mod.rs", "high.rs", "verb/mod.rs", "verb/apps.rs", "verb/data/mod.rs"];
    let mut files: Vec<_> = others.iter().map(|name| (name.to_string(), String::new())).collect();
    files.push((file.to_owned(), text.to_owned()));
    violations(&["low", "high", "verb::apps", "verb::data", "verb"], &files)
}

#[test]
fn an_upward_use_is_found_in_every_form_with_its_line() {
    for (file, text, line) in [
        ("low/mod.rs", "use crate::high;", 1),
        ("low/mod.rs", "\n\npub use crate::high::Thing as Other;", 3),
        ("low/mod.rs", "use super::high::*;", 1),
        ("low/deep/file.rs", "use super::super::super::high::Thing;", 1),
        ("low/file.rs", "use crate::{\n    low::{self, A as B},\n    high::Thing,\n};", 3),
        ("low/file.rs", "use super::{Own, super::high::{self}};", 1),
        ("low/file.rs", "fn f() {\n    crate::high::call::<u8>();\n}", 2),
        ("low/file.rs", "macro_rules! m { () => { $crate::high::call() } }", 1),
        ("low/mod.rs", "mod inner {\n    use super::*;\n    use super::super::high;\n}", 3),
        ("low/mod.rs", "mod inner { fn f() {} }\nuse super::high;", 2),
        ("low/mod.rs", "fn f<'a>(_: &'a str) -> char { g(\"a\n\\\"\", r#\"\\\"#); '\"' }\nuse crate::high;", 3),
    ] {
        assert_eq!(planted(file, text), [format!("{file}:{line}: low must not use high, which is above it")], "{text}");
    }
}

#[test]
fn children_of_a_module_can_be_layers() {
    let found = planted("verb/apps.rs", "use super::data::Thing;\nuse super::Verb;");
    let expected = [
        "verb/apps.rs:1: verb::apps must not use verb::data, which is above it",
        "verb/apps.rs:2: verb::apps must not use verb, which is above it",
    ];
    assert_eq!(found, expected);
}

#[test]
fn a_re_export_of_the_root_hides_nothing() {
    for text in ["use crate::Thing;", "use super::*;"] {
        assert_eq!(planted("high.rs", text), ["high.rs:1: high must not use the crate's root, which is above it"]);
    }
}

#[test]
fn the_list_must_match_the_files() {
    for file in ["new.rs", "verb/new/mod.rs"] {
        assert_eq!(planted(file, ""), [format!("{file}: its module is new; give it a place in the list")]);
    }
    assert_eq!(violations(&["gone"], &[]), ["gone: there is no such module; remove it from the list"]);
}

#[test]
fn downward_uses_tests_comments_and_strings_are_no_violations() {
    for (file, text) in [
        ("verb/data/file.rs", "use super::super::apps;\nuse crate::{high, low::Thing};"),
        ("low/file.rs", "use super::high;"),
        ("low/mod.rs", "mod inner { use super::high; }"),
        ("low/mod.rs", "mod tests { use crate::high; }"),
        ("low/tests/file.rs", "use crate::high;"),
        ("low/mod.rs", "//! See [`crate::high`].\n/* crate::high */"),
        ("low/mod.rs", "const A: &str = \"crate::high\";\nconst B: &str = r#\"\"crate::high\"#;"),
        ("verb/apps.rs", "pub(in crate::verb) fn f() {}\npub(crate) fn g() {}"),
    ] {
        assert_eq!(planted(file, text), [""; 0], "{text}");
    }
}
