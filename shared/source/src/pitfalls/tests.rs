//! Sources made small after public repositories whose plans were wrong without a word, and similar ones that need no warning.

use crate::inspect::Files;
use crate::{History, Inspection, detect};

const PYTHON: (&str, &str) = ("main.py", "print()");
const SERVES: (&str, &str) = ("Dockerfile", "FROM python:3.13\nEXPOSE 80\nCMD [\"serve\"]");
const BUILDS: (&str, &str) = ("pontoon.toml", "[build]\ncommand = \"./build.sh\"");

/// An empty text means that there is no note.
#[track_caller]
fn check(cases: &[(Files, &str)]) {
    check_with(&History { live_has_web: Some(true), ..History::default() }, cases);
}

#[track_caller]
fn check_with(history: &History, cases: &[(Files, &str)]) {
    for (files, expected) in cases {
        let detected = detect(&Inspection::from_files(files), history).unwrap();
        let notes = String::from_iter(detected.notes.iter().map(ToString::to_string));
        assert!(notes.contains(expected) && notes.is_empty() == expected.is_empty(), "{files:?}: {notes}");
    }
}

#[test]
fn a_build_that_needs_the_database_is_told_where_to_move_that() {
    let package = |scripts: &str| format!(r#"{{"scripts": {{"start": "node a.js", {scripts}}}}}"#);
    let sqlx = (
        "Cargo.toml",
        "[package]\nname = \"a\"\n[dependencies]\nsqlx = { version = \"0.8\", features = [\"postgres\"] }",
    );
    check(&[
        (
            &[PYTHON, BUILDS, ("build.sh", "pip install .\npython manage.py migrate\n")],
            "`release: python manage.py migrate`",
        ),
        (
            &[PYTHON, BUILDS, ("build.sh", "bash bin/more\n"), ("bin/more", "#!/bin/sh\nx && rake db:migrate")],
            "bin/more runs `rake db:migrate`",
        ),
        (&[PYTHON, BUILDS, ("build.sh", "# python manage.py migrate\necho run db:migrate\n./build.sh")], ""),
        (&[PYTHON, ("build.sh", "python manage.py migrate")], ""),
        (
            &[("package.json", &package(r#""build": "run-s db:migrate next", "db:migrate": "x""#))],
            "`release: npm run db:migrate`",
        ),
        (
            &[("package.json", &package(r#""build": "npm run db && tsc", "db": "prisma db push""#))],
            "the script db of package.json",
        ),
        (&[("package.json", &package(r#""build": "tsc db", "db": "prisma db push""#))], ""),
        (&[("package.json", &package(r#""build": "tsx db/migrate && tsc""#))], "`release: tsx db/migrate`"),
        (&[("package.json", &package(r#""build": "cp db/migrate.js dist""#))], ""),
        (&[sqlx, ("src/main.rs", "")], "cargo sqlx prepare"),
        (&[sqlx, ("src/main.rs", ""), (".sqlx/query-1.json", "")], ""),
    ]);
}

#[test]
fn settings_for_the_old_platform_are_named_also_with_a_dockerfile() {
    check(&[
        (&[SERVES, ("site/settings.py", "NAME = os.environ.get('FLY_APP_NAME')")], "Fly's variable FLY_APP_NAME"),
        (&[SERVES, ("config/runtime.exs", "System.get_env(\"FLY_APP_NAME\")")], "config/runtime.exs looks for"),
        (&[PYTHON, ("site/settings/live.py", "DEBUG = 'RENDER' not in os.environ")], "env set RENDER=true"),
        (&[PYTHON, ("site/settings.py", "'RENDER' in os.environ"), ("pontoon.toml", "[env]\nRENDER = \"true\"")], ""),
        (&[SERVES, ("pontoon.toml", "[env]\nPHX_HOST = \"chat.fly.dev\"")], "PHX_HOST names a host at fly.dev"),
        (&[PYTHON, ("site/settings.py", "ALLOWED_HOSTS = ['a.herokuapp.com']")], "allows requests for herokuapp.com"),
        (&[PYTHON, (".railway/railway.ts", "")], ".railway is for Railway, and is not read"),
    ]);
}

#[test]
fn a_profile_for_development_is_named() {
    check(&[(&[("pom.xml", ""), (".yo-rc.json", "{}")], "./mvnw -Pprod")]);
}

#[test]
fn a_dockerfile_that_cannot_serve_is_named() {
    let procfile = ("Procfile", "web: serve\nredis: redis-server");
    check(&[
        (&[("Dockerfile", "FROM docker.io/node:alpine\nCOPY . .")], "has no CMD"),
        (&[("Dockerfile", "ARG A\nFROM node AS tools\nCMD x\nFROM python:3 AS Base\nFROM base")], "has no CMD"),
        (&[("Dockerfile", "FROM node AS base\nCMD x\nFROM base")], ""),
        (&[("Dockerfile", "FROM nginx")], ""),
        (&[("Dockerfile", "FROM a AS one\nCOPY ./.git x\nFROM b\nCOPY --from=one x y")], "line 2, copies ./.git"),
        (&[("Dockerfile", "FROM a AS dev\nCOPY absent x\nFROM b")], ""),
        (&[("Dockerfile", "FROM a\nCMD ./start.sh"), ("Procfile", "web: serve")], "so ./start.sh does not run"),
        (&[("Dockerfile", "FROM node"), procfile], ""),
        (&[("Dockerfile", "FROM nginx\nCOPY --chown=1 dist/api api")], "line 2, copies dist/api"),
        (
            &[
                ("Dockerfile", "FROM nginx\nCOPY ./a/ /b a/*.x . /\nCOPY --from=x y z\nCOPY ./a/ /b . /"),
                ("a/x", ""),
                ("b", ""),
            ],
            "",
        ),
        (&[SERVES, procfile], "only its web runs, not redis"),
        (&[SERVES, procfile, ("pontoon.toml", "[processes]\nweb = \"serve\"")], ""),
    ]);
}

fn new_app(variables: &[&str]) -> History {
    History {
        app: "shop".parse().ok(),
        variables: variables.iter().map(|name| (*name).to_owned()).collect(),
        ..History::default()
    }
}

#[test]
fn a_new_app_is_told_of_variables_that_it_lacks() {
    let example = (".env.example", "# A=1\r\nHOSTS=\r\nKEY = x\r\n");
    let auth = ("package.json", r#"{"dependencies": {"next-auth": "5"}}"#);
    check_with(&new_app(&["HOSTS"]), &[(&[PYTHON, example], "not set: KEY."), (&[SERVES, auth], "NEXTAUTH_URL")]);
    check(&[(&[PYTHON, example], "")]);
}

#[test]
fn rails_in_an_image_is_told_of_its_secret_and_its_mode() {
    let rails = |dockerfile| [("config/environments/production.rb", ""), ("Dockerfile", dockerfile)];
    check_with(
        &new_app(&[]),
        &[
            (&rails("FROM a\nENV RAILS_ENV=production\nRUN SECRET_KEY_BASE=1 rake"), "without its secret"),
            (&rails("FROM a\nENV SECRET_KEY_BASE=1"), "development mode"),
        ],
    );
    check_with(&new_app(&["RAILS_MASTER_KEY", "RAILS_ENV"]), &[(&rails("FROM a"), "")]);
}

#[test]
fn an_app_one_folder_down_is_named() {
    let error =
        detect(&Inspection::from_files(&[("README.md", ""), ("shop/pom.xml", "")]), &History::default()).unwrap_err();
    assert!(error.to_string().contains("The folder shop has a pom.xml"), "{error}");
}

#[test]
fn a_build_that_lacks_files_or_makes_the_wrong_thing_is_named() {
    let (module, main) = (("go.mod", "module shop"), ("main.go", "package main"));
    let embeds = ("web/embed.go", "package web\n//go:embed all:dist/* *.html");
    check(&[
        (&[module, main, embeds], "embeds web/dist,"),
        (&[module, main, embeds, ("web/dist/a.js", "")], ""),
        (&[module, main, ("page.templ", "")], "the Go code of page.templ"),
        (&[module, ("cmd/shop/a.go", "package main"), ("cmd/shopd/a.go", "package main")], "web = \"bin/shopd\""),
        (&[PYTHON, ("docker/Dockerfile", "FROM python")], "dockerfile = \"docker/Dockerfile\""),
    ]);
}
