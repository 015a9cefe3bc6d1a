use pontoon_model::{DatabaseVariables, MemoryBytes};

use super::*;
use crate::inspect::Files;
use crate::{Detected, detect};

const NEXT: (&str, &str) =
    ("package.json", r#"{"dependencies": {"next": "16"}, "scripts": {"build": "next build", "start": "next start"}}"#);
const STANDALONE: (&str, &str) = ("next.config.ts", "export default { output: 'standalone' }");
const SPRING: (&str, &str) = ("pom.xml", "<project><groupId>org.springframework.boot</groupId></project>");
const GO: [(&str, &str); 2] = [("go.mod", "module shop\ngo 1.25.0"), ("main.go", "package main")];
const BUILDS: &str = r#"{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "8"}}"#;

fn with(history: &History, files: Files<'_>) -> Detected {
    detect(&Inspection::from_files(files), history).unwrap()
}

fn new(files: Files<'_>) -> Detected {
    with(&History::default(), files)
}

fn of_version_1_0() -> History {
    History { keeps_former_defaults: true, live_has_web: Some(true), ..History::default() }
}

fn variable(detected: &Detected, name: &str) -> String {
    detected.plan.variables().remove(&format!("PONTOON_{name}")).unwrap_or_default()
}

fn notes(detected: &Detected) -> String {
    detected.notes.iter().map(ToString::to_string).collect()
}

/// A server with a dependency, and further keys in its package.json.
fn server(keys: &str, others: Files<'_>) -> Detected {
    let package = format!(r#"{{{keys} "dependencies": {{"ms": "2"}}}}"#);
    new(&[&[("package.json", package.as_str()), ("server.js", "")], others].concat())
}

#[test]
fn the_package_manager_is_the_one_that_the_project_asks_for() {
    let (pnpm, yarn) = (("pnpm-lock.yaml", "lockfileVersion: '9.0'\r\n"), ("yarn.lock", "__metadata:\n  version: 8\n"));
    let cases = [
        ("", ("package-lock.json", ""), "", "npm ci"),
        ("", ("yarn.lock", "ms@2:\n  version \"2.1.3\""), "yarn@1", "--frozen-lockfile"),
        ("", yarn, "@yarnpkg/cli-dist@4", "--immutable"),
        (r#""packageManager": "yarn@3.8.7+sha224.95","#, yarn, "@yarnpkg/cli-dist@3.8.7", "--immutable"),
        ("", pnpm, "pnpm@10", "--dangerously-allow-all-builds"),
        ("", ("pnpm-lock.yaml", "lockfileVersion: '6.0'"), "pnpm@8", "--frozen-lockfile"),
        (r#""engines": {"pnpm": "9.x"},"#, pnpm, "pnpm@9.x", "--frozen-lockfile"),
        (r#""engines": {"pnpm": "10.4.1"},"#, pnpm, "pnpm@10.4.1", "--frozen-lockfile"),
        (r#""engines": {"pnpm": ">=8"},"#, pnpm, "pnpm@10", "--frozen-lockfile"),
        (r#""devEngines": {"packageManager": [{"name": "pnpm", "version": "^8"}]},"#, ("a", ""), "pnpm@^8", "pnpm"),
        ("", ("bun.lock", "{}"), "bun@1", "--frozen-lockfile"),
        (r#""engines": {"npm": "10.x"},"#, ("package-lock.json", ""), "npm@10.x", "npm ci"),
        (r#""engines": {"npm": ">=6"},"#, ("a", ""), "npm@>=6", "npm install"),
        (r#""engines": {"npm": "6.14.x"},"#, ("a", ""), "", "npm install"),
        (r#""engines": {"npm": "10.x"},"#, pnpm, "pnpm@10", "pnpm install"),
        (r#""engines": {"npm": "please-use-yarn", "yarn": ">=1.22"},"#, ("a", ""), "yarn@1", "yarn install"),
        (r#""engines": {"pnpm": "9.x"},"#, ("a", ""), "pnpm@9.x", "pnpm install"),
        (r#""engines": {"bun": "1.2.x"},"#, ("bun.lock", "{}"), "bun@1.2.x", "bun install"),
    ];
    for (keys, lock, package, install) in cases {
        let detected = server(keys, &[lock]);
        assert_eq!(variable(&detected, "MANAGER_PACKAGE"), package);
        assert!(variable(&detected, "INSTALL").contains(install), "{package}");
    }
    let other = Inspection::from_files(&[("package.json", r#"{"packageManager": "vlt@1"}"#), ("server.js", "")]);
    assert!(detect(&other, &History::default()).unwrap_err().to_string().contains("npm, yarn, pnpm and bun"));
}

#[test]
fn packages_are_reused_only_if_no_script_may_have_changed_them() {
    let cases = [
        ("", "1", ""),
        (r#""scripts": {"prepare": "svelte-kit sync || echo ''"},"#, "1", "npm run prepare"),
        (r#""scripts": {"postinstall": "husky && node fix.js"},"#, "", ""),
        (r#""scripts": {"postinstall": "echo x >>node_modules/ms/index.js"},"#, "", ""),
        (r#""devDependencies": {"own": "file:own.tgz"},"#, "", ""),
    ];
    for (keys, reuse, instead) in cases {
        let detected = server(keys, &[]);
        assert_eq!([variable(&detected, "REUSE"), variable(&detected, "AFTER_REUSE")], [reuse, instead], "{keys}");
    }
}

#[test]
fn the_programs_that_commands_run_are_found_through_scripts_and_members() {
    let keys = r#""workspaces": ["api"], "scripts": {"build": "tsc", "migrate": "knex up", "dev": "nodemon"},"#;
    let files = [
        ("Procfile", "web: cd build && npm start\nrelease: ./release.sh"),
        ("release.sh", "#!/bin/sh\nnpm run migrate"),
        ("api/package.json", r#"{"scripts": {"start": "cross-env A=1 node -r ts-node/register ."}}"#),
    ];
    let runs = variable(&server(keys, &files), "RUNS");
    let found = ["cross-env", "ts-node", "knex", "tsc", "nodemon"].map(|name| runs.split(' ').any(|word| word == name));
    assert_eq!(found, [true, true, true, false, false], "{runs}");
}

#[test]
fn only_the_output_ships_if_nothing_else_can_be_needed() {
    assert_eq!(variable(&new(&[NEXT, STANDALONE]), "OUTPUT"), ".next/standalone");
    for settings in ["[deploy]\nrelease = 'migrate'", "[build]\nprune = false"] {
        assert_eq!(variable(&new(&[NEXT, STANDALONE, ("pontoon.toml", settings)]), "OUTPUT"), "");
    }
    let old = with(&of_version_1_0(), &[NEXT, STANDALONE]);
    assert_eq!([variable(&old, "OUTPUT"), variable(&old, "SHIPPED")], ["", ""]);
    let asked = with(&of_version_1_0(), &[NEXT, STANDALONE, ("pontoon.toml", "[build]\nprune = true")]);
    assert_eq!(variable(&asked, "OUTPUT"), ".next/standalone");
}

#[test]
fn jdbc_urls_are_for_the_driver_that_the_build_names() {
    let scheme = |history: &History, groups: &[&str], database: &str| {
        let drivers = String::from_iter(groups.iter().map(|group| format!("<groupId>{group}</groupId>")));
        let pom = SPRING.1.replace("</project>", &format!("{drivers}</project>"));
        let mut env = [("DATABASE_URL".to_owned(), format!("{database}://app:0f@db.internal:3306/app"))].into();
        DatabaseVariables::add(&with(history, &[("pom.xml", &pom)]).database_variables, &mut env);
        env["SPRING_DATASOURCE_URL"].split_once("://").unwrap().0.to_owned()
    };
    let (new, mariadb) = (History::default(), "org.mariadb.jdbc");
    assert_eq!(scheme(&new, &[mariadb], "mysql"), "jdbc:mariadb");
    assert_eq!(scheme(&of_version_1_0(), &[mariadb], "mysql"), "jdbc:mariadb");
    assert_eq!(scheme(&new, &[mariadb], "postgresql"), "jdbc:postgresql");
    assert_eq!(scheme(&new, &[mariadb, "com.mysql"], "mysql"), "jdbc:mysql", "an app that works keeps its driver");
}

#[test]
fn a_new_app_gets_the_defaults_of_its_framework_that_it_does_not_set() {
    let memory = |detected: &Detected| detected.manifest.scale.get("memory").map(ToString::to_string);
    let spring = new(&[SPRING]);
    assert!(spring.plan_lines().concat().contains("512M of memory, 180 s to start"));
    assert_eq!((memory(&spring).unwrap(), spring.settings.env.len()), ("\"512M\"".into(), 1));
    assert!(spring.database_variables.contains(&DatabaseVariables::Jdbc));

    let own = new(&[SPRING, ("pontoon.toml", "[scale]\nweb = { memory = '300M' }\n[health]\ntimeout = '9s'")]);
    assert_eq!((memory(&own), own.health.timeout.as_secs()), (None, 9));
    let old = with(&of_version_1_0(), &[SPRING]);
    assert_eq!((memory(&old), old.settings.env.len(), old.database_variables.len()), (None, 0, 2));

    let small = with(&History { most_memory: Some(MemoryBytes::mib(800)), ..History::default() }, &[NEXT]);
    assert!(notes(&small).contains("more than the 400M"), "{}", notes(&small));
    assert_eq!(small.settings.build_secrets.len(), 1);
}

#[test]
fn a_front_end_is_built_or_named() {
    let go = |history: &History, others: Files<'_>| with(history, &[&GO, others].concat());
    let built =
        go(&History::default(), &[("web/package.json", BUILDS), ("docs/package.json", BUILDS), (".nvmrc", "22")]);
    assert_eq!(["PACKAGES", "NODE", "SHIPPED"].map(|name| variable(&built, name)), ["./web", "22", "none"]);
    let unclear = go(&History::default(), &[("web/package.json", BUILDS), ("ui/package.json", BUILDS)]);
    for detected in [unclear, go(&of_version_1_0(), &[("package.json", BUILDS)])] {
        assert_eq!(variable(&detected, "PACKAGES"), "");
        assert!(notes(&detected).contains("package.json is not built"));
    }
}

#[test]
fn an_app_gets_the_version_that_it_asks_for() {
    // 1 January 2027.
    let today = History { now: Some(1_798_761_600_000), ..History::default() };
    let project = r#"<Project Sdk="Microsoft.NET.Sdk.Web"><TargetFramework>net8.0</TargetFramework></Project>"#;
    let cases: [(Files<'_>, &str, bool); 6] = [
        (&GO, "go-1.25", true),
        (&[NEXT, (".nvmrc", "v28.1.0")], "node-28", false),
        (&[NEXT, (".nvmrc", "20")], "node-20", true),
        (&[("app.py", ""), ("Procfile", "web: x"), (".python-version", "3.15.1")], "python-3.15", false),
        (&[SPRING, ("system.properties", "java.runtime.version=11")], "java-11", false),
        (&[("a.sln", ""), ("src/Web/Shop.csproj", project), ("src/Lib/Lib.csproj", "")], "dotnet-8.0", true),
    ];
    for (files, label, has_ended) in cases {
        let detected = with(&today, files);
        assert_eq!((detected.label().as_str(), notes(&detected).contains("end of life")), (label, has_ended));
    }
    for (range, least) in [("^22.12.0 || >=24.3.0", "24.3.0"), (">=22.12 <24.9", ""), ("24.x", "")] {
        assert_eq!(variable(&server(&format!(r#""engines": {{"node": "{range}"}},"#), &[]), "NODE_AT_LEAST"), least);
    }
}

#[test]
fn a_start_without_npm_keeps_the_built_files_and_gets_its_variables() {
    let scripts = r#""scripts": {"build": "tsc", "start": "rm -rf dist && tsc && rm a.pid && node dist"},"#;
    let detected = server(&format!(r#"{scripts} "version": "1.2.0", "config": {{"size": 3}},"#), &[]);
    assert_eq!(detected.processes.values().next().unwrap().command, "rm a.pid && node dist");
    assert_eq!(Vec::from_iter(detected.settings.env.values()), ["3", "1.2.0"]);
}

#[test]
fn cron_jobs_outside_of_the_source_keep_what_they_run() {
    let history = History { jobs: vec!["sh scripts/report.sh".into()], ..History::default() };
    let detected = with(&history, &[NEXT, STANDALONE, ("scripts/report.sh", "npx tsx report.ts")]);
    assert!(variable(&detected, "RUNS").contains("tsx"));
}

#[test]
fn an_app_of_version_1_1_keeps_the_npm_of_its_node() {
    let history = History { ignores_declarations: true, ..History::default() };
    for engines in [r#"{"npm": "10.x"}"#, r#"{"yarn": "1.x"}"#] {
        let package = format!(r#"{{"engines": {engines}}}"#);
        let detected = with(&history, &[("package.json", &package), ("server.js", "")]);
        assert_eq!([variable(&detected, "MANAGER"), variable(&detected, "MANAGER_PACKAGE")], ["npm", ""]);
    }
}

#[test]
fn node_has_the_version_that_npm_insists_on() {
    let label = |runtime: &str| server(&format!(r#""devEngines": {{"runtime": {runtime}}},"#), &[]).label();
    assert_eq!(label(r#"{"name": "node", "version": "^22"}"#), "node-22");
    assert_eq!(label(r#"[{"name": "bun", "version": "1"}, {"name": "node", "version": "22.x"}]"#), "node-22");
    assert_eq!(label(r#"{"name": "node", "version": "^22", "onFail": "warn"}"#), "node-24");
    for (engines, development) in [("22.x", ">=20"), (">=20", "22.x")] {
        let both = format!(r#"{{"name": "node", "version": "{development}"}}}}, "engines": {{"node": "{engines}""#);
        assert_eq!(label(&both), "node-22", "{engines}");
    }
}
