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
const BUILD_IMAGE: &str = "pontoon/build-python-3.13:1";
/// Those with which this machine reaches the package index.
const CERTIFICATES: &str = "--volume=/etc/ssl/certs/ca-certificates.crt:/etc/ssl/certs/ca-certificates.crt:ro";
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

/// A container without Pontoon.
struct Plain {
    id: String,
    address: SocketAddr,
    started: Instant,
}

impl Plain {
    /// With the image of the newest servo.
    fn run(cluster: &Cluster, command: &str) -> Result<Self> {
        let servo = containers(cluster.name(), &["status=running"])?.into_iter().next().context("no servo runs")?;
        Self::of_image(&docker(&["inspect", "--format", "{{.Image}}", &servo])?, command)
    }

    fn of_image(image: &str, command: &str) -> Result<Self> {
        let (address, started) = (free_ports(1)?[0], Instant::now());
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

/// Files of an app, by name.
type Files = Vec<(&'static str, String)>;

fn deploy(cluster: &Cluster, first_line: &str, others: &Files, strategy: &str) -> Result<()> {
    let (folder, main) = (tempfile::tempdir()?, format!("{first_line}{SERVER}"));
    let manifest =
        format!("name = \"shop\"\n[processes]\nweb = \"python main.py\"\n[deploy]\nstrategy = \"{strategy}\"\n");
    let mut files = vec![("main.py", main.as_str()), ("pontoon.toml", &manifest)];
    files.extend(others.iter().map(|(name, text)| (*name, text.as_str())));
    cluster.run_in(Some(&app::write(folder.path(), "shop", &files)?), &["deploy"])?.ok().map(drop)
}

/// A pyproject.toml with the packages, and the lock file that `tool` writes for it.
fn locked_by(tool: &str, lock: &'static str) -> Result<Files> {
    let (folder, packages) = (tempfile::tempdir()?, Vec::from_iter(PACKAGES.lines()));
    let project = format!(
        "[project]\nname = \"shop\"\nversion = \"1\"\nrequires-python = \">=3.13,<3.14\"\ndependencies = {packages:?}\n"
    );
    std::fs::write(folder.path().join("pyproject.toml"), &project)?;
    let script = format!(
        "cd /app && python3 -m venv /tmp/tool && /tmp/tool/bin/pip install --quiet {tool} && /tmp/tool/bin/{tool} lock"
    );
    let mount = format!("--volume={}:/app", folder.path().display());
    let run = ["run", "--rm", "--user=0", &mount, CERTIFICATES, "--env=UV_SYSTEM_CERTS=true"];
    let trust =
        ["PIP_CERT", "REQUESTS_CA_BUNDLE"].map(|name| format!("--env={name}=/etc/ssl/certs/ca-certificates.crt"));
    docker(&[&run[..], &[&trust[0], &trust[1], "--entrypoint=sh", BUILD_IMAGE, "-c", &script]].concat())?;
    Ok(vec![("pyproject.toml", project), (lock, std::fs::read_to_string(folder.path().join(lock))?)])
}

fn first_line(run: usize) -> String {
    format!("import django, numpy, PIL, boto3; PAGE = '{run}'")
}

pub(crate) fn dockerfile() -> Result<()> {
    let requirements = ("requirements.txt", PACKAGES.to_owned());
    let certificates = ("ca.crt", std::fs::read_to_string("/etc/ssl/certs/ca-certificates.crt")?);
    let dockerfile = format!(
        "FROM {BUILD_IMAGE}\nUSER 0\nWORKDIR /app\nCOPY requirements.txt ca.crt ./\n\
         RUN python3 -m venv .venv && .venv/bin/pip install --quiet --no-cache-dir --cert ca.crt -r requirements.txt\n\
         ENTRYPOINT []\nCOPY . .\n"
    );
    let files = vec![requirements, certificates, ("Dockerfile", dockerfile)];
    // Without pontoon.toml, so that neither build finds its last step in the cache of the other.
    let context = tempfile::tempdir()?;
    files.iter().try_for_each(|(name, text)| std::fs::write(context.path().join(name), text))?;
    let cluster = Cluster::start(Options::docker())?;
    // With the cluster's name, so that it is in no cache of an earlier measurement.
    let line = |run| format!("{} # {}", first_line(run), cluster.name());
    let (mut ours, mut plain, mut moved, mut images) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    // The first run fills the caches.
    for run in 0..=RUNS {
        let (stored, began) = (cluster.blob_bytes(), Instant::now());
        deploy(&cluster, &line(run), &files, "rolling")?;
        until_answers(cluster.listen[0], &run.to_string())?;
        ours.push(began.elapsed());
        cluster.until_containers(1)?;
        cluster.until_bundles_everywhere("shop")?;
        moved.push(cluster.blob_bytes().saturating_sub(stored) as f64 / 1e3);

        std::fs::write(context.path().join("main.py"), line(run) + SERVER)?;
        let began = Instant::now();
        let image = docker(&["build", "--quiet", &context.path().to_string_lossy()])?.trim().to_owned();
        let peer = Plain::of_image(&image, "python main.py")?;
        until_answers(peer.address, &run.to_string())?;
        plain.push(began.elapsed());
        images.push(image);
    }
    eprintln!("  bytes of the image: {}", docker(&["inspect", "--format", "{{.Size}}", &images[0]])?.trim());
    eprintln!("  {ours:.2?} beside {plain:.2?}");
    let (ours, plain) = (figure::median_seconds(&ours[1..]), figure::median_seconds(&plain[1..]));
    figure::print_beside("redeploy_dockerfile", ours, "s", "docker-build-and-run", plain);
    figure::print("redeploy_dockerfile_added", ours - plain, "s");
    figure::print("redeploy_dockerfile_stored", figure::median(moved.split_off(1)), "kB");
    images.iter().try_for_each(|image| docker(&["rmi", image]).map(drop))
}

pub(crate) fn one_line() -> Result<()> {
    one_line_with("redeploy", &vec![("requirements.txt", PACKAGES.to_owned())])?;
    one_line_with("redeploy_uv", &locked_by("uv", "uv.lock")?)?;
    one_line_with("redeploy_poetry", &locked_by("poetry", "poetry.lock")?)
}

fn one_line_with(name: &str, files: &Files) -> Result<()> {
    let cluster = Cluster::start(Options::docker())?;
    let deploy = |run: usize| deploy(&cluster, &first_line(run), files, "rolling");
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
    figure::print_beside(name, ours, "s", "docker-run", plain);
    figure::print(&format!("{name}_above_docker_run"), ours - plain, "s");
    figure::print(&format!("{name}_stored"), figure::median(moved), "kB");
    Ok(())
}

pub(crate) fn in_place() -> Result<()> {
    /// Stops the app after a while, and starts it again with another page.
    const RESTART: &str =
        "python main.py & sleep 2; sed -i 1s/=.*/=\\'again\\'/ main.py; kill $!; wait; python main.py";
    let cluster = Cluster::start(Options::docker())?;
    let deploy = |run: usize| {
        deploy(&cluster, &format!("PAGE = '{run}'"), &vec![("requirements.txt", String::new())], "in-place")
    };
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
