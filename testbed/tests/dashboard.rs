//! The dashboard, over HTTP and in a real browser.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::{Cluster, Options, app, http, skip};

/// A link that signs one browser in.
fn link(cluster: &Cluster) -> Result<String> {
    Ok(cluster.json(&["dashboard"])?["url"].as_str().context("no link")?.to_owned())
}

/// The Python that drives a browser.
fn driver() -> Result<PathBuf> {
    ensure!(Path::new("/usr/bin/chromium").exists(), "the package chromium is not installed");
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../hack/browser.sh");
    let output = Command::new(script).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().into())
}

#[test]
fn people_deploy_promote_and_go_back_with_a_keyboard_and_without_javascript() -> Result<()> {
    let python = match driver() {
        Ok(python) => python,
        Err(why) => {
            skip::browser_or_skip("the dashboard in a browser", Err(why));
            return Ok(());
        }
    };
    let cluster = Cluster::start(Options::process())?;
    let folder = tempfile::tempdir()?;
    let source = app::copy_of("procfile-hello", folder.path())?;
    let web = r#"web: [ -z "$BROKEN" ] || { echo "broken: $BROKEN"; exit 3; }; echo "greeting: $GREETING"; exec perl server.pl"#;
    std::fs::write(source.join("Procfile"), web)?;
    let axe = python.with_file_name("../axe.min.js");
    for (name, script) in [("with-script", "on"), ("without-script", "off")] {
        let test = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/dashboard.py");
        let mut visit = Command::new(&python);
        visit.arg(test).arg(link(&cluster)?).args([&axe, &source]).args([name, script]);
        let output = visit.output()?;
        ensure!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(())
}

#[test]
fn a_browser_has_a_terminal_in_a_servo() -> Result<()> {
    if skip::docker_or_skip("a terminal in a browser") { visit_with_docker("terminal") } else { Ok(()) }
}

#[test]
fn a_service_is_created_restored_and_destroyed_in_a_browser() -> Result<()> {
    if skip::root_or_skip("a service in a browser") { visit_with_docker("service") } else { Ok(()) }
}

#[test]
fn a_project_is_deployed_in_a_browser() -> Result<()> {
    if skip::root_or_skip("a project in a browser") { visit_with_docker("project") } else { Ok(()) }
}

#[test]
fn a_team_signs_in_with_a_browser_at_the_dashboards_address() -> Result<()> {
    let python = match driver() {
        Ok(python) => python,
        Err(why) => {
            skip::browser_or_skip("accounts in a browser", Err(why));
            return Ok(());
        }
    };
    if !skip::acme_or_skip("accounts in a browser") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let _pebble = super::acme::dashboard_on(&cluster, folder.path())?;
    let (http, tls) = (cluster.listen[0].port(), cluster.listen_tls[0].port());
    let (admin, ports) = (cluster.command(&[])?, pontoon_testbed::ports::free_ports(1)?);
    let mut visit = Command::new(&python);
    visit.arg("-B").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/accounts.py")).current_dir(folder.path());
    visit
        .envs(admin.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .env("SSL_CERT_FILE", folder.path().join("root.pem"));
    visit
        .arg(admin.get_program())
        .arg(python.with_file_name("../axe.min.js"))
        .args([http, tls, ports[0].port()].map(|port| port.to_string()));
    let output =
        visit.args(cluster.controllers.iter().filter_map(|one| one.pid()).map(|pid| pid.to_string())).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

fn visit_with_docker(what: &str) -> Result<()> {
    let python = match driver() {
        Ok(python) => python,
        Err(why) => {
            skip::browser_or_skip(&format!("a {what} in a browser"), Err(why));
            return Ok(());
        }
    };
    let cluster = Cluster::start(Options::docker())?;
    let source = app::example("procfile-hello");
    cluster.run(&["deploy", source.to_str().context("path")?])?.ok()?;
    let axe = python.with_file_name("../axe.min.js");
    let test = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/dashboard.py");
    let mut visit = Command::new(&python);
    visit.arg(test).arg(link(&cluster)?).args([&axe, &source]).args(["procfile-hello", what]);
    let output = visit.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[test]
fn a_link_is_good_for_one_session_and_forms_of_other_sites_for_nothing() -> Result<()> {
    let cluster = Cluster::start(Options::process())?;
    let link = link(&cluster)?;
    let (base, token) = link.split_once("/sign-in?token=").context("a link with a token")?;
    let host = base.split_once("://").context("a URL")?.1;
    let sign_in = |site: &str| {
        let body = format!("link={token}");
        http::send(|client| {
            let form =
                client.post(format!("{base}/sign-in")).header("content-type", "application/x-www-form-urlencoded");
            form.header("host", host).header("sec-fetch-site", site).body(body)
        })
    };
    let (status, page) = sign_in("cross-site")?;
    ensure!(status == 403 && page.contains("sent by another site"), "{status}: {page}");
    let (status, page) = sign_in("same-origin")?;
    ensure!(status < 400, "{status}: {page}");
    let (status, page) = sign_in("same-origin")?;
    ensure!(status == 401 && page.contains("was already used"), "{status}: {page}");
    // What is not for browsers stays as it was.
    let (status, body) = http::send(|client| client.get(format!("{base}/other")))?;
    ensure!(status == 401 && body.starts_with("{\"error\""), "{status}: {body}");
    Ok(())
}
