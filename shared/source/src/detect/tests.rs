//! Tables of source files with the expected language and commands, or error.

use super::super::inspect::Files;
use super::*;

fn check(name: &str, files: Files, language: Language, commands: &[(&str, &str)], because: &str) {
    let detected =
        detect(&Inspection::from_files(files), &Default::default()).unwrap_or_else(|error| panic!("{name}: {error}"));
    let found: Vec<(&str, &str)> =
        detected.processes.iter().map(|(name, process)| (name.as_str(), process.command.as_str())).collect();
    assert_eq!((detected.language, &found[..], detected.because.as_str()), (language, commands, because), "{name}");
}

#[test]
fn python() {
    let cases: &[(&str, Files, &str, &str)] = &[
        (
            "flask with gunicorn",
            &[
                ("requirements.txt", "flask\ngunicorn==23.0\n"),
                ("app.py", "from flask import Flask\napp = Flask(__name__)\n"),
            ],
            "gunicorn --bind 0.0.0.0:$PORT app:app",
            "requirements.txt, WSGI app app:app, gunicorn",
        ),
        (
            "waitress, application, typed",
            &[("requirements.txt", "Waitress>=3"), ("wsgi.py", "application: Any = make()")],
            "waitress-serve --listen=0.0.0.0:$PORT wsgi:application",
            "requirements.txt, WSGI app wsgi:application, waitress",
        ),
        (
            "a function, imported by wsgi.py",
            &[
                ("requirements.txt", "gunicorn[gevent]"),
                ("app.py", "x = 1"),
                ("wsgi.py", "from app import make as app # x"),
            ],
            "gunicorn --bind 0.0.0.0:$PORT wsgi:app",
            "requirements.txt, WSGI app wsgi:app, gunicorn",
        ),
        (
            "a plain WSGI function",
            &[("requirements.txt", "gunicorn"), ("main.py", "def app(environ, start_response):\n    pass")],
            "gunicorn --bind 0.0.0.0:$PORT main:app",
            "requirements.txt, WSGI app main:app, gunicorn",
        ),
        (
            "Django",
            &[
                ("requirements.txt", "Django\ngunicorn"),
                ("manage.py", ""),
                ("mysite/wsgi.py", "application = get_wsgi_application()"),
            ],
            "gunicorn --bind 0.0.0.0:$PORT mysite.wsgi:application",
            "requirements.txt, WSGI app mysite.wsgi:application, gunicorn",
        ),
        (
            "FastAPI with gunicorn, which cannot serve it alone",
            &[
                ("requirements.txt", "fastapi\nuvicorn\ngunicorn"),
                ("main.py", "from fastapi import FastAPI\n\napp = FastAPI()"),
            ],
            "uvicorn --host 0.0.0.0 --port $PORT main:app",
            "requirements.txt, ASGI app main:app, uvicorn",
        ),
        (
            "FastHTML, which installs uvicorn",
            &[("requirements.txt", "python-fasthtml"), ("main.py", "app, rt = fast_app()")],
            "uvicorn --host 0.0.0.0 --port $PORT main:app",
            "requirements.txt, ASGI app main:app, uvicorn",
        ),
        (
            "no server is named: the first is installed",
            &[
                ("requirements.txt", "#waitress\nwaitressx"),
                ("app.py", "ap = 1\n    app = 2\napp == 3"),
                ("wsgi.py", "app = 1"),
            ],
            "gunicorn --bind 0.0.0.0:$PORT wsgi:app",
            "requirements.txt, WSGI app wsgi:app, gunicorn",
        ),
        (
            "a factory in a package, described by pyproject.toml",
            &[
                ("pyproject.toml", "[project]\ndependencies = ['flask']"),
                ("app/__init__.py", "def create_app():\n    pass"),
            ],
            "gunicorn --bind 0.0.0.0:$PORT 'app:create_app()'",
            "pyproject.toml, WSGI app app:create_app, gunicorn",
        ),
        (
            "a program that listens by itself",
            &[("requirements.txt", "aiohttp"), ("main.py", "web.run_app(app)")],
            "python main.py",
            "requirements.txt, main.py",
        ),
        (
            "the server in an included file",
            &[
                ("requirements.txt", "-r requirements/live.txt"),
                ("requirements/live.txt", "gunicorn==23.0.0"),
                ("app.py", "app = Flask(__name__)"),
            ],
            "gunicorn --bind 0.0.0.0:$PORT app:app",
            "requirements.txt, WSGI app app:app, gunicorn",
        ),
    ];
    for (name, files, command, because) in cases {
        check(name, files, Language::Python, &[("web", command)], because);
    }
}

#[test]
fn php() {
    let cases: &[(&str, Files, &str, &str)] = &[
        (
            "Laravel, with a package.json for its assets",
            &[
                ("composer.json", r#"{"require": {"laravel/framework": "^12.0", "php": "^8.2"}}"#),
                ("artisan", ""),
                ("public/index.php", ""),
                ("package.json", r#"{"scripts": {"build": "vite build"}}"#),
            ],
            "/pontoon/serve-php public",
            "composer.json, require.php of composer.json, public/index.php",
        ),
        (
            "Drupal, whose index.php comes with its packages",
            &[("composer.json", r#"{"extra": {"drupal-scaffold": {"locations": {"web-root": "docroot/"}}}}"#)],
            "/pontoon/serve-php docroot",
            "composer.json, web-root of composer.json",
        ),
        (
            "no packages, beside an index.html",
            &[("index.php", ""), ("index.html", "")],
            "/pontoon/serve-php .",
            "index.php",
        ),
    ];
    for (name, files, command, because) in cases {
        check(name, files, Language::Procfile, &[("web", command)], because);
    }
}

#[test]
fn ruby() {
    let puma = "bundle exec puma --port $PORT --workers ${WEB_CONCURRENCY:-0}";
    let cases: &[(&str, Files, &str, &str)] = &[
        (
            "Rails, with a package.json for its assets",
            &[
                ("Gemfile", "source \"https://rubygems.org\"\ngem \"rails\", \"~> 8.0\"\ngem \"puma\", \">= 5.0\"\n"),
                ("config.ru", ""),
                ("config/application.rb", ""),
                ("package.json", "{}"),
            ],
            puma,
            "Gemfile, config.ru, puma",
        ),
        (
            "a server that only the lock file names",
            &[("Gemfile", "gemspec"), ("Gemfile.lock", "GEM\n  specs:\n    falcon (0.51.1)\n"), ("config.ru", "")],
            "bundle exec falcon serve --bind http://0.0.0.0:$PORT",
            "Gemfile, config.ru, falcon",
        ),
        (
            "Sinatra without config.ru",
            &[("Gemfile", "gem 'sinatra'\ngem 'puma'"), ("app.rb", "require 'sinatra'")],
            "bundle exec ruby app.rb",
            "Gemfile, app.rb",
        ),
    ];
    for (name, files, command, because) in cases {
        check(name, files, Language::Procfile, &[("web", command)], because);
    }
}

#[test]
fn jekyll_makes_a_static_site() {
    let files =
        Inspection::from_files(&[("Gemfile", "gem 'github-pages', group: :jekyll_plugins"), ("_config.yml", "")]);
    let detected = detect(&files, &History::default()).unwrap();
    assert_eq!((detected.language, detected.label().as_str()), (Language::Static, "ruby-3.3"));
    assert_eq!(detected.processes[&ProcessName::web()].command, "/pontoon/serve-static _site");
    assert_eq!(detected.settings.build_env["PONTOON_SITE"], "_site");
}

#[test]
fn static_sites() {
    let cases: &[(&str, Files, &str, &str)] = &[
        ("root", &[("index.html", "")], "/pontoon/serve-static .", "index.html"),
        (
            "Staticfile",
            &[("Staticfile", "root: \"site\""), ("site/a.html", "")],
            "/pontoon/serve-static site",
            "Staticfile",
        ),
        (
            "Staticfile with fallback",
            &[("Staticfile", "index_fallback: true"), ("index.html", "")],
            "/pontoon/serve-static . index.html",
            "index.html",
        ),
        ("public", &[("public/index.html", "")], "/pontoon/serve-static public", "public/index.html"),
        (
            "named root",
            &[("pontoon.toml", "[static]\nroot = \"./out/site/\""), ("out/site/a.html", ""), ("package.json", "{}")],
            "/pontoon/serve-static out/site",
            "[static] root of pontoon.toml",
        ),
        (
            "named root is the top folder",
            &[("pontoon.toml", "[static]\nroot = \".\""), ("a.html", "")],
            "/pontoon/serve-static .",
            "[static] root of pontoon.toml",
        ),
        (
            "a page for missing paths",
            &[("pontoon.toml", "[static]\nfallback = \"index.html\""), ("public/index.html", "")],
            "/pontoon/serve-static public index.html",
            "public/index.html",
        ),
    ];
    for (name, files, command, because) in cases {
        check(name, files, Language::Static, &[("web", command)], because);
    }
}

#[test]
fn images() {
    let python = " (to build it as a python app instead, write runtime = \"python\" under [build] in pontoon.toml)";
    type Case<'a> = (&'a str, Files<'a>, &'a [(&'a str, &'a str)], &'a str);
    let cases: &[Case] = &[
        ("in lower case", &[("dockerfile", "FROM x")], &[("web", "")], "dockerfile"),
        (
            "before a language, with a Procfile",
            &[("Dockerfile", "FROM x"), ("requirements.txt", ""), ("Procfile", "worker: ./work")],
            &[("web", ""), ("worker", "./work")],
            &format!("Dockerfile{python}"),
        ),
        (
            "named, with [processes]",
            &[
                ("pontoon.toml", "[build]\ndockerfile = \"./ops/web.Dockerfile\"\n[processes]\nweb = \"serve\""),
                ("ops/web.Dockerfile", "FROM x"),
                ("Procfile", "web: other"),
            ],
            &[("web", "serve")],
            "[build] dockerfile of pontoon.toml",
        ),
        (
            "saved",
            &[("manifest.json", r#"[{"Config":"c.json","RepoTags":["x:1"],"Layers":["l/layer.tar"]}]"#)],
            &[("web", "")],
            "manifest.json",
        ),
    ];
    for (name, files, commands, because) in cases {
        check(name, files, Language::Procfile, commands, because);
    }
    let named = detect(&Inspection::from_files(cases[2].1), &Default::default()).unwrap().settings;
    assert_eq!(named.runtime, Some(Runtime::new("dockerfile", &[])));
    assert_eq!(named.build_env, [("PONTOON_DOCKERFILE".into(), "ops/web.Dockerfile".into())].into());
    // As Docker names the configuration, before version 25 and since.
    let digest = "0123456789abcdef".repeat(4);
    for config in [format!("{digest}.json"), format!("blobs/sha256/{digest}")] {
        let manifest = format!(r#"[{{"Config":"{config}","Layers":[]}}]"#);
        let text = r#"{"architecture":"arm64","config":{},"rootfs":{"type":"layers"}}"#;
        let files = [("manifest.json", manifest.as_str()), (config.as_str(), text)];
        let found = detect(&Inspection::from_files(&files), &Default::default()).unwrap().settings.architecture;
        assert_eq!(found, Some("arm64".parse().unwrap()), "{config}");
    }
    check(
        "a site with a manifest for browsers",
        &[("index.html", ""), ("manifest.json", r#"{"name": "x"}"#)],
        Language::Static,
        &[("web", "/pontoon/serve-static .")],
        "index.html",
    );
}

#[test]
fn explicit_settings_take_precedence_over_detection() {
    check(
        "Procfile of a Python app",
        &[("Procfile", "# all\nweb: python app.py\n\nworker: python jobs.py: x"), ("app.py", "app = 1")],
        Language::Python,
        &[("web", "python app.py"), ("worker", "python jobs.py: x")],
        "app.py, Procfile",
    );
    check(
        "procfile in lower case, with names of other platforms",
        &[("procfile", "web: ./serve\r\nCelery_Worker: ./work\r\n")],
        Language::Procfile,
        &[("celery-worker", "./work"), ("web", "./serve")],
        "Procfile",
    );
    check(
        "Procfile alone, beside an index.html",
        &[("Procfile", "web: ./serve"), ("index.html", "")],
        Language::Procfile,
        &[("web", "./serve")],
        "Procfile",
    );
    check(
        "[processes] before Procfile, which adds",
        &[("Procfile", "web: b\nclock: c"), ("pontoon.toml", "[processes]\nweb = \"a\""), ("package.json", "{}")],
        Language::Node,
        &[("clock", "c"), ("web", "a")],
        "package.json, [processes] of pontoon.toml",
    );
    check(
        "[build] runtime",
        &[("pontoon.toml", "[build]\nruntime = \"procfile\"\n[processes]\nweb = \"./x\""), ("package.json", "{}")],
        Language::Procfile,
        &[("web", "./x")],
        "[build] runtime of pontoon.toml, [processes] of pontoon.toml",
    );
}

#[test]
fn the_error_names_what_was_looked_for() {
    let cases: &[(&str, Files, &[&str])] = &[
        ("nothing", &[("README", "")], &["requirements.txt", "package.json", "index.html", "Procfile"]),
        ("python without app", &[("requirements.txt", "flask"), ("jobs.py", "app = 1")], &["wsgi.py"]),
        (
            "a version that cannot be had",
            &[(".python-version", "2.7"), ("requirements.txt", ""), ("app.py", "app = 1")],
            &[".python-version", "2.7", "python-3.13"],
        ),
        ("node without start", &[("package.json", "{}")], &["start or build script", "server.js"]),
        (
            "two languages",
            &[("requirements.txt", ""), ("app.py", "app = 1"), ("Gemfile", ""), ("config.ru", "")],
            &[
                "requirements.txt says that this is a python app",
                "Gemfile that it is a ruby app",
                "runtime = \"python\"",
            ],
        ),
        (
            "a version of PHP that cannot be had",
            &[("composer.json", r#"{"require": {"php": "~7.4"}}"#), ("index.php", "")],
            &["require.php of composer.json asks for php ~7.4", "php-8.4, php-8.2"],
        ),
        ("php without index", &[("composer.json", "{}")], &["index.php", "public", "/pontoon/serve-php"]),
        ("broken composer.json", &[("composer.json", "{"), ("index.php", "")], &["composer.json is not valid"]),
        ("ruby without start", &[("Gemfile", "")], &["config.ru", "app.rb", "web:"]),
        ("config.ru without a server", &[("Gemfile", "gem 'sinatra'"), ("config.ru", "")], &["gem \"puma\""]),
        ("broken package.json", &[("package.json", "{")], &["package.json is not"]),
        ("Staticfile with a command", &[("Staticfile", "root: a; b")], &["Staticfile", "letters, digits"]),
        ("Cloud Native Buildpacks", &[("project.toml", "")], &["project.toml", "Dockerfile", ".buildpacks"]),
        ("C#", &[("A.csproj", ""), ("B.csproj", "")], &["A.csproj, B.csproj", "dotnet publish"]),
        ("static without index", &[("pontoon.toml", "[build]\nruntime = \"static\"")], &["public/index.html"]),
        ("static root missing", &[("pontoon.toml", "[static]\nroot = \"out\"")], &["\"out\"", "no such folder"]),
        (
            "static fallback missing",
            &[("pontoon.toml", "[static]\nfallback = \"a.html\""), ("index.html", "")],
            &["\"a.html\"", "no such file"],
        ),
        ("procfile without colon", &[("Procfile", "web ./x")], &["line 1", "NAME: COMMAND"]),
        ("procfile with a bad name", &[("Procfile", "\nwéb: ./x")], &["line 2", "process name"]),
        ("procfile without command", &[("Procfile", "web:")], &["web has no command"]),
        ("procfile twice", &[("Procfile", "web: a\nweb: b")], &["line 2", "twice"]),
        ("empty procfile", &[("Procfile", "# soon\n")], &["Procfile is empty"]),
        ("runtime without process", &[("pontoon.toml", "[build]\nruntime = \"procfile\"")], &["no process to start"]),
        ("scale of nothing", &[("pontoon.toml", "[scale]\nx = 2"), ("index.html", "")], &["[scale]", "x"]),
        (
            "a URL in an Aptfile",
            &[("Aptfile", "# of ours\nhttps://example.org/a.deb"), ("index.html", "")],
            &["Aptfile", "a.deb"],
        ),
        (
            "Dockerfile for BuildKit",
            &[("Dockerfile", "FROM x\nRUN --mount=type=ssh x")],
            &["Dockerfile, line 2", "ssh"],
        ),
        (
            "Dockerfile missing",
            &[("pontoon.toml", "[build]\ndockerfile = \"a/Dockerfile\"")],
            &["no file a/Dockerfile", "-v"],
        ),
        (
            "packages for a Dockerfile",
            &[("Dockerfile", "FROM x"), ("pontoon.toml", "[build]\npackages = ['git']")],
            &["packages", "in its Dockerfile"],
        ),
        ("two images", &[("manifest.json", r#"[{"Layers":[]},{"Layers":[]}]"#)], &["2 images"]),
        ("an image of another format", &[("oci-layout", "{}"), ("index.json", "{}")], &["docker save"]),
        ("broken manifest", &[("pontoon.toml", "colour = 1"), ("index.html", "")], &["pontoon.toml", "line 1"]),
    ];
    for (name, files, words) in cases {
        let message = detect(&Inspection::from_files(files), &Default::default()).expect_err(name).to_string();
        for word in *words {
            assert!(message.contains(word), "{name}: {word:?} not in {message}");
        }
    }
}

#[test]
fn buildpacks_come_before_what_they_build() {
    let files: Files = &[(".buildpacks", "heroku/ruby"), ("requirements.txt", ""), ("Dockerfile", "FROM x")];
    let detected = detect(&Inspection::from_files(files), &Default::default()).unwrap();
    assert_eq!(
        (detected.label().as_str(), detected.because.as_str()),
        ("buildpack-22", ".buildpacks, the buildpack's own command")
    );
    assert_eq!(detected.processes[&ProcessName::web()].command, "/pontoon/start web");
}

#[test]
fn the_runtime_is_that_of_the_source_or_of_the_last_release() {
    let runtime = |files: Files, last: Option<&str>| {
        let history = History { runtime: last.map(|name| Runtime::new(name, &[])), ..History::default() };
        let detected = detect(&Inspection::from_files(files), &history).unwrap();
        (detected.label(), detected.settings.runtime.map(|runtime| runtime.to_string()))
    };
    let app: Files = &[("requirements.txt", ""), ("app.py", "app = 1"), ("package.json", "{}")];
    assert_eq!(runtime(app, None), ("python-3.13".into(), Some("python-3.13".into())));
    // Says nothing that the first release of Pontoon could not read.
    assert_eq!(runtime(app, Some("python")), ("python-3.11".into(), None));
    let packages: Files =
        &[("index.html", ""), ("Aptfile", "sox\r\nffmpeg\n"), ("pontoon.toml", "[build]\npackages = ['sox']")];
    assert_eq!(runtime(packages, None), ("static,ffmpeg,sox".into(), Some("static,ffmpeg,sox".into())));
    let extension: Files = &[
        ("composer.json", r#"{"require": {"ext-imagick": "*", "ext-yaml": "*"}}"#),
        ("index.php", ""),
        ("pontoon.toml", "[build]\npackages = ['php8.4-yaml']"),
    ];
    assert_eq!(runtime(extension, None).0, "php-8.4,php8.4-imagick,php8.4-yaml");
    let chosen: Files = &[
        ("package.json", "{}"),
        ("a.js", ""),
        ("pontoon.toml", "[build]\nruntime = 'node-18'\n[processes]\nweb = 'x'"),
    ];
    assert_eq!(runtime(chosen, Some("node-24")), ("node-18".into(), None));
}

#[test]
fn an_app_stays_in_its_language_as_long_as_its_files_allow_it() {
    let label = |file: &'static str, last: &str| {
        let files = [("Procfile", "web: ./server"), (file, "{}")];
        let history = History { runtime: Some(Runtime::new(last, &[])), ..History::default() };
        detect(&Inspection::from_files(&files), &history).unwrap().label()
    };
    // Its program may be in the source already.
    assert_eq!(label("go.mod", "procfile"), "procfile");
    assert_eq!(label("package.json", "procfile"), "node-24");
    assert_eq!(label("package.json", "node"), "node-18");
    assert_eq!(label("requirements.txt", "node"), "python-3.13");
}

#[test]
fn declared_processes_add_to_the_detected_web_unless_the_app_is_a_worker() {
    let (main, off) = (("main.py", ""), ("pontoon.toml", "[scale]\nweb = 0"));
    let (release, worker) = (("Procfile", "release: migrate"), ("Procfile", "worker: python jobs.py"));
    let bot = [("package.json", r#"{"scripts": {"start": "node bot.js"}}"#), ("bot.js", "")];
    let cases: &[(Files, Option<bool>, &str)] = &[
        (&[main, release], None, "release web"),
        (&[main, release], Some(true), "release web"),
        // An earlier version has removed its web.
        (&[main, release], Some(false), "release web"),
        (&[main, worker], None, "web worker"),
        (&[main, ("pontoon.toml", "[processes]\nworker = 'x'")], Some(true), "web worker"),
        (&[main, worker], Some(false), "worker"),
        (&[main, worker, ("pontoon.toml", "[scale]\nweb = 2")], Some(false), "web worker"),
        (&[main, worker, off], Some(true), "worker"),
        (&[("requirements.txt", ""), worker], Some(true), "worker"),
        (&[main, ("Procfile", "worker: python3 -u ./main.py")], None, "worker"),
        (&[main, ("Procfile", "worker: python main.py --jobs")], Some(true), "web worker"),
        (&[bot[0], bot[1], ("Procfile", "worker: node bot.js")], None, "worker"),
        (&[bot[0], bot[1], ("Procfile", "worker: npm run start")], None, "worker"),
        (&[("pom.xml", "<project/>"), ("Procfile", "worker: java -jar target/a.jar")], None, "worker"),
    ];
    for (files, live_has_web, expected) in cases {
        let history = History { live_has_web: *live_has_web, ..History::default() };
        let detected = detect(&Inspection::from_files(files), &history).unwrap();
        let names: Vec<_> = detected.processes.keys().map(ProcessName::as_str).collect();
        assert_eq!(names.join(" "), *expected, "{files:?} {live_has_web:?}");
    }
}

#[test]
fn rails_keeps_its_sqlite_databases_in_storage() {
    let sqlite = "development:\n  database: storage/development.sqlite3\n\n# Four databases\nproduction:\n  primary:\n    <<: *default\n    \
                  database: storage/production.sqlite3\n";
    let postgres = "production:\n  # database: storage/production.sqlite3\n  database: shop\ntest:\n  database: storage/test.sqlite3\n";
    let dockerfile =
        ("Dockerfile", "FROM ruby AS base\nWORKDIR /rails\nFROM base\nCMD [\"./bin/rails\", \"server\"]\n");
    let folders = |database: &str, more: Files| {
        let rails = [("Gemfile", "gem 'rails'\ngem 'puma'"), ("config.ru", ""), ("config/database.yml", database)];
        let detected = detect(&Inspection::from_files(&[&rails, more].concat()), &Default::default()).unwrap();
        detected.data_folders.map(|folders| Vec::from_iter(folders).join(" "))
    };
    assert_eq!(folders(sqlite, &[dockerfile]).unwrap(), "/rails/storage");
    assert_eq!(folders(&sqlite.replace('\n', "\r\n"), &[]).unwrap(), "/app/storage");
    assert_eq!(folders(postgres, &[dockerfile]).unwrap(), "");
    assert_eq!(folders(sqlite, &[("pontoon.toml", "[container]\nimage_volumes = false")]), None);
}

#[test]
fn a_new_python_app_gets_a_version_that_its_pinned_packages_were_made_for() {
    let label = |files: Files, runtime| {
        let files = Inspection::from_files(&[files, &[("main.py", "")]].concat());
        detect(&files, &History { runtime, ..History::default() }).unwrap().label()
    };
    let old = ("requirements.txt", "flask\npsycopg2_binary == 2.9.9 ; os_name == 'posix'");
    let cases: [(Files, &str); 7] = [
        (
            &[("requirements.txt", "numpy==2.2.0; python_version>'3.9'\nnumpy==1.24.0; python_version<='3.9'")],
            "python-3.13",
        ),
        (&[old], "python-3.12"),
        (&[old, (".python-version", "3.13")], "python-3.13"),
        (&[("requirements.txt", "lxml==5.1.0\nPillow==9.5.0 \\\n --hash=a")], "python-3.11"),
        (&[("requirements.txt", "Pillow>=6\nlxml==5.*\nnumpy==2.1\n# gevent==1.0")], "python-3.13"),
        (&[("pyproject.toml", "[project]\nrequires-python = '>=3.11'\ndependencies = ['lxml==4.0']")], "python-3.11"),
        (&[("pyproject.toml", ""), ("poetry.lock", "name = \"cffi\"\nversion = \"1.16.0\"")], "python-3.12"),
    ];
    for (files, expected) in cases {
        assert_eq!(label(files, None), expected, "{files:?}");
    }
    assert_eq!(label(&[old], Some(Runtime::new("python-3.13", &[]))), "python-3.13");
}

#[test]
fn a_python_package_gets_the_program_that_it_calls() {
    let files = Inspection::from_files(&[("requirements.txt", "GitPython"), ("main.py", "")]);
    assert_eq!(detect(&files, &History::default()).unwrap().builder, Runtime::new("python-3.13", &["git".into()]));
}

#[test]
fn a_single_php_script_is_an_app_unless_it_is_part_of_a_site() {
    let label = |files| detect(&Inspection::from_files(files), &History::default()).unwrap().label();
    assert_eq!([label(&[("files.php", "")]), label(&[("mail.php", ""), ("index.html", "")])], ["php-8.4", "static"]);
    assert_eq!(label(&[("files.php", ""), ("Procfile", "web: ln -sf a b && /pontoon/serve-php .")]), "php-8.4");
}

#[test]
fn older_layouts_are_planned_or_named() {
    let pom = |version| {
        format!("<parent><artifactId>spring-boot-starter-parent</artifactId><version>{version}</version></parent>")
    };
    let front_end = ("app/package.json", r#"{"scripts": {"build": "webpack"}}"#);
    let cases: [(Files, &str); 4] = [
        (&[("pom.xml", &pom("1.5.3.RELEASE"))], "java-8"),
        (&[("pom.xml", &pom("3.1.0"))], "java-21"),
        (&[("composer.json", "{}"), ("src/index.php", "")], "serve-php src"),
        (&[("package.json", "{}"), ("server.js", ""), front_end], "build='cd app && npm install"),
    ];
    for (files, expected) in cases {
        let found = format!("{:?}", detect(&Inspection::from_files(files), &History::default()).unwrap());
        assert!(found.contains(expected), "{files:?}: {found}");
    }
}

#[test]
fn the_name_of_an_app_chooses_its_program_without_a_manifest() {
    let main = "package main\nfunc main() {}";
    let files = Inspection::from_files(&[("go.mod", "module a"), ("cmd/pad/a.go", main), ("cmd/migrate/a.go", main)]);
    let detected = detect(&files, &History { app: "pad".parse().ok(), ..History::default() }).unwrap();
    assert_eq!(detected.processes[&ProcessName::web()].command, "bin/pad");
}

#[test]
fn a_service_with_only_a_dockerfile_is_private_unless_it_has_been_public() {
    let manifest = "[service]\nkind = \"search\"\nvariable = \"SEARCH_URL\"\nurl = \"http://{host}:7700\"\n";
    let files = Inspection::from_files(&[("Dockerfile", "FROM search\nCMD search"), ("pontoon.toml", manifest)]);
    for (live_has_web, process) in [(None, "server"), (Some(false), "server"), (Some(true), "web")] {
        let detected = detect(&files, &History { live_has_web, ..History::default() }).unwrap();
        assert_eq!(Vec::from_iter(detected.processes.keys().map(ProcessName::as_str)), [process]);
    }
    let manifest = format!("{manifest}[processes]\nindexer = \"index\"\n");
    let files = Inspection::from_files(&[("Dockerfile", "FROM search\nCMD search"), ("pontoon.toml", &manifest)]);
    assert!(!detect(&files, &History::default()).unwrap().processes.contains_key(&ProcessName::web()));
}
