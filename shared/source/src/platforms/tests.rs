//! Each format as its platform's documentation shows it, and the plans that would be wrong.

use expect_test::{Expect, expect};
use pontoon_model::Runtime;

use crate::inspect::Files;
use crate::{Detected, History, Inspection, detect};

const PYTHON: (&str, &str) = ("main.py", "print()");
const DOCKERFILE: (&str, &str) = ("Dockerfile", "FROM debian\nEXPOSE 80\nCMD [\"serve\"]");

fn plan_with(files: Files, history: &History) -> Result<Detected, String> {
    detect(&Inspection::from_files(files), history).map_err(|error| error.to_string())
}

#[track_caller]
fn plan(files: Files) -> Detected {
    plan_with(files, &History::default()).unwrap()
}

fn notes(detected: &Detected) -> String {
    detected.notes.iter().map(|note| format!("{note}\n")).collect()
}

fn web(detected: &Detected) -> &str {
    &detected.processes[&pontoon_model::ProcessName::web()].command
}

/// The history of an app that a released version has deployed.
fn deployed_before(runtime: &str) -> History {
    History {
        runtime: Some(Runtime::new(runtime, &[])),
        live_has_web: Some(true),
        ignores_platform_files: true,
        ..History::default()
    }
}

/// Also checks that the written file leads to the same release as the one that it replaces.
#[track_caller]
fn check(files: Files, expected: Expect) {
    let (mut source, direct) = (Inspection::from_files(files), plan(files));
    let text = super::import(&source, None).unwrap().unwrap().text;
    expected.assert_eq(&format!("{text}\n{}", notes(&direct)));
    source.replace_settings(&text);
    let imported = detect(&source, &History::default()).unwrap();
    assert_eq!((imported.settings, imported.processes), (direct.settings, direct.processes));
}

#[test]
fn heroku() {
    let app = r#"{
      "name": "Shop", "description": "Tea", "stack": "heroku-24",
      "env": {
        "MODE": "live", "WEB_CONCURRENCY": {"description": "Workers", "value": 2}, "PORT": "80",
        "SECRET_KEY": {"generator": "secret"}, "STRIPE_KEY": {"description": "Yours"}, "SENTRY_DSN": {"required": false},
        "DATABASE_URL": {"required": true}
      },
      "addons": ["heroku-postgresql:essential-0", {"plan": "heroku-redis", "as": "QUEUE", "options": {"version": "7"}}, "sendgrid"],
      "formation": {"web": {"quantity": 2, "size": "standard-2x"}, "Celery_Worker": {"quantity": 1, "size": "shield-l"}},
      "buildpacks": [{"url": "heroku/nodejs"}, {"url": "https://github.com/heroku/heroku-buildpack-python.git"}, {"url": "me/geo"}],
      "scripts": {"postdeploy": "./seed 'all'", "pr-predestroy": "./drop", "dokku": {"predeploy": "./migrate"}},
      "cron": [{"schedule": "@daily", "command": "./tidy"}],
      "healthchecks": {"web": [{"type": "startup", "path": "/up", "attempts": 3}]},
      "environments": {"test": {"addons": ["x"]}}
    }"#;
    check(
        &[("app.json", app), ("Procfile", "web: serve\nCelery_Worker: work"), PYTHON],
        expect![[r#"
        [build]
        runtime = "python"

        [cron]
        job-1 = { command = "./tidy", schedule = "@daily" }

        [env]
        DATABASE_URL = { service = "postgres" }
        MODE = "live"
        QUEUE_URL = { service = "valkey" }
        SECRET_KEY = { generate = "hex" }
        STRIPE_KEY = { required = true }
        WEB_CONCURRENCY = "2"

        [health]
        path = "/up"

        [scale]
        celery-worker = { count = 1 }
        web = { count = 2, memory = "1G" }

        warning: app.json: scripts.dokku.predeploy does not run; see release under [deploy] in pontoon.toml
        warning: app.json: scripts.postdeploy does not run by itself; after the first deploy, run `pontoon run -- sh -c "./seed 'all'"`
        warning: app.json: the buildpack me/geo does not run; if the app needs it, list all its buildpacks in a file .buildpacks
        warning: app.json: there is no add-on sendgrid; if the app needs it, set its variables with `pontoon env set`
        note: app.json: not used: addons.options, environments, formation.Celery_Worker.size, healthchecks.web.attempts, scripts.pr-predestroy, stack
    "#]],
    );
}

#[test]
fn fly() {
    let fly = r#"
        app = "shop"
        primary_region = "fra"
        kill_signal = "SIGQUIT"
        kill_timeout = "5m0s"
        [build.args]
        VERSION = "3"
        [env]
        MODE = "live"
        [deploy]
        release_command = "bin/migrate"
        release_command_timeout = "10m"
        [processes]
        app = ""
        jobs = "bin/jobs"
        [http_service]
        internal_port = 3000
        force_https = true
        auto_stop_machines = "stop"
        processes = ["app"]
        checks = [{ path = "/up", interval = "10s", headers = { X-Forwarded-Proto = "https" } }]
        [[services]]
        internal_port = 22
        ports = [{ port = 2222 }]
        [mounts]
        source = "shop_data"
        destination = "/data/"
        initial_size = "5gb"
        [[vm]]
        memory = "1gb"
        cpus = 2
        processes = ["jobs"]
        [[statics]]
        guest_path = "/app/public"
    "#;
    check(
        &[("fly.toml", fly), DOCKERFILE],
        expect![[r#"
        [container]
        port = 3000
        stop_grace = 120

        [deploy]
        release = "bin/migrate"
        release_timeout = "600s"

        [env]
        MODE = "live"
        VERSION = "3"

        [health]
        path = "/up"

        [processes]
        jobs = "bin/jobs"

        [scale]
        jobs = { count = 1, cpu = 2, memory = "1G" }
        web = { count = 1 }

        [stop_signals]
        jobs = "SIGQUIT"
        web = "SIGQUIT"

        [volumes]
        shop-data = { path = "/data", size = "5G" }

        warning: fly.toml: processes get 120 s to stop, which is the limit, and not 300 s
        warning: fly.toml: the service on port 22 is not published; see `pontoon port`
        note: fly.toml: not used: http_service.auto_stop_machines, http_service.checks.request-headers.X-Forwarded-Proto, primary_region, statics
    "#]],
    );
    let old = r#"
        kill_timeout = 5
        processes = []
        experimental = { allowed_public_ports = [], auto_rollback = true }
        [[services]]
        internal_port = 8000
        processes = ["app"]
        script_checks = []
        ports = [{ port = 80, handlers = ["http"] }, { port = 443, handlers = ["tls", "http"] }]
        http_checks = [{ path = "/healthz", interval = 10000, headers = {} }]
    "#;
    check(
        &[("fly.toml", old), PYTHON],
        expect![[r#"
        [container]
        stop_grace = 5

        [health]
        path = "/healthz"

        warning: fly.toml: the app must listen on $PORT, and not on 8000
    "#]],
    );
    check(
        &[("fly.toml", "[processes]\nbot = 'run'"), DOCKERFILE],
        expect![[r#"
        [processes]
        bot = "run"

        [scale]
        bot = { count = 1 }
        web = { count = 0 }

    "#]],
    );
}

#[test]
fn render() {
    let blueprint = "
services:
  - {type: web, name: docs, runtime: static, rootDir: docs}
  - type: web
    name: shop
    runtime: python
    plan: starter
    region: frankfurt
    buildCommand: ./build.sh
    startCommand: gunicorn shop.wsgi
    preDeployCommand: ./migrate
    healthCheckPath: /up
    numInstances: 2
    domains: [shop.example.org]
    ipAllowList: [{source: 192.0.2.0/24}]
    disk: {name: media, mountPath: /var/media, sizeGB: 10}
    envVars:
      - fromGroup: shared
      - {key: PYTHON_VERSION, value: 3.11.9}
      - {key: MODE, value: no}
      - {key: STRIPE_KEY, sync: false}
      - {key: DATABASE_URL, fromDatabase: {name: db, property: connectionString}}
      - {key: REDIS_URL, fromService: {type: keyvalue, name: queue, property: connectionString}}
  - type: worker
    name: Shop Worker
    runtime: python
    buildCommand: ./build.sh
    startCommand: celery worker
    envVars: [{key: MODE, value: other}, {fromGroup: at-render}]
  - {type: cron, name: tidy, runtime: python, buildCommand: ./build.sh, schedule: '0 3 * * *', startCommand: ./tidy}
  - {type: keyvalue, name: queue, ipAllowList: [], maxmemoryPolicy: noeviction}
databases: [{name: db, postgresMajorVersion: '15'}]
envVarGroups:
  - name: shared
    envVars: [{key: SECRET_KEY, generateValue: true}, {key: MODE, value: shared}]
";
    check(
        &[("render.yaml", blueprint), PYTHON],
        expect![[r#"
        [build]
        command = "./build.sh"
        runtime = "python-3.11"

        [cron]
        tidy = { command = "./tidy", schedule = "0 3 * * *" }

        [deploy]
        release = "./migrate"

        [env]
        DATABASE_URL = { service = "postgres" }
        MODE = "no"
        PYTHON_VERSION = "3.11.9"
        REDIS_URL = { service = "valkey" }
        SECRET_KEY = { generate = "base64" }
        STRIPE_KEY = { required = true }

        [health]
        path = "/up"

        [processes]
        shop-worker = "celery worker"
        web = "gunicorn shop.wsgi"

        [scale]
        shop-worker = { count = 1 }
        web = { count = 2, memory = "512M" }

        [volumes]
        media = { path = "/var/media", size = "10G" }

        warning: render.yaml: not applied, so the app may be less protected here: services.ipAllowList; see `pontoon http auth` and `pontoon http`
        warning: render.yaml: MODE has several values, and all processes get the first
        warning: render.yaml: the service docs is not deployed, because it has its own build or address; make it an app of its own
        warning: render.yaml: the variables of the group at-render are stored at Render; set them with `pontoon env import`
        note: render.yaml: not used: databases.postgresMajorVersion, services.maxmemoryPolicy, services.region
        note: render.yaml: to serve the app at shop.example.org, run `pontoon domain create shop.example.org`
    "#]],
    );
    let site = "
services:
  - type: web
    name: site
    env: static
    buildCommand: npm ci && npm run pages
    staticPublishPath: ./out
    headers: [{path: /*, name: X-Frame-Options, value: DENY}]
    routes: [{type: redirect, source: /old, destination: /new}, {type: rewrite, source: /*, destination: /index.html}]
";
    let files = [("render.yaml", site), ("package.json", "{}")];
    check(
        &files,
        expect![[r#"
        [build]
        command = "npm ci && npm run pages"

        [static]
        fallback = "index.html"
        root = "out"

        warning: render.yaml: not applied, so the app may be less protected here: services.headers; see `pontoon http auth` and `pontoon http`
        note: render.yaml: not used: services.routes
    "#]],
    );
    assert_eq!(plan(&files).settings.build_env["PONTOON_SITE"], "out");
}

#[test]
fn railway_and_nixpacks() {
    let nixpacks = r#"
        variables = { MODE = "live", NIXPACKS_NO_CACHE = "1" }
        start = { cmd = "replaced" }
        [phases]
        setup = { aptPkgs = ["...", "ffmpeg"], nixPkgs = ["...", "cowsay"] }
        install = { cmds = ["npm i -g corepack"] }
        build = { cmds = ["cd tools && ./generate", "..."] }
    "#;
    let railway = r#"{
      "$schema": "x", "build": {"builder": "NIXPACKS", "watchPatterns": ["src/**"]},
      "deploy": {"startCommand": "node app.js", "preDeployCommand": ["npm run migrate"], "healthcheckPath": "up",
                 "healthcheckTimeout": 300, "numReplicas": 2, "requiredMountPath": "/data", "restartPolicyType": "NEVER"}
    }"#;
    check(
        &[("railway.json", railway), ("nixpacks.toml", nixpacks), ("package.json", "{}")],
        expect![[r#"
        [build]
        command = "(cd tools && ./generate) && (npm run build --if-present)"
        packages = ["ffmpeg"]

        [deploy]
        release = "npm run migrate"

        [env]
        MODE = "live"

        [health]
        path = "/up"
        timeout = 300

        [processes]
        web = "node app.js"

        [scale]
        web = { count = 2 }

        [volumes]
        data = { path = "/data" }

        warning: nixpacks.toml: the commands of phases.install do not run, as Pontoon installs the packages itself; move others to phases.build
        warning: nixpacks.toml: Nix packages are not installed (cowsay); list those of Debian as aptPkgs
        note: nixpacks.toml: not used: variables.NIXPACKS_NO_CACHE
        note: railway.json: not used: build.watchPatterns, deploy.restartPolicyType
    "#]],
    );
    let job = "[deploy]\nstartCommand = 'python main.py'\ncronSchedule = '0 * * * *'";
    check(
        &[("railway.toml", job), PYTHON],
        expect![[r#"
        [cron]
        job = { command = "python main.py", schedule = "0 * * * *" }

        [processes]
        web = "python main.py"

        [scale]
        web = { count = 0 }

    "#]],
    );
}

#[test]
fn a_file_is_read_for_new_apps_without_settings_of_their_own() {
    let fly = ("fly.toml", "env = { MODE = 'live' }\nhttp_service = {}");
    let mode = |detected: &Detected| detected.settings.env.get("MODE").cloned();
    // `pontoon deploy` writes the name by itself.
    let named = plan(&[fly, PYTHON, ("pontoon.toml", "name = 'shop'")]);
    assert_eq!((mode(&named).as_deref(), named.because.as_str()), (Some("live"), "main.py, fly.toml"));

    let own = plan(&[fly, PYTHON, ("pontoon.toml", "[scale]\nweb = 2")]);
    assert!(mode(&own).is_none() && notes(&own).contains("fly.toml is not read, because there is a pontoon.toml"));
    let old = plan_with(&[("fly.toml", "not even TOML"), PYTHON], &deployed_before("python")).unwrap();
    assert!(notes(&old).contains("fly.toml is not read, because the app was deployed before"), "{}", notes(&old));

    let both = plan(&[fly, PYTHON, ("app.json", r#"{"env": {"MODE": "heroku"}}"#)]);
    assert!(mode(&both).as_deref() == Some("heroku") && notes(&both).contains("`pontoon import --from fly.toml`"));
    let expo = plan(&[fly, PYTHON, ("app.json", r#"{"name": "shop", "expo": {}}"#)]);
    assert_eq!((mode(&expo).as_deref(), notes(&expo).as_str()), (Some("live"), ""));
}

#[test]
fn what_cannot_be_followed_is_refused_with_its_file() {
    for (file, text, part) in [
        ("fly.toml", "a = 1\nPASSWORD = hunter2", "not valid TOML: line 2"),
        ("fly.toml", "[build]\nimage = 'nginx'", "--image nginx"),
        ("fly.toml", "[build]\nbuild-target = 'live'", "make live the last stage"),
        ("fly.toml", "[experimental]\ncmd = 'x'", "move that to [processes]"),
        ("fly.toml", "[mounts]\nsource = 'a'\ndestination = '/etc'", "reserved"),
        ("fly.toml", "[mounts]\nsource = 'a'", "mounts.destination needs a value"),
        ("fly.toml", "http_service = {}\n[processes]\na = 'x'\nb = 'y'", "none of the groups"),
        ("app.json", r#"{"env": {"A": "#, "not valid JSON"),
        ("app.json", r#"{"env": {"A": {"generator": "uuid"}}}"#, "only \"secret\""),
        ("app.json", r#"{"formation": {"worker": {"quantity": 1}}}"#, "The settings come from app.json"),
        ("app.json", r#"{"cron": [{"schedule": "often", "command": "x"}]}"#, "often"),
        ("render.yaml", "services: [{type: web, rootDir: api}, {type: web, rootDir: ui}]", "folders api, ui"),
        ("render.yaml", "services: [{type: web, name: a, runtime: elixir}]", "no runtime elixir"),
        ("render.yaml", "- a", "keys and values at the top"),
        ("railway.json", r#"{"deploy": {"numReplicas": -1}}"#, "deploy.numReplicas"),
        ("nixpacks.toml", "providers = ['zig']", "no runtime zig"),
    ] {
        let refusal = plan_with(&[(file, text), PYTHON], &History::default()).unwrap_err();
        assert!(refusal.contains(file) && refusal.contains(part) && !refusal.contains("hunter2"), "{text}: {refusal}");
    }
}

#[test]
fn unread_files_are_named_with_protection_and_scripts_first() {
    let files = ["index.html", "heroku.yml", ".profile", "admin/.htaccess", "Staticfile.auth"].map(|path| (path, ""));
    expect![[r#"
        warning: Staticfile.auth is for Cloud Foundry, and is not read; see `pontoon http auth` and `pontoon http`
        warning: the rules and passwords of admin/.htaccess are for Apache, and do not apply; see `pontoon http auth` and `pontoon http`
        warning: .profile does not run before the app starts, unlike on Heroku; begin the commands in the Procfile with `. ./.profile;`
        note: heroku.yml is for Heroku, and is not read; write its settings to pontoon.toml
    "#]].assert_eq(&notes(&plan(&files)));
    assert!(!notes(&plan(&[("index.php", ""), (".htaccess", "")])).contains("Apache"), "Apache serves PHP apps");
    assert_eq!(notes(&plan(&[DOCKERFILE, (".profile", "")])), "");
    let settings = ("shop/settings.py", "IS_HEROKU = \"DYNO\" in os.environ");
    assert!(notes(&plan(&[PYTHON, settings])).contains("shop/settings.py looks for Heroku's variable DYNO"));
    let settings = ("shop/settings.py", "NAME = os.environ.get('FLY_APP_NAME')");
    assert!(notes(&plan(&[PYTHON, settings])).contains("looks for Fly's variable FLY_APP_NAME"));
}

#[test]
fn hooks_and_assets_are_on_for_new_apps_and_a_choice_for_the_others() {
    let source = |manifest| {
        let package = r#"{"scripts": {"build": "vite build"}, "engines": {"node": "22"}}"#;
        [
            PYTHON,
            ("requirements.txt", ""),
            ("package.json", package),
            ("bin/post_compile", "#!/bin/sh"),
            ("pontoon.toml", manifest),
        ]
    };
    let steps = |detected: &Detected| {
        let node = detected.plan.variables().remove("PONTOON_NODE");
        format!("{:?} {node:?} {}", detected.settings.build_env, detected.notes.len())
    };
    let all = r#"{"PONTOON_HOOKS": "1"} Some("22") 0"#;
    assert_eq!(steps(&plan(&source(""))), all);
    assert_eq!(steps(&plan(&source("build = { hooks = false, assets = false }"))), "{} None 0");
    let old = |manifest| steps(&plan_with(&source(manifest), &deployed_before("python")).unwrap());
    assert_eq!((old("").as_str(), old("build = { hooks = true, assets = true }").as_str()), ("{} None 2", all));

    let refused = |files: Files| plan_with(files, &History::default()).unwrap_err();
    assert!(
        refused(&[PYTHON, ("bin/pre_compile", "#!/bin/sh\r\n")]).contains("bin/pre_compile has Windows line endings")
    );
    assert!(refused(&[DOCKERFILE, ("pontoon.toml", "build.command = 'make'")]).contains("with RUN"));
    let site = plan(&[("pages.md", ""), ("pontoon.toml", "build.command = './render'\nstatic.root = 'out'")]);
    assert_eq!((site.label().as_str(), site.settings.build_env["PONTOON_COMMAND"].as_str()), ("static", "./render"));
}

#[test]
fn a_plan_that_would_be_wrong_is_refused() {
    let worker = ("Procfile", "worker: work");
    let entrypoint = ("Dockerfile", "FROM debian\nEXPOSE 80\nENTRYPOINT [\"/boot.sh\"]");
    let lock = r#"{"packages": [{"require": {"php": ">=8.1 <8.2"}}]}"#;
    let tanstack = r#"{"dependencies": {"@tanstack/react-start": "1"}}"#;
    let nx = [("package.json", "{}"), ("nx.json", "{}"), ("apps/shop/project.json", "{}")];
    let cases: [(Files, &str); 8] = [
        (&[("project.clj", ""), ("Procfile", "web: java -jar a.jar")], "Clojure"),
        (&[("mix.exs", ""), ("package.json", r#"{"scripts": {"build": "x"}}"#)], "Elixir"),
        (&[worker, entrypoint, ("boot.sh", "#!/bin/sh\nexec serve")], "arguments of the ENTRYPOINT"),
        (&[worker, ("Dockerfile", "FROM debian\nENTRYPOINT serve")], "arguments of the ENTRYPOINT"),
        (&[("composer.json", "{}"), ("index.php", ""), ("composer.lock", lock)], "composer.lock needs php >=8.1 <8.2"),
        (&[PYTHON, (".python-version", "3.13"), ("uv.lock", "requires-python = \"==3.11.*\"")], "uv.lock needs python"),
        (&[("package.json", tanstack)], "unless it has Nitro"),
        (&nx, "none of apps/shop has a start script, so write the command that starts one"),
    ];
    for (files, part) in cases {
        let refusal = plan_with(files, &History::default()).unwrap_err();
        assert!(refusal.contains(part), "{files:?}: {refusal}");
    }
    assert_eq!(notes(&plan(&[worker, entrypoint, ("docker/boot.sh", "#!/bin/sh\nexec \"$@\"")])), "");
    assert!(notes(&plan_with(&[worker, entrypoint], &deployed_before("dockerfile")).unwrap()).contains("ENTRYPOINT"));
    assert!(plan_with(cases[0].0, &deployed_before("procfile")).is_ok(), "its program may be in the source");
}

#[test]
fn plans_follow_the_start_command_the_lock_file_and_the_framework() {
    let node = plan(&[("Procfile", "web: npm start"), ("requirements.txt", "mkdocs"), ("package.json", "{}")]);
    assert_eq!(node.label(), "node-24");
    let lock = r#"{"packages": [{"require": {"php": "^8.1"}}, {"require": {"php": "~8.1.0 || ~8.2.0"}}]}"#;
    assert_eq!(plan(&[("composer.json", "{}"), ("index.php", ""), ("composer.lock", lock)]).label(), "php-8.2");
    assert_eq!(plan(&[PYTHON, ("Pipfile.lock", "{\n \"python_version\": \"3.11\"\n")]).label(), "python-3.11");

    let made_elsewhere = plan(&[("requirements.txt", "fastapi"), ("main.py", "from shop import app")]);
    assert_eq!(web(&made_elsewhere), "uvicorn --host 0.0.0.0 --port $PORT main:app");
    let django = |packages| {
        let [wsgi, asgi] = ["shop/wsgi.py", "shop/asgi.py"].map(|path| (path, "application = make()"));
        web(&plan(&[("requirements.txt", packages), ("manage.py", ""), wsgi, asgi])).to_owned()
    };
    assert_eq!(django("django\nchannels\ndaphne"), "daphne --bind 0.0.0.0 --port $PORT shop.asgi:application");
    assert_eq!(django("django"), "gunicorn --bind 0.0.0.0:$PORT shop.wsgi:application");
    assert_eq!(web(&plan(&[("requirements.txt", "aiohttp"), ("app.py", "app = web.Application()")])), "python app.py");

    let astro =
        r#"{"scripts": {"start": "./migrate && node dist/server/entry.mjs"}, "dependencies": {"@astrojs/node": "9"}}"#;
    assert_eq!(
        web(&plan(&[("package.json", astro)])),
        format!("{}./migrate && HOST=0.0.0.0 node dist/server/entry.mjs", crate::plan::LOAD_HTTPS_SCRIPT)
    );
}

#[test]
fn a_disk_below_the_source_at_render_is_below_the_source_here_too() {
    let blueprint = "services:\n  - {type: web, name: shop, runtime: python, startCommand: serve, disk: {name: Uploads, mountPath: \
                     /opt/render/project/src/public/uploads/}}";
    let settings = crate::detect(&Inspection::from_files(&[("render.yaml", blueprint), PYTHON]), &Default::default())
        .unwrap()
        .settings;
    assert_eq!(settings.volumes["uploads"].path, "/opt/render/project/src/public/uploads");
    assert_eq!(settings.container.volume_mounts["/app/public/uploads"].volume, "uploads");
}

#[test]
fn an_inspection_keeps_the_file_of_each_format() {
    assert_eq!(super::FORMATS.map(|(file, _)| file), crate::inspect::read_files::PLATFORM_FILES);
}

#[test]
fn a_path_may_begin_at_the_top_of_the_source() {
    let image = ("other/Dockerfile", DOCKERFILE.1);
    let render = |keys: &str| format!("services: [{{type: web, name: a, rootDir: /, {keys}}}]");
    for path in ["/other/Dockerfile", "./other/Dockerfile", "/./other/Dockerfile"] {
        for (file, text) in [
            ("fly.toml", format!("build.dockerfile = '{path}'")),
            ("railway.toml", format!("build.dockerfilePath = '{path}'")),
            ("render.yaml", render(&format!("runtime: docker, dockerContext: /, dockerfilePath: {path}"))),
        ] {
            assert_eq!(plan(&[image, (file, &text)]).settings.build_env[Runtime::DOCKERFILE], image.0, "{text}");
        }
    }
    for file in [("render.yaml", &*render("runtime: static, staticPublishPath: /out")), ("Staticfile", "root: /out")] {
        assert_eq!(web(&plan(&[file, ("out/index.html", "")])), "/pontoon/serve-static out", "{file:?}");
    }
}

#[test]
fn a_runtime_in_pontoon_toml_keeps_the_rest_of_the_other_platforms_file() {
    let heroku = ("app.json", r#"{"stack": "container", "env": {"MODE": "live", "KEY": {"generator": "secret"}}}"#);
    let fly = ("fly.toml", "build.dockerfile = 'Dockerfile'\nhttp_service.internal_port = 80\nenv.MODE = 'live'");
    let runtime = ("pontoon.toml", "[build]\nruntime = 'python'\ncommand = 'make'");
    for file in [heroku, fly] {
        let detected = plan(&[file, runtime, PYTHON, DOCKERFILE]);
        assert!(detected.label().starts_with("python") && detected.settings.container.port.is_none(), "{file:?}");
        assert_eq!(detected.settings.env["MODE"], "live");
        assert_eq!(detected.effective[&pontoon_model::SettingKey::Build].to_string(), "make (pontoon.toml)");
    }
    let variables = |own, history: &History| {
        let detected = plan_with(&[heroku, own, PYTHON], history).unwrap();
        Vec::from_iter(detected.manifest.env.into_keys()).join(" ")
    };
    assert_eq!(variables(runtime, &History::default()), "KEY MODE");
    assert_eq!(variables(("pontoon.toml", "[scale]\nweb = 2"), &History::default()), "KEY");
    assert_eq!(variables(runtime, &History { ignores_declarations: true, ..History::default() }), "");
    // Its refusal advises to write a pontoon.toml.
    assert!(notes(&plan(&[("fly.toml", "not even TOML"), runtime, PYTHON])).contains("fly.toml is not read"));
}
