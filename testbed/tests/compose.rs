//! A compose file in real containers.

mod dialects;
mod dumps;
mod group;

use std::fs;

use anyhow::{Result, ensure};
use pontoon_testbed::{Cluster, Options, app, skip};

const COMPOSE: &str = r#"
services:
  site:
    build: { context: site, args: { PAINT: green } }
    ports: ["8000:3000"]
    environment: { GREETING: "${GREETING}", PAINT: only-for-the-servo }
    secrets: [token]
    volumes: ["./motto:/etc/motto:ro"]
    depends_on:
      seed: { condition: service_completed_successfully }
  seed:
    image: pontoon/run-python-3.13:1
    command: python3 -c "import urllib.request as r; r.urlopen('http://file_store:9000/note')"
    depends_on: [file_store]
  file_store:
    image: pontoon/run-python-3.13:1
    user: root
    working_dir: /srv
    command: [sh, -c, "sleep 2; exec python3 -m http.server 9000"]
    volumes: ["./files:/srv"]
    healthcheck:
      test: python3 -c "import socket; socket.create_connection(('127.0.0.1', 9000))"
    labels: [unused]
  once:
    image: pontoon/run-python-3.13:1
    command: "true"
secrets:
  token: { file: token }
"#;

const DOCKERFILE: &str =
    "FROM pontoon/run-python-3.13:1\nARG PAINT=red\nENV COLOUR=$PAINT\nCOPY app.py /\nCMD [\"python3\", \"/app.py\"]\n";

const SITE: &str = r#"
import http.server, os, urllib.request

class Site(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        note = urllib.request.urlopen("http://file_store:9000/note").read().decode()
        files = [open(path).read() for path in ["/etc/motto", "/run/secrets/token"]]
        self.send_response(200)
        self.end_headers()
        self.wfile.write(" ".join([os.environ["GREETING"], os.environ["COLOUR"], *files, note]).encode())

http.server.HTTPServer(("0.0.0.0", 3000), Site).serve_forever()
"#;

#[test]
fn the_apps_of_a_compose_file_find_each_other_and_keep_their_data() -> Result<()> {
    if !skip::root_or_skip("compose files") {
        return Ok(());
    }
    let (cluster, place) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let files = [("compose.yaml", COMPOSE), (".env", "GREETING=hello"), ("motto", "afloat"), ("token", "secret")];
    let folder = app::write(place.path(), "home", &files)?;
    app::write(&folder, "site", &[("Dockerfile", DOCKERFILE), ("app.py", SITE), ("Procfile", "web: false")])?;
    app::write(&folder, "files", &[("note", "seeded")])?;
    let deploy = |file: &str| cluster.run_in(Some(&folder), &["deploy", file]);

    fs::write(folder.join("root.yaml"), COMPOSE.replace("./files:", "/:"))?;
    let refused = deploy("root.yaml")?.failed(1)?;
    ensure!(refused.contains("pontoon project grant home file_store --host"), "{refused}");
    ensure!(cluster.json(&["app", "list"])?.as_array().is_some_and(Vec::is_empty));

    let first = deploy("compose.yaml")?;
    ensure!(first.stderr.contains("ignored in services.file_store: labels"), "{}", first.stderr);
    first.ok()?;
    let project = cluster.json(&["project", "show", "home"])?;
    ensure!(project["services"][1]["name"] == "once" && project["services"][1]["completed"] == true, "{project}");
    cluster.until_serves("home-site.localhost", "hello green afloat secret seeded")?;
    ensure!(cluster.get(0, "home-file-store.localhost", "/note")?.0 == 503, "a service without ports is private");
    let verdicts = cluster.run(&["status", "--sites"])?.ok()?;
    ensure!(verdicts.contains("\nhome does not survive") && verdicts.contains("`pontoon protect home`"), "{verdicts}");

    cluster.run(&["exec", "--app", "home-file-store", "printf written >/srv/note"])?.ok()?;
    cluster.run(&["restart", "--app", "home-file-store"])?.ok()?;
    fs::write(folder.join(".env"), "GREETING=ahoy")?;
    let second = deploy("compose.yaml")?;
    ensure!(second.stderr.contains("file_store is unchanged"), "{}", second.stderr);
    second.ok()?;
    cluster.until_serves("home-site.localhost", "ahoy green afloat secret written")?;

    // A failed deploy leaves the variables and the scale as they were.
    let variables = || cluster.json(&["env", "list", "--show", "--app", "home-site"]);
    let scale = || cluster.json(&["scale", "--app", "home-site"]);
    let (before, scale_before) = (variables()?, scale()?);
    let resized = COMPOSE.replace("\n  site:\n", "\n  site:\n    mem_limit: 96m\n");
    ensure!(resized != COMPOSE);
    fs::write(folder.join("compose.yaml"), resized)?;
    fs::write(folder.join(".env"), "GREETING=broken")?;
    fs::write(folder.join("site/Dockerfile"), format!("{DOCKERFILE}RUN false\n"))?;
    deploy("compose.yaml")?.failed(1)?;
    ensure!(scale()? == scale_before);
    ensure!(variables()? == before && before.to_string().contains("ahoy"), "{before}");

    let broken = "services: { worker: { image: pontoon/run-python-3.13:1, command: no-such-program } }";
    fs::write(folder.join("broken.yaml"), broken)?;
    let failed = deploy("broken.yaml")?.failed(1)?;
    ensure!(failed.contains("code 127") && failed.contains("no-such-program"), "{failed}");

    // A public service becomes private only on purpose, and its return to a port is checked like any deploy.
    let site = |rest: &str| {
        fs::write(
            folder.join("site.yaml"),
            format!("services: {{ site: {{ image: pontoon/run-python-3.13:1, {rest} }} }}"),
        )?;
        deploy("site.yaml")
    };
    let refused = site("command: 'true'")?.failed(1)?;
    ensure!(refused.contains("has no web process"), "{refused}");
    cluster.run(&["scale", "web=0", "--app", "home-site"])?.ok()?;
    site("command: 'true'")?.ok()?;
    let failed = site("command: 'false', ports: ['8000:3000']")?.failed(1)?;
    ensure!(failed.contains("exited with code 1"), "{failed}");
    Ok(())
}
