//! A project admin's database, through the dashboard's address.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pontoon_api::accounts::sign_in::NewSession;
use pontoon_api::call;
use pontoon_testbed::{Cluster, Options, api, app, skip, until};
use serde_json::json;

/// Invites the admin of a new project, and returns the session.
fn admin_of(cluster: &Cluster, project: &str) -> Result<String> {
    cluster.run(&["project", "create", project])?.ok()?;
    let link = cluster
        .run(&["user", "invite", &format!("{project}@example.org"), "--role", &format!("{project}=admin")])?
        .ok()?;
    let code = link.trim().split_once("code=").context("no link")?.1;
    let body = api::from_json(
        json!({"credentials": {"method": "invitation", "code": code, "password": "boats float in rows"}}),
    );
    Ok(serde_json::from_str::<NewSession>(&api::send(cluster.rest(0), "", call::sign_in(&body))?.1)?.token)
}

#[test]
fn a_service_is_cloned_and_its_data_stays_with_its_project() -> Result<()> {
    if !skip::root_or_skip("a project's database") || !skip::acme_or_skip("a project's database") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let (_pebble, url) = crate::acme::dashboard_on(&cluster, folder.path())?;
    let (lead, outsider) = (admin_of(&cluster, "shop")?, admin_of(&cluster, "other")?);
    let command = |session: &str, args: &[&str]| -> Result<Command> {
        let mut command = cluster.command(args)?;
        command
            .env("PONTOON_URL", &url)
            .env("PONTOON_TOKEN", session)
            .env("SSL_CERT_FILE", folder.path().join("root.pem"));
        Ok(command)
    };
    let run = |session: &str, args: &[&str]| {
        let output = command(session, args)?.output()?;
        ensure!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    };
    let sql = |service, query| run(&lead, &["db", "connect", service, "--", "-Atc", query]);
    run(&lead, &["app", "create", "shop"])?;
    run(&lead, &["deploy", app::example("procfile-hello").to_str().context("path")?, "--app", "shop"])?;
    run(&lead, &["db", "create", "postgres", "db", "--attach", "shop"])?;
    sql("db", "CREATE TABLE orders AS SELECT generate_series(1, 1000)")?;

    cluster.run(&["project", "clone", "shop", "staging", "--with-data"])?.ok()?;
    ensure!(
        sql("staging-db", "DELETE FROM orders")?.contains("1000")
            && sql("db", "SELECT count(*) FROM orders")?.contains("1000")
    );
    ensure!(cluster.json(&["link", "list", "--app", "staging"])?["db"]["app"] == "staging-db");
    let url_of = |app| run(&lead, &["env", "get", "DATABASE_URL", "--app", app]);
    ensure!(url_of("staging")? != url_of("shop")?, "it has production's password");

    run(&lead, &["app", "remove", "staging", "--yes"])?;
    run(&lead, &["db", "remove", "staging-db", "--yes"])?;
    run(&lead, &["volume", "show", "--app", "staging-db"])?;
    ensure!(
        run(&outsider, &["app", "create", "staging-db"]).is_err_and(|error| error.to_string().contains("is taken"))
    );
    for what in ["volume", "db", "project"] {
        let listed = run(&outsider, &[what, "list", "-o", "json"])?;
        ensure!(!listed.contains("db"), "{listed}");
    }

    let mut terminal = command(&lead, &["run", "--app", "shop", "--", "sh", "-c", "echo up; sleep 100"])?;
    let mut terminal = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    ensure!(BufReader::new(terminal.stdout.as_mut().context("no output")?).lines().next().context("no line")?? == "up");
    cluster.run(&["user", "remove", "shop@example.org", "--yes"])?.ok()?;
    let status = until("the terminal to end", Duration::from_secs(20), || terminal.try_wait()?.context("it is open"))?;
    ensure!(!status.success());
    Ok(())
}
