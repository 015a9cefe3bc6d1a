//! A one-line change of an app with large dependencies, and the gap of an in-place deploy.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::docker::{containers, docker};
use pontoon_testbed::ports::free_ports;
use pontoon_testbed::{Cluster, Options, app, http};

use crate::figure::{self, RUNS};

const HOST: &str = "shop.localhost";
const PATIENCE: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(2);
const PACKAGES: &str = "django\nnumpy\npillow\nboto3\nlxml\ncryptography\npsycopg2-binary\n";
const SERVER: &str = r#"
import http.server
class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(PAGE.encode())
    def log_message(self, *_): pass
http.server.HTTPServer(("", 8080), Page).serve_forever()
"#;

/// Asks until the answer is `page`. Returns the longest time between two answers.
fn until_answers(address: SocketAddr, page: &str) -> Result<Duration> {
    let (began, mut last, mut longest) = (Instant::now(), Instant::now(), Duration::ZERO);
    loop {
        if let Ok((200, body)) = http::get(address, HOST, "/") {
            longest = longest.max(std::mem::replace(&mut last, Instant::now()).elapsed());
            if body == page {
                return Ok(longest);
            }
        }
        ensure!(began.elapsed() < PATIENCE, "{address} does not answer {page}");
        thread::sleep(POLL);
    }
}

/// The image of the newest servo in a plain container.
struct Plain {
    id: String,
    address: SocketAddr,
    started: Instant,
}

impl Plain {
    fn run(cluster: &Cluster, command: &str) -> Result<Self> {
        let servo = containers(cluster.name(), &["status=running"])?.into_iter().next().context("no servo runs")?;
        let (image, address) = (docker(&["inspect", "--format", "{{.Image}}", &servo])?, free_ports(1)?[0]);
        let started = Instant::now();
        let id =
            docker(&["run", "--detach", "--publish", &format!("{address}:8080"), image.trim(), "bash", "-c", command])?;
        Ok(Self { id: id.trim().to_owned(), address, started })
    }
}

impl Drop for Plain {
    fn drop(&mut self) {
        // A container that is left shows in `docker ps`.
        let _ = docker(&["rm", "--force", &self.id]);
    }
}

fn deploy(cluster: &Cluster, first_line: &str, requirements: &str, strategy: &str) -> Result<()> {
    let (folder, main) = (tempfile::tempdir()?, format!("{first_line}{SERVER}"));
    let manifest =
        format!("name = \"shop\"\n[processes]\nweb = \"python main.py\"\n[deploy]\nstrategy = \"{strategy}\"\n");
    let files = [("main.py", main.as_str()), ("requirements.txt", requirements), ("pontoon.toml", &manifest)];
    cluster.run_in(Some(&app::write(folder.path(), "shop", &files)?), &["deploy"])?.ok().map(drop)
}

pub(crate) fn one_line() -> Result<()> {
    let cluster = Cluster::start(Options::docker())?;
    let deploy = |run: usize| {
        deploy(&cluster, &format!("import django, numpy, PIL, boto3; PAGE = '{run}'"), PACKAGES, "rolling")
    };
    deploy(0)?;
    let (mut ours, mut plain, mut moved) = (Vec::new(), Vec::new(), Vec::new());
    for run in 1..=RUNS {
        cluster.until_bundles_everywhere("shop")?;
        let (stored, began) = (cluster.blob_bytes(), Instant::now());
        deploy(run)?;
        until_answers(cluster.listen[0], &run.to_string())?;
        ours.push(began.elapsed());
        cluster.until_containers(1)?;
        moved.push(cluster.blob_bytes().saturating_sub(stored) as f64 / 1e3);
        let peer = Plain::run(&cluster, "python main.py")?;
        until_answers(peer.address, &run.to_string())?;
        plain.push(peer.started.elapsed());
        if run == RUNS {
            eprintln!("  MiB of dependencies: {}", docker(&["exec", &peer.id, "du", "-sm", ".venv"])?.trim());
        }
    }
    eprintln!("  {ours:.2?} beside {plain:.2?}");
    let (ours, plain) = (figure::median_seconds(&ours), figure::median_seconds(&plain));
    figure::print_beside("redeploy", ours, "s", "docker-run", plain);
    figure::print("redeploy_above_docker_run", ours - plain, "s");
    figure::print("redeploy_stored", figure::median(moved), "kB");
    Ok(())
}

pub(crate) fn in_place() -> Result<()> {
    /// Stops the app after a while, and starts it again with another page.
    const RESTART: &str =
        "python main.py & sleep 2; sed -i 1s/=.*/=\\'again\\'/ main.py; kill $!; wait; python main.py";
    let cluster = Cluster::start(Options::docker())?;
    let deploy = |run: usize| deploy(&cluster, &format!("PAGE = '{run}'"), "", "in-place");
    deploy(0)?;
    let (mut ours, mut own) = (Vec::new(), Vec::new());
    for run in 1..=RUNS {
        let balancer = cluster.listen[0];
        let client = thread::spawn(move || until_answers(balancer, &run.to_string()));
        deploy(run)?;
        ours.push(client.join().ok().context("the client has panicked")??);
        cluster.until_containers(1)?;
        let peer = Plain::run(&cluster, RESTART)?;
        until_answers(peer.address, &run.to_string())?;
        own.push(until_answers(peer.address, "again")?);
    }
    eprintln!("  {ours:.0?} beside {own:.0?}");
    let (ours, own) = (figure::median_seconds(&ours) * 1e3, figure::median_seconds(&own) * 1e3);
    figure::print_beside("in_place_gap", ours, "ms", "stop-and-start", own);
    figure::print("in_place_added", ours - own, "ms");
    Ok(())
}
