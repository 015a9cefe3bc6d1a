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
fn a_profile_for_development_and_a_source_that_is_served_whole_are_named() {
    check(&[
        (&[("pom.xml", ""), (".yo-rc.json", "{}")], "./mvnw -Pprod"),
        (&[("index.php", "<?php header('Location: p/', true, 301);"), ("p/index.html", "")], "serve-php p"),
        (&[("index.php", "<?php header('Location: login.php');")], ""),
    ]);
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
fn a_new_app_is_told_which_database_its_packages_are_for() {
    let node = (
        "package.json",
        r#"{"scripts": {"start": "x"}, "dependencies": {"pg": "8"}, "devDependencies": {"redis": "4"}}"#,
    );
    check_with(
        &new_app(&[]),
        &[
            (&[node], "`pontoon db create postgres shop-db --attach shop` sets DATABASE_URL"),
            (&[SERVES, ("go.mod", "require github.com/go-sql-driver/mysql v1")], "create mariadb"),
            (&[SERVES, ("go.mod", "require github.com/lib/pq v1 // indirect")], ""),
            (&[SERVES, ("Gemfile", "# gem 'redis'\ngem 'mongoid'")], "sets MONGODB_URI"),
            (&[PYTHON, ("requirements.txt", "Flask-SQLAlchemy==3")], "may need a SQL database"),
            (&[PYTHON, ("app.py", "U = 'sqlite:///a'\nUPLOAD_FOLDER = 'u'")], "uses SQLite and UPLOAD_FOLDER"),
            (&[("Dockerfile", "FROM a\nVOLUME /tmp"), ("Gemfile", "gem 'sqlite3'")], "may keep data in files"),
            (&[PYTHON, ("site/__init__.py", "U = 'sqlite:///a'")], "uses SQLite"),
            (&[("package.json", r#"{"scripts": {"start": "x", "db:migrate": "y"}}"#)], "release: npm run db:migrate"),
            (&[node, ("pontoon.toml", "[env]\nDATABASE_URL = { required = true }")], ""),
        ],
    );
    check_with(&new_app(&["DATABASE_URL"]), &[(&[node], "")]);
    check(&[(&[node], "")]);
}

#[test]
fn a_new_app_is_told_of_lost_files_migrations_host_names_and_variables() {
    let (manage, web) = (("manage.py", ""), ("Procfile", "web: serve"));
    let migrates = ("Procfile", "web: serve\nrelease: python manage.py migrate");
    let settings = |code| ("site/settings.py", code);
    check_with(
        &new_app(&["DATABASE_URL", "HOSTS"]),
        &[
            (&[manage, web], "`release: python manage.py migrate`"),
            (&[manage, ("Procfile", "web: ./run.sh"), ("run.sh", "./manage.py migrate")], ""),
            (&[manage, migrates, settings("E = 'django.db.backends.sqlite3'")], "uses SQLite"),
            (&[manage, migrates, settings("E = 'django.db.backends.sqlite3'\nenv('DATABASE_URL')")], ""),
            (
                &[
                    manage,
                    migrates,
                    settings("MEDIA_ROOT = 'm'"),
                    ("pontoon.toml", "[volumes]\nm = { path = \"/app/m\" }"),
                ],
                "",
            ),
            (&[manage, migrates, settings("ALLOWED_HOSTS = [\n  '127.0.0.1',\n]\nX = '*'")], "not in ALLOWED_HOSTS"),
            (&[manage, migrates, settings("ALLOWED_HOSTS = env('NAMES', 'localhost').split()")], "not in NAMES"),
            (&[manage, migrates, settings("ALLOWED_HOSTS = env('HOSTS').split()")], ""),
            (&[manage, migrates, settings("ALLOWED_HOSTS = ['*']")], ""),
            (&[PYTHON, (".env.example", "# A=1\r\nHOSTS=\r\nKEY = x\r\n")], "not set: KEY."),
        ],
    );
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
fn a_live_app_is_told_that_it_does_not_read_its_database() {
    let app =
        [("manage.py", ""), ("Procfile", "web: serve"), ("settings.py", "E = 'backends.sqlite3'\nenv('DB_NAME')")];
    let live = |variables| History { live_has_web: Some(true), ..new_app(variables) };
    check_with(&live(&["DATABASE_URL"]), &[(&app, "does not seem to read DATABASE_URL")]);
    check_with(&live(&["DATABASE_URL", "DB_NAME"]), &[(&app, "")]);
    check_with(&live(&[]), &[(&app, "")]);
}

#[test]
fn a_build_that_lacks_files_or_makes_the_wrong_thing_is_named() {
    let (module, main) = (("go.mod", "module shop"), ("main.go", "package main"));
    let embeds = ("web/embed.go", "package web\n//go:embed all:dist/* *.html");
    let site = ("package.json", r#"{"scripts": {"start": "node a.js"}}"#);
    check(&[
        (&[module, main, embeds], "embeds web/dist,"),
        (&[module, main, embeds, ("web/dist/a.js", "")], ""),
        (&[module, main, ("page.templ", "")], "the Go code of page.templ"),
        (&[module, ("cmd/shop/a.go", "package main"), ("cmd/shopd/a.go", "package main")], "web = \"bin/shopd\""),
        (&[site, ("vite.config.ts", "export default {\n  base: '/docs/',\n}")], "base: '/docs/'"),
        (&[site, ("vite.config.ts", "  base: './',")], ""),
        (&[PYTHON, ("docker/Dockerfile", "FROM python")], "dockerfile = \"docker/Dockerfile\""),
    ]);
}

#[test]
fn a_new_app_is_told_if_its_port_is_a_guess() {
    let (guessed, named) = (("Dockerfile", "FROM debian\nCMD serve"), ("Dockerfile", "FROM debian\nCMD serve $PORT"));
    check_with(&new_app(&[]), &[(&[guessed], "go to port 8080"), (&[named], ""), (&[SERVES], "")]);
}

#[test]
fn frameworks_that_store_uploads_or_need_their_address_are_named() {
    let storage = ("config/environments/production.rb", "config.active_storage.service = :local");
    let auth = ("package.json", r#"{"dependencies": {"next-auth": "5"}}"#);
    check_with(
        &new_app(&["DATABASE_URL", "RAILS_ENV", "RAILS_MASTER_KEY"]),
        &[
            (&[SERVES, storage, ("db/migrate/1_create_active_storage_tables.rb", "")], "uses Active Storage"),
            (&[SERVES, storage], ""),
            (&[SERVES, auth], "NEXTAUTH_URL"),
            (&[SERVES, ("manage.py", "")], "`release: python manage.py migrate`"),
            (&[("Dockerfile", "FROM a\nCMD ./start.sh"), ("manage.py", "")], ""),
        ],
    );
}
