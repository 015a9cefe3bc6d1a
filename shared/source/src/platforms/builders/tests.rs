use pontoon_model::{ProcessName, Runtime};

use crate::inspect::Files;
use crate::{Detected, History, Inspection, SourceError, detect};

const NODE: Files = &[("package.json", r#"{"scripts": {"start": "node a.js", "build": "make"}}"#), (".nvmrc", "24")];
const PHP: Files = &[("index.php", ""), ("site/index.php", "")];

fn with(variables: &[(&str, &str)]) -> History {
    let builder_variables = variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    History { builder_variables, ..History::default() }
}

fn plan(files: &[Files], history: &History) -> Result<Detected, SourceError> {
    detect(&Inspection::from_files(&files.concat()), history)
}

fn summary(detected: &Detected) -> String {
    let build = detected.settings.build_env.get(Runtime::COMMAND).map_or("", String::as_str);
    format!("{}; {}; {build}", detected.label(), detected.processes[&ProcessName::web()].command)
}

fn notes(detected: &Detected) -> String {
    detected.notes.iter().map(ToString::to_string).collect()
}

#[test]
fn a_variable_is_followed_wherever_it_is_set() {
    let go: Files = &[("go.mod", "module a"), ("cmd/a/a.go", "package main"), ("cmd/b/b.go", "package main")];
    let site: Files = &[("index.html", ""), ("out/index.html", "")];
    let cases = [
        (PHP, "NIXPACKS_PHP_ROOT_DIR", "/app/site", "/pontoon/serve-php site;"),
        (
            &[("site/index.php", ""), ("lib.php", ""), ("b.php", "")],
            "RAILPACK_PHP_ROOT_DIR",
            "site/",
            "serve-php site;",
        ),
        (NODE, "NIXPACKS_START_CMD", "node b.js", "; node b.js;"),
        (NODE, "RAILPACK_BUILD_CMD", "make all", "; make all"),
        (NODE, "NIXPACKS_NODE_VERSION", "22", "node-22;"),
        (NODE, "NIXPACKS_APT_PKGS", "git,ffmpeg", "node-24,ffmpeg,git;"),
        (NODE, "RAILPACK_DEPLOY_APT_PACKAGES", "... git ffmpeg", "node-24,ffmpeg,git;"),
        (NODE, "RAILPACK_SPA_OUTPUT_DIR", "dist", "/pontoon/serve-static dist index.html;"),
        (&[("main.py", "")], "RAILPACK_PYTHON_VERSION", "3.12.4", "python-3.12;"),
        (go, "NIXPACKS_GO_BIN", "b", "; bin/b;"),
        (site, "RAILPACK_STATIC_FILE_ROOT", "/app/out", "/pontoon/serve-static out;"),
    ];
    for (files, name, value, expected) in cases {
        let (own, theirs) = (format!("[env]\n{name} = '{value}'"), format!("[variables]\n{name} = '{value}'"));
        for detected in [
            plan(&[files], &with(&[(name, value)])),
            plan(&[files, &[("pontoon.toml", &own)]], &History::default()),
            plan(&[files, &[("nixpacks.toml", &theirs)]], &History::default()),
        ] {
            let detected = detected.unwrap_or_else(|error| panic!("{name}: {error}"));
            assert!(summary(&detected).contains(expected), "{name}: {}", summary(&detected));
            assert!(!detected.because.contains("of pontoon.toml"), "{name}: {}", detected.because);
            assert!(detected.plan_lines().concat().contains(name) && !notes(&detected).contains(name), "{name}");
        }
    }
}

#[test]
fn a_front_end_gets_the_version_of_node_and_the_app_keeps_its_language() {
    let detected = plan(&[PHP, NODE, &[("composer.json", "{}")]], &with(&[("NIXPACKS_NODE_VERSION", "22")])).unwrap();
    assert!(detected.label().starts_with("php-"));
    assert_eq!(detected.plan.variables()[Runtime::NODE], "22");
}

#[test]
fn what_is_not_followed_is_named_and_changes_nothing() {
    let cases: [(Files, &str, &str); 9] = [
        (NODE, "NIXPACKS_INSTALL_CMD", "npm install --force"),
        (NODE, "RAILPACK_NOT_INVENTED_YET", "1"),
        (NODE, "NIXPACKS_PHP_ROOT_DIR", "/app/public"),
        (NODE, "NIXPACKS_NODE_VERSION", "6"),
        (PHP, "NIXPACKS_PHP_FALLBACK_PATH", "/router.php"),
        (PHP, "NIXPACKS_START_CMD", "node /assets/scripts/prestart.mjs && nginx"),
        (&[("Dockerfile", "FROM a\nCMD b")], "NIXPACKS_START_CMD", "c"),
        (&[("main.py", ""), ("pontoon.toml", "[processes]\nweb = 'own'")], "NIXPACKS_START_CMD", "c"),
        (&[("main.py", ""), ("railway.json", r#"{"deploy": {"startCommand": "own"}}"#)], "RAILPACK_START_CMD", "c"),
    ];
    for (files, name, value) in cases {
        let detected = plan(&[files], &with(&[(name, value)])).unwrap();
        assert_eq!(summary(&detected), summary(&plan(&[files], &History::default()).unwrap()), "{name}");
        assert!(notes(&detected).contains("not followed") && notes(&detected).contains(name), "{name}");
    }
    let earlier = History { ignores_declarations: true, ..with(&[("NIXPACKS_START_CMD", "c")]) };
    let detected = plan(&[NODE], &earlier).unwrap();
    assert!(summary(&detected).contains("node a.js") && notes(&detected).contains("deployed before"));
}

#[test]
fn a_stored_setting_beats_a_variable_and_that_beats_the_files_of_the_builder() {
    let files: Files = &[("Procfile", "web: a"), ("nixpacks.toml", "[start]\ncmd = 'b'")];
    let mut history = with(&[("NIXPACKS_START_CMD", "variable")]);
    assert!(summary(&plan(&[NODE, files], &history).unwrap()).contains("; variable;"));
    history.stored.insert(pontoon_model::SettingKey::Start, "stored".into());
    let detected = plan(&[NODE, files], &history).unwrap();
    assert!(summary(&detected).contains("; stored;") && detected.builder_variables.is_empty());
}

#[test]
fn a_root_that_cannot_be_served_is_refused_rather_than_serving_the_top_folder() {
    for root in ["../etc", "public; id"] {
        let refusal = plan(&[PHP], &with(&[("NIXPACKS_PHP_ROOT_DIR", root)])).unwrap_err().to_string();
        assert!(refusal.starts_with("NIXPACKS_PHP_ROOT_DIR must be a path in the source"), "{refusal}");
    }
}
