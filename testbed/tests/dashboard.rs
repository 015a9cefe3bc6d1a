//! The dashboard, over HTTP and in a real browser.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::gitea::Gitea;
use pontoon_testbed::{Cluster, Options, app, http, skip, until};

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

fn driver_or_skip(what: &str) -> Option<PathBuf> {
    driver().map_err(|why| skip::browser_or_skip(what, Err(why))).ok()
}

/// Runs a journey of `dashboard.py` in a new cluster.
fn visit(options: Options, journey: &str) -> Result<()> {
    let Some(python) = driver_or_skip("the dashboard in a browser") else { return Ok(()) };
    let (mut cluster, folder) = (Cluster::start(options)?, tempfile::tempdir()?);
    if ["sources", "settings"].contains(&journey) {
        cluster.configure_controllers("source_networks = [\"127.0.0.1\"]\ndefault_catalogues = {}")?;
    }
    let source = app::copy_of("procfile-hello", folder.path())?;
    let web = r#"web: [ -z "$BROKEN" ] || { echo "broken: ${BROKEN#-}"; exit 3; }; sleep ${SLOW:-0}; printf 'greeting: \033[32m%s\n' "$GREETING"; exec perl server.pl"#;
    std::fs::write(source.join("Procfile"), web)?;
    std::fs::write(source.join("pontoon.toml"), "[env]\nGREETING = { required = true }")?;
    run(&python, &cluster, &source, journey)
}

/// Runs a file of this folder. Python keeps what it has compiled beside its environment, and not in the repository.
fn script(python: &Path, name: &str) -> Command {
    let mut command = Command::new(python);
    command.env("PYTHONPYCACHEPREFIX", python.with_file_name("../compiled"));
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(name));
    command
}

/// The journey's files go beside `source`.
fn run(python: &Path, cluster: &Cluster, source: &Path, journey: &str) -> Result<()> {
    let mut visit = script(python, "dashboard.py");
    visit.current_dir(source.with_file_name(""));
    visit.arg(link(cluster)?).arg(python.with_file_name("../axe.min.js")).arg(source).arg(journey);
    let output =
        visit.args(cluster.controllers.iter().filter_map(|one| one.pid()).map(|pid| pid.to_string())).output()?;
    ensure!(output.status.success(), "{journey}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

fn visit_as_root(journey: &str) -> Result<()> {
    if skip::root_or_skip("volumes in a browser") { visit(Options::docker(), journey) } else { Ok(()) }
}

#[test]
fn people_deploy_promote_and_go_back_with_a_keyboard_and_without_javascript() -> Result<()> {
    // Side by side, as each mostly waits for its deploys.
    std::thread::scope(|scope| {
        let with_script = scope.spawn(|| visit(Options::process(), "with-script"));
        visit(Options::process(), "without-script").and(with_script.join().unwrap())
    })
}

#[test]
fn every_page_is_accessible_in_a_browser_and_keeps_its_input_when_controllers_die() -> Result<()> {
    visit(Options::process(), "settings")
}

#[test]
fn a_browser_has_a_terminal_in_a_servo() -> Result<()> {
    if skip::docker_or_skip("a terminal in a browser") { visit(Options::docker(), "terminal") } else { Ok(()) }
}

#[test]
fn an_empty_cluster_gets_an_app_with_a_database_by_keyboard() -> Result<()> {
    visit_as_root("first-day")
}

#[test]
fn a_service_is_created_restored_and_destroyed_in_a_browser() -> Result<()> {
    visit_as_root("service")
}

#[test]
fn a_cancelled_upload_replaces_nothing_and_a_downloaded_snapshot_can_be_imported() -> Result<()> {
    let what = "uploads in a browser";
    let Some(python) = driver_or_skip(what).filter(|_| skip::root_or_skip(what)) else { return Ok(()) };
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let sql = |query| cluster.run(&["db", "connect", "db", "--", "-Atc", query])?.ok();
    let in_app = |command| cluster.run(&["exec", "--app", "files", command])?.ok();
    cluster.run(&["db", "create", "postgres", "db"])?.ok()?;
    sql("CREATE TABLE kept AS SELECT 42")?;
    let source = app::copy_of("procfile-hello", folder.path())?;
    std::fs::write(source.join("pontoon.toml"), "[volumes]\ndata = { path = \"/data\" }")?;
    cluster.run(&["app", "create", "files"])?.ok()?;
    cluster.run(&["deploy", &source.to_string_lossy(), "--app", "files"])?.ok()?;
    in_app("mkdir /data/photos && echo kept >/data/photos/a")?;
    run(&python, &cluster, &source, "uploads")?;
    ensure!(sql("TABLE kept")?.trim() == "42");
    until("the app to have its files", Duration::from_secs(60), || {
        let files = in_app("grep -r '' /data")?;
        ensure!(files.trim() == "/data/photos/a:kept", "{files}");
        Ok(())
    })
}

#[test]
fn a_restore_across_an_upgrade_names_the_version_in_a_browser() -> Result<()> {
    let what = "an older version in a browser";
    let Some(python) = driver_or_skip(what).filter(|_| skip::root_or_skip(what)) else { return Ok(()) };
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    for command in ["db create postgres db", "db backup db", "db upgrade db --version 18"] {
        cluster.run(&Vec::from_iter(command.split(' ')))?.ok()?;
    }
    run(&python, &cluster, &folder.path().join("none"), "older-version")
}

#[test]
fn databases_of_a_lost_host_come_back_in_a_browser_with_their_last_writes() -> Result<()> {
    let what = "recovery in a browser";
    let Some(python) = driver_or_skip(what).filter(|_| skip::root_or_skip(what)) else { return Ok(()) };
    let (mut cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let source = folder.path().join("none");
    let sql = |cluster: &Cluster, name, query| cluster.run(&["db", "connect", name, "--", "-Atc", query])?.ok();
    let host = cluster.json(&["host", "list"])?[0]["name"].as_str().context("a host")?.to_owned();
    for name in ["single", "paired"] {
        cluster.run(&["db", "create", "postgres", name, "--host", &host])?.ok()?;
        cluster.run(&["db", "backup", name])?.ok()?;
        sql(&cluster, name, "CREATE TABLE kept AS SELECT 42")?;
    }
    let written = pontoon_kit::clock::unix_millis();
    run(&python, &cluster, &source, "standby")?;
    until("the write to be archived", Duration::from_secs(120), || {
        sql(&cluster, "single", "INSERT INTO kept VALUES (1)")?;
        let ranges = cluster.json(&["volume", "show", "--app", "single"])?["restorable"].take();
        ensure!(
            ranges.as_array().into_iter().flatten().any(|range| range["until"].as_u64() > Some(written)),
            "{ranges}"
        );
        Ok(())
    })?;
    cluster.run(&["db", "create", "valkey", "bare", "--host", &host])?.ok()?;
    crate::services::lose_host_of(&mut cluster, "single")?;
    run(&python, &cluster, &source, "lost-host")?;
    for name in ["single", "paired-standby"] {
        ensure!(sql(&cluster, name, "SELECT * FROM kept")?.contains("42"), "{name}");
    }
    ensure!(
        cluster.json(&["volume", "show", "--app", "bare"])?["volumes"][0]["host"]
            .as_str()
            .is_some_and(|now| now != host)
    );
    Ok(())
}

#[test]
fn each_kind_of_source_is_deployed_in_a_browser() -> Result<()> {
    visit_as_root("sources")
}

#[test]
fn a_private_repository_is_picked_from_a_list_in_a_browser() -> Result<()> {
    let Some(python) = driver_or_skip("a list of repositories") else { return Ok(()) };
    if !skip::gitea_or_skip("a list of repositories") {
        return Ok(());
    }
    let (mut cluster, gitea, folder) = (Cluster::start(Options::process())?, Gitea::start()?, tempfile::tempdir()?);
    cluster.configure_controllers("source_networks = [\"127.0.0.1\"]\ndefault_catalogues = {}")?;
    for name in ["blog", "shop"] {
        gitea.send("owner", "POST", "/user/repos", &serde_json::json!({ "name": name, "private": true }))?;
    }
    let forge = [format!("http://{}", gitea.web), gitea.token.clone(), gitea.push_url("owner", "owner/shop")];
    std::fs::write(folder.path().join("forge"), forge.join(" "))?;
    run(&python, &cluster, &app::copy_of("procfile-hello", folder.path())?, "picked")
}

#[test]
fn a_team_signs_in_with_a_browser_at_the_dashboards_address() -> Result<()> {
    let Some(python) = driver_or_skip("accounts in a browser") else { return Ok(()) };
    if !skip::acme_or_skip("accounts in a browser") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let _pebble = super::acme::dashboard_on(&cluster, folder.path())?;
    let (http, tls) = (cluster.listen[0].port(), cluster.listen_tls[0].port());
    let (admin, ports) = (cluster.command(&[])?, pontoon_testbed::ports::free_ports(1)?);
    let mut visit = script(&python, "accounts.py");
    visit.current_dir(folder.path());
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
