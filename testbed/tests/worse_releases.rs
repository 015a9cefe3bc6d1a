//! A release that is worse than the live one does not go live, or does not stay.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use pontoon_testbed::skip::{python_or_skip, root_or_skip};
use pontoon_testbed::{Cluster, Options, app};

/// Serves its own folder. `/broken` always fails, and the file `sick` makes `/orders` fail too.
const SERVER: &str = r#"
import http.server, os

class Shop(http.server.SimpleHTTPRequestHandler):
    def list_directory(self, _):
        print("there is no first page", flush=True)
        self.send_error(404)

    def do_GET(self):
        if self.path == "/broken" or (self.path == "/orders" and os.path.exists("sick")):
            print("an order has failed", flush=True)
            return self.send_error(500)
        if os.path.exists("unmigrated"):
            print("sqlite3.OperationalError: no such table: users", flush=True)
        return super().do_GET()

    def log_message(self, *_):
        pass

http.server.ThreadingHTTPServer(("0.0.0.0", int(os.environ["PORT"])), Shop).serve_forever()
"#;

fn source(folder: &Path) -> Result<PathBuf> {
    let files = [("Procfile", "web: python3 server.py\n"), ("requirements.txt", ""), ("server.py", SERVER)];
    let more =
        [("index.html", "welcome"), ("orders", "none"), ("pontoon.toml", "name = 'shop'\n[deploy]\nwatch = '20s'")];
    app::write(folder, "shop", &[files, more].concat())
}

fn has_all(text: &str, parts: &[&str]) -> Result<()> {
    ensure!(parts.iter().all(|part| text.contains(part)), "not all of {parts:?} are in: {text}");
    Ok(())
}

#[test]
fn one_without_its_first_page_or_with_a_public_dump_goes_live_only_by_force() -> Result<()> {
    if !python_or_skip("worse releases") || !root_or_skip("looking into containers") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let source = source(folder.path())?;
    let deploy = || cluster.run(&["deploy", &source.to_string_lossy()]);
    std::fs::write(source.join("users.sql"), "rows")?;
    has_all(&deploy()?.failed(1)?, &["v1 is not safe", "can download /users.sql", "SERVE_DOWNLOADS"])?;
    cluster.run(&["env", "set", "SERVE_DOWNLOADS=/users.sql", "--stage", "--app", "shop"])?.ok()?;
    deploy()?.ok()?;

    std::fs::remove_file(source.join("index.html"))?;
    let parts = ["v3 is worse than v2", "answers 404", "there is no first page", "deploy --retry --force --app shop"];
    has_all(&deploy()?.failed(1)?, &parts)?;
    ensure!(cluster.get(0, "shop.localhost", "/")? == (200, "welcome".into()));
    cluster.run(&["deploy", "--retry", "--force", "--app", "shop"])?.ok()?;
    ensure!(cluster.get(0, "shop.localhost", "/")?.0 == 404);
    deploy()?.ok()?;

    std::fs::write(source.join("unmigrated"), "")?;
    has_all(&deploy()?.failed(1)?, &["the table users is missing", "settings set release="])
}

#[test]
fn more_server_errors_roll_it_back_and_those_that_the_app_always_had_do_not() -> Result<()> {
    if !python_or_skip("worse releases") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let (source, is_done) = (source(folder.path())?, AtomicBool::new(false));
    let deploy = |more: &[&str]| cluster.run(&[&["deploy", &*source.to_string_lossy()], more].concat());
    deploy(&[])?.ok()?;
    let balancer = cluster.listen[0];
    let visiting = || {
        let paths = ["/", "/orders", "/wp-login.php", "/orders", "/broken"].into_iter().cycle();
        for path in paths.take_while(|_| !is_done.load(Ordering::Relaxed)) {
            let _ = pontoon_testbed::http::get(balancer, "shop.localhost", path);
            std::thread::sleep(Duration::from_millis(30));
        }
    };
    let deploying = || {
        deploy(&["--watch"])?.ok()?;
        std::fs::write(source.join("sick"), "")?;
        let parts = ["v2 goes live again", "were server errors", "an order has failed", "--force"];
        has_all(&deploy(&["--watch"])?.failed(1)?, &parts)
    };
    std::thread::scope(|scope| {
        scope.spawn(visiting);
        let deployed = deploying();
        is_done.store(true, Ordering::Relaxed);
        deployed
    })?;
    pontoon_testbed::until("the former release", pontoon_testbed::cluster::PATIENCE, || {
        ensure!(cluster.get(0, "shop.localhost", "/orders")?.0 == 200);
        Ok(())
    })
}

#[test]
fn a_new_leader_stops_one_that_has_replaced_the_live_servo() -> Result<()> {
    if !python_or_skip("worse releases") || !root_or_skip("volumes") {
        return Ok(());
    }
    let (mut cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let source = source(folder.path())?;
    std::fs::write(source.join("pontoon.toml"), "name = 'shop'\n[volumes]\ndata = { path = '/data' }")?;
    cluster.run(&["deploy", &source.to_string_lossy()])?.ok()?;
    std::fs::remove_file(source.join("index.html"))?;
    std::fs::write(source.join("server.py"), format!("import time\ntime.sleep(6)\n{SERVER}"))?;
    let leader = cluster.leader()?;
    let mut deploy = cluster.command(&["deploy", &source.to_string_lossy()])?;
    let deploying = std::thread::spawn(move || deploy.output());
    pontoon_testbed::until("the live servo to stop", pontoon_testbed::cluster::PATIENCE, || {
        let servos = cluster.json(&["ps", "--app", "shop"])?;
        ensure!(servos.as_array().is_some_and(|all| all.iter().all(|servo| servo["release"] == 2)), "{servos}");
        Ok(())
    })?;
    cluster.controllers[leader].kill()?;
    let deployed = deploying.join().map_err(|_| anyhow::anyhow!("the deploy has panicked"))??;
    has_all(&String::from_utf8_lossy(&deployed.stderr), &["v2 may be worse than v1", "answers 404"])?;
    cluster.until_serves("shop.localhost", "welcome")
}

#[test]
fn a_preview_is_refused_if_it_would_migrate_the_live_database_under_another_spelling() -> Result<()> {
    if !python_or_skip("previews") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let source = source(folder.path())?;
    std::fs::write(source.join("Procfile"), "web: python3 server.py\nrelease: true\n")?;
    let deploy = |more: &[&str]| cluster.run(&[&["deploy", &*source.to_string_lossy()], more].concat());
    deploy(&[])?.ok()?;
    cluster.run(&["env", "set", "DATABASE_URL=postgres://a:b@db.test:5432/shop", "--app", "shop"])?.ok()?;
    let preview = |url: &str| deploy(&["--preview", "--env", &format!("DATABASE_URL={url}")]);
    has_all(&preview("postgresql://a:b@db.test/shop?sslmode=disable")?.failed(1)?, &["live release's database"])?;
    has_all(&preview("postgres://a:b@db.test:5432/shop")?.stderr, &["release command was left out"])?;
    ensure!(!preview("postgres://a:b@db.test:5432/staging")?.stderr.contains("left out"));
    Ok(())
}
