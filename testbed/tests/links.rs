//! Internal names between real containers.

use std::net::TcpListener;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::{Cluster, Options, app, http, skip, until};

/// Answers `/HOST:PORT` with the page of that address, and `/` slowly with its own name.
const RELAY: &str = r#"
import http.server, os, time, urllib.request

class Relay(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            if self.path == "/":
                time.sleep(0.3)
                text = os.environ["PONTOON_APP"].encode()
            else:
                text = urllib.request.urlopen("http:/" + self.path, timeout=10).read()
        except OSError as error:
            text = f"failed: {error}".encode()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(text)

http.server.ThreadingHTTPServer(("0.0.0.0", 8080), Relay).serve_forever()
"#;

/// Deploys the relay on a host of its own.
fn deploy(cluster: &Cluster, folder: &Path, name: &str, agent: usize) -> Result<()> {
    let host = cluster.json(&["hosts"])?[agent]["name"].as_str().context("a host")?.to_owned();
    cluster.run(&["host", "label", &host, &format!("for={name}")])?.ok()?;
    let manifest = format!("name = \"{name}\"\n[placement]\nlabels = {{ for = \"{name}\" }}\n");
    let files = [
        ("Procfile", "web: python3 relay.py\n"),
        ("requirements.txt", ""),
        ("relay.py", RELAY),
        ("pontoon.toml", &manifest),
    ];
    cluster.run(&["deploy", &app::write(folder, name, &files)?.to_string_lossy()])?.ok().map(drop)
}

#[test]
fn a_link_works_through_restarts_without_controllers_and_behind_a_firewall() -> Result<()> {
    if !skip::root_or_skip("links") {
        return Ok(());
    }
    let (mut cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    deploy(&cluster, folder.path(), "front", 0)?;
    deploy(&cluster, folder.path(), "api", 1)?;
    let balancer = cluster.listen[0];
    let gets = move |address: &str, wanted: &str| {
        let (_, text) = http::get(balancer, "front.localhost", &format!("/{address}:8080"))?;
        ensure!(text.starts_with(wanted), "{address}: {text}");
        Ok(())
    };
    gets("web.internal", "front")?;
    cluster.run(&["link", "add", "api", "--app", "front"])?.ok()?;
    gets("api", "api")?;

    // The server dies at SIGTERM, so only a drain saves its requests.
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let asking = scope.spawn(|| {
            std::iter::repeat(())
                .take_while(|()| !is_done.load(Ordering::Relaxed))
                .try_for_each(|()| gets("api.internal", "api"))
        });
        let restarted = cluster
            .run(&["restart", "--app", "api"])
            .and_then(|output| output.ok())
            .and_then(|_| cluster.until_containers(2));
        is_done.store(true, Ordering::Relaxed);
        restarted.and(asking.join().expect("it does not panic"))
    })?;

    cluster.controllers.iter_mut().try_for_each(|controller| controller.kill())?;
    cluster.agents[0].kill()?;
    cluster.agents[0].restart()?;
    until("the link to work without controllers", PATIENCE, || gets("api", "api"))?;
    cluster.controllers.iter_mut().try_for_each(|controller| controller.restart())?;

    // Its port is taken, so the other agent can only be reached through a controller.
    let (taken, config) = (TcpListener::bind("127.0.0.1:0")?, cluster.agent_config(1).to_owned());
    let others = fs::read_to_string(&config)?.replace("neighbour_port", "# neighbour_port");
    fs::write(&config, format!("neighbour_port = {}\n{others}", taken.local_addr()?.port()))?;
    cluster.agents[1].kill()?;
    cluster.agents[1].restart()?;
    until("the link to work through a controller", PATIENCE, || gets("api", "api"))?;
    ensure!(cluster.agents[1].log().contains("set another `neighbour_port`"));

    cluster.run(&["link", "remove", "api", "--app", "front"])?.ok()?;
    until("the link to be gone", PATIENCE, || gets("api", "failed"))
}
