//! Apps whose base image is renewed, in real containers.

use std::time::Duration;

use anyhow::{Result, ensure};
use pontoon_model::Runtime;
use pontoon_testbed::docker::docker;
use pontoon_testbed::skip::python_or_skip;
use pontoon_testbed::{Cluster, Options, app, until};

/// The agent's report, the leader's next look, and the watch of the app before.
const PATIENCE: Duration = Duration::from_secs(150);
const SERVER: &str = r#"
import http.server, os

class Week(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(os.environ["WEEK"].encode())

http.server.HTTPServer(("0.0.0.0", int(os.environ["PORT"])), Week).serve_forever()
"#;

/// A run image that no other test uses. It is removed when this is dropped.
struct OwnImage {
    name: String,
    versions: Vec<String>,
}

impl OwnImage {
    /// Puts another image under its name, as a renewal does.
    fn renew(&mut self, week: &str) -> Result<()> {
        let container = docker(&["create", &Runtime::new("python-3.13", &[]).run_image(), "true"])?;
        let committed = docker(&["commit", "--change", &format!("ENV WEEK={week}"), container.trim(), &self.name]);
        docker(&["rm", container.trim()])?;
        self.versions.push(committed?.trim().to_owned());
        Ok(())
    }
}

impl Drop for OwnImage {
    fn drop(&mut self) {
        for version in &self.versions {
            let _ = docker(&["image", "rm", "--force", version]);
        }
    }
}

#[test]
fn apps_move_to_a_renewed_base_image_and_go_back_if_they_fail_on_it() -> Result<()> {
    if !python_or_skip("renewed base images") {
        return Ok(());
    }
    let label = std::process::id().to_string();
    let runtime = Runtime::new("procfile-13", &["python3".into()]).refreshed(Some(&label));
    let mut image = OwnImage { name: runtime.run_image(), versions: Vec::new() };
    image.renew("first")?;
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let build = format!("[build]\nruntime = \"procfile-13\"\npackages = [\"python3\"]\nrefresh = \"{label}\"\n");
    for (name, command, more) in [
        ("pair", "python3 server.py", "[scale]\nweb = { count = 2 }\n"),
        ("picky", "test $WEEK = first && python3 server.py", "[volumes]\ndata = { path = \"/data\" }\n"),
    ] {
        let manifest = format!("name = \"{name}\"\n{build}[deploy]\nwatch = \"2s\"\n{more}");
        let files = [("Procfile", &*format!("web: {command}\n")), ("server.py", SERVER), ("pontoon.toml", &manifest)];
        cluster.run(&["deploy", &app::write(folder.path(), name, &files)?.to_string_lossy()])?.ok()?;
    }
    // It is only open on a leap day.
    cluster.run(&["maintenance-window", "set", "0 4 29 2 *"])?.ok()?;

    image.renew("second")?;
    let answers = |app: &str, week: &str| {
        let answer = cluster.get(0, &format!("{app}.localhost"), "/")?;
        ensure!(answer == (200, week.to_owned()), "{app} answers {answer:?}");
        Ok(())
    };
    until("the app with two servos to move", PATIENCE, || answers("pair", "second"))?;
    let deployments = |app| cluster.run(&["deployment", "list", "--app", app])?.ok();
    ensure!(!deployments("picky")?.contains("for its base image"), "it has moved outside the window");

    ensure!(cluster.run(&["maintenance-window", "set", "* * * * *"])?.ok()?.contains("open now"));
    until("the other one to fail", PATIENCE, || {
        let listed = deployments("picky")?;
        ensure!(listed.lines().any(|line| line.contains("failed") && line.contains("for its base image")), "{listed}");
        Ok(())
    })?;
    until("its servo to return on the previous image", PATIENCE, || answers("picky", "first"))?;
    cluster.until_problem("has failed on a renewed base image")
}
