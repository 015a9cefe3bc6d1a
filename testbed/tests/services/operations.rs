//! Operations of every kind, whose client and leader are killed. The core's tests reach every step; this one shows that real controllers
//! resume, and that the data is right.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::{Cluster, Options, skip, until};
use serde_json::Value;

/// For a step, which may build an image.
const STEP: Duration = Duration::from_secs(300);

fn newest(cluster: &Cluster) -> Result<Value> {
    let listed = cluster.json(&["operation", "list"])?;
    let mut all = listed.as_array().context("no list")?.iter();
    Ok(all.find(|operation| !operation["token_name"].is_null()).cloned().unwrap_or_default())
}

fn steps_done(operation: &Value) -> usize {
    operation["steps"].as_array().into_iter().flatten().filter(|step| step["state"] == "done").count()
}

/// Kills the command once its operation is stored, and the leader at each step that is seen. Returns the ended operation.
fn disturb(cluster: &mut Cluster, args: &[&str]) -> Result<Value> {
    let before = newest(cluster)?["id"].clone();
    let mut client = cluster.command(args)?.stdout(Stdio::null()).spawn()?;
    let started = until("the operation", PATIENCE, || {
        let operation = newest(cluster)?;
        ensure!(operation["id"] != before, "it has not started");
        Ok(operation)
    });
    client.kill()?;
    client.wait()?;
    let mut operation = started?;
    let id = operation["id"].to_string();
    let mut kills = 0;
    while operation["state"] == "running" {
        let leader = until("a leader", PATIENCE, || cluster.leader())?;
        cluster.controllers[leader].kill()?;
        cluster.controllers[leader].restart()?;
        kills += 1;
        let done = steps_done(&operation);
        operation = until("the next step", STEP, || {
            let now = cluster.json(&["operation", "show", &id])?;
            ensure!(now["state"] != "running" || steps_done(&now) > done, "{now}");
            Ok(now)
        })?;
    }
    println!("{args:?}: {} after {kills} killed leaders", operation["state"]);
    ensure!(kills > 0, "it was over too early: {operation}");
    Ok(operation)
}

fn finish(cluster: &mut Cluster, args: &[&str]) -> Result<()> {
    let operation = disturb(cluster, args)?;
    ensure!(operation["state"] == "done", "{operation}");
    Ok(())
}

fn sql(cluster: &Cluster, service: &str, query: &str) -> Result<String> {
    Ok(cluster.run(&["db", "connect", service, "--", "-Atc", query])?.ok()?.trim().to_owned())
}

/// Nothing may restart the server meanwhile, and what was loaded is dropped.
fn cancel_an_import(cluster: &Cluster, folder: &Path) -> Result<()> {
    let dump = folder.join("slow.sql");
    fs::write(&dump, "SELECT pg_sleep(300);")?;
    let mut client =
        cluster.command(&["db", "import", "db", dump.to_str().context("path")?, "--replace", "--yes"])?.spawn()?;
    let until_one = |what, query| {
        until(what, PATIENCE, || {
            ensure!(sql(cluster, "db", query)? == "1");
            Ok(())
        })
    };
    until_one(
        "the import",
        "SELECT count(*) FROM pg_stat_activity WHERE datname = 'pontoon_import' AND wait_event = 'PgSleep'",
    )?;
    let refused = cluster.run(&["db", "rotate-password", "db"])?.failed(1)?;
    ensure!(refused.contains("already importing into db"), "{refused}");
    cluster.run(&["operation", "cancel", &newest(cluster)?["id"].to_string()])?.ok()?;
    ensure!(client.wait()?.code() == Some(1));
    until_one("its database to go", "SELECT 1 - count(*) FROM pg_database WHERE datname = 'pontoon_import'")?;
    ensure!(sql(cluster, "db", "SELECT count(*) FROM orders")? == "100000");
    Ok(())
}

#[test]
fn every_kind_of_operation_outlives_its_client_and_its_leaders() -> Result<()> {
    if !skip::root_or_skip("operations") {
        return Ok(());
    }
    let (mut cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let count = |cluster: &Cluster, service| sql(cluster, service, "SELECT count(*) FROM orders");
    let url = |cluster: &Cluster| cluster.run(&["env", "get", "DATABASE_URL", "--app", "shop"])?.ok();
    cluster.run(&["project", "create", "shop"])?.ok()?;
    cluster.run(&["app", "create", "shop", "--project", "shop"])?.ok()?;
    let source = pontoon_testbed::app::example("procfile-hello");
    cluster.run(&["deploy", source.to_str().context("path")?, "--app", "shop"])?.ok()?;

    finish(&mut cluster, &["db", "create", "postgres", "db", "--attach", "shop"])?;
    sql(&cluster, "db", "CREATE TABLE orders AS SELECT generate_series(1, 100000)")?;
    finish(&mut cluster, &["db", "backup", "db"])?;
    finish(&mut cluster, &["db", "update", "db", "--scripts-only"])?;

    let old = url(&cluster)?;
    finish(&mut cluster, &["db", "rotate-password", "db"])?;
    ensure!(url(&cluster)? != old);
    ensure!(!cluster.run(&["env", "list", "--app", "db"])?.ok()?.contains("PREVIOUS_PASSWORD"));

    finish(&mut cluster, &["project", "clone", "shop", "staging", "--with-data"])?;
    ensure!(count(&cluster, "staging-db")? == "100000");
    finish(&mut cluster, &["db", "fork", "db", "copy"])?;
    ensure!(count(&cluster, "copy")? == "100000");

    // The leader carries the dump, so it may break off. Then nothing has changed.
    sql(&cluster, "copy", "DELETE FROM orders")?;
    let import = disturb(&mut cluster, &["db", "import", "copy", "--from", "db", "--replace", "--yes"])?;
    ensure!(count(&cluster, "copy")? == if import["state"] == "done" { "100000" } else { "0" }, "{import}");

    cancel_an_import(&cluster, folder.path())?;

    let file = folder.path().join("compose.yaml");
    fs::write(
        &file,
        "name: wiki\nservices: { worker: { image: pontoon/run-python-3.13:1, command: sleep infinity } }",
    )?;
    finish(&mut cluster, &["deploy", file.to_str().context("path")?])
}
