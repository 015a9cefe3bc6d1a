//! A repository for Coolify or Dokploy, in real containers.

use anyhow::{Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::{Cluster, Options, app, skip, until};

const FILE: &str = "docker-compose.dokploy.yml";
const COMPOSE: &str = r#"
services:
  web:
    build: .
    env_file: .env
    labels:
      - traefik.http.routers.web.rule=Host(`${DOMAIN}`)
      - traefik.http.services.web.loadbalancer.server.port=3000
  api:
    build: .
    environment: { APP_URL: api }
    labels:
      - traefik.http.routers.api.rule=Host(`${DOMAIN}`) && PathPrefix(`/api`)
      - traefik.http.routers.api.middlewares=strip
      - traefik.http.routers.api.service=api
      - traefik.http.middlewares.strip.stripprefix.prefixes=/api
      - traefik.http.services.api.loadbalancer.server.port=3000
      - traefik.http.routers.console.rule=Host(`console.example.org`)
      - traefik.http.routers.console.service=console
      - traefik.http.services.console.loadbalancer.server.port=3001
  admin:
    build: .
    ports: [3000]
    labels: ["traefik.http.middlewares.staff.basicauth.users=ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="]
"#;

const DOCKERFILE: &str = "FROM pontoon/run-python-3.13:1\nCOPY app.py /\nCMD [\"python3\", \"/app.py\"]\n";

const APP: &str = r#"
import http.server, os, threading

class Echo(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        secret = len(os.environ.get("JWT_SECRET", ""))
        self.wfile.write(f"{self.server.server_port} {self.path} {os.environ.get('APP_URL')} {secret}".encode())

for port in [3001, 3000]:
    threading.Thread(target=http.server.ThreadingHTTPServer(("0.0.0.0", port), Echo).serve_forever).start()
threading.Event().wait()
"#;

#[test]
fn a_repository_for_dokploy_gets_its_routes_password_and_secrets_and_no_namesake_takes_it_over() -> Result<()> {
    if !skip::root_or_skip("compose files") {
        return Ok(());
    }
    let cluster = Cluster::start(Options::docker())?;
    let example = "APP_URL=http://localhost:3000\nJWT_SECRET=\n";
    let files = [(FILE, COMPOSE), (".env.example", example), ("Dockerfile", DOCKERFILE), ("app.py", APP)];
    let places = [tempfile::tempdir()?, tempfile::tempdir()?];
    let repository = |place: &tempfile::TempDir| {
        let folder = app::write(place.path(), "home", &files)?;
        // With it, the folder would be one app.
        std::fs::remove_file(folder.join("pontoon.toml"))?;
        anyhow::Ok(folder)
    };
    let folder = repository(&places[0])?;
    let first = cluster.run_in(Some(&folder), &["deploy", "--yes"])?;
    ensure!(first.stderr.contains("(with the password of ann)"), "{}", first.stderr);
    first.ok()?;

    let answers = |host: &str, path: &str, start: &str, end: &str| {
        until(host, PATIENCE, || {
            let (status, text) = cluster.get(0, host, path)?;
            ensure!(status == 200 && text.starts_with(start) && text.ends_with(end), "{status} {text}");
            Ok(())
        })
    };
    answers("home-web.localhost", "/a", "3000 /a http://home-web.localhost", " 64")?;
    answers("home-web.localhost", "/api/a?b", "3000 /a?b api", " 0")?;
    answers("home-api.localhost", "/a", "3001 /a api", " 0")?;
    ensure!(cluster.get(0, "home-admin.localhost", "/")?.0 == 401);

    // A script needs neither the file's name nor --yes again.
    let again = cluster.run_in(Some(&folder), &["deploy", "--private", "admin"])?;
    ensure!(again.stderr.contains("web is unchanged"), "{}", again.stderr);
    again.ok()?;
    cluster.run(&["restart", "--app", "home-api"])?.ok()?;
    answers("home-api.localhost", "/b", "3001 /b api", " 0")?;
    answers("home-web.localhost", "/api/b", "3000 /b api", " 0")?;
    ensure!(cluster.json(&["project", "show", "home"])?["services"][0]["url"].is_null());

    let namesake = repository(&places[1])?;
    for words in [&["deploy", "--yes"][..], &["deploy", FILE]] {
        let refused = cluster.run_in(Some(&namesake), words)?.failed(1)?;
        ensure!(refused.contains("was not deployed from this folder"), "{refused}");
    }
    Ok(())
}
