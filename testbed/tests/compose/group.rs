//! The volumes and grants of a group, in real containers.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::{Cluster, Options, app, skip, until};

const HOST: &str = "home-site.localhost";
/// Only `writer` can write what `site` serves.
const SHARING: &str = r#"
x-pontoon: { replicas: 2 }
services:
  site:
    image: pontoon/run-python-3.13:1
    command: python3 -m http.server 8000 -d /pages
    ports: ["8000:8000"]
    volumes: ["pages:/pages:ro"]
  writer:
    image: pontoon/run-python-3.13:1
    user: root
    command: sleep infinity
    volumes: ["pages:/out", "own:/own"]
"#;

fn deploy(cluster: &Cluster, folder: &Path) -> Result<pontoon_testbed::cluster::Output> {
    cluster.run_in(Some(folder), &["deploy", "compose.yaml"])
}

fn host(cluster: &Cluster) -> Result<String> {
    Ok(cluster.json(&["project", "show", "home"])?["host"].as_str().context("no host")?.to_owned())
}

/// Waits for the writer, which may just have moved.
fn in_writer(cluster: &Cluster, command: &str) -> Result<String> {
    until("the writer", PATIENCE, || cluster.run(&["exec", "--app", "home-writer", command])?.ok())
}

fn write(cluster: &Cluster, text: &str) -> Result<()> {
    in_writer(cluster, &format!("printf {text} | tee /out/index.html >/own/copy"))?;
    cluster.until_serves(HOST, text)
}

fn has(cluster: &Cluster, text: &str) -> Result<()> {
    cluster.until_serves(HOST, text)?;
    let copy = in_writer(cluster, "cat /own/copy")?;
    ensure!(copy == text, "{copy}");
    Ok(())
}

#[test]
fn a_group_is_restored_moved_and_failed_over_as_one() -> Result<()> {
    if !skip::root_or_skip("the volumes of groups") {
        return Ok(());
    }
    let (cluster, place) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let folder = app::write(place.path(), "home", &[("compose.yaml", SHARING)])?;
    let volume = |words: &[&str]| cluster.run(&[&["volume"], words, &["--app", "home-site"]].concat())?.ok();
    deploy(&cluster, &folder)?.ok()?;
    write(&cluster, "first")?;
    cluster.run(&["exec", "--app", "home-site", "touch /pages/more"])?.failed(1)?;
    volume(&["snapshot"])?;
    write(&cluster, "second")?;
    volume(&["restore", "--yes"])?;
    has(&cluster, "first")?;

    for (text, command) in [("moved", &["move"][..]), ("switched", &["failover"])] {
        let before = host(&cluster)?;
        write(&cluster, text)?;
        until("a replica", 2 * PATIENCE, || volume(command))?;
        ensure!(host(&cluster)? != before, "{command:?} has left it on {before}");
        has(&cluster, text)?;
    }

    fs::write(folder.join("renamed.yaml"), SHARING.replace("writer:", "author:"))?;
    let refused = cluster.run_in(Some(&folder), &["deploy", "renamed.yaml"])?.failed(1)?;
    ensure!(refused.contains("run `pontoon app remove home-writer` first"), "{refused}");

    cluster.run(&["project", "remove", "home", "--yes"])?.ok()?;
    cluster.until_containers(0)?;
    deploy(&cluster, &folder)?.ok()?;
    has(&cluster, "switched")?;
    cluster.run(&["project", "remove", "home", "--volumes", "--yes"])?.ok()?;
    deploy(&cluster, &folder)?.ok()?;
    ensure!(in_writer(&cluster, "find /out /own -type f")?.is_empty());
    Ok(())
}

#[test]
fn a_service_has_of_its_host_what_was_granted_until_that_is_revoked() -> Result<()> {
    if !skip::root_or_skip("grants") {
        return Ok(());
    }
    let (cluster, place) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let films = app::write(place.path(), "films", &[("index.html", "of the host")])?;
    let file = format!(
        "services: {{ site: {{ image: pontoon/run-python-3.13:1, user: root, command: python3 -m http.server 80 -d /films, \
         ports: ['80:80'], volumes: ['{}:/films:ro'], devices: ['/dev/zero:/dev/blank'], cap_add: [SYS_NICE] }} }}",
        films.display()
    );
    let folder = app::write(place.path(), "home", &[("compose.yaml", &file)])?;
    let refused = deploy(&cluster, &folder)?.failed(1)?;
    let command = refused.split_once("pontoon project grant").context(refused.clone())?.1.replace("HOST", "host-west");
    let words = command.split_whitespace().take_while(|word| *word != "#");
    cluster.run(&["project", "grant"].into_iter().chain(words).collect::<Vec<_>>())?.ok()?;
    deploy(&cluster, &folder)?.ok()?;
    ensure!(host(&cluster)? == "host-west");
    cluster.until_serves(HOST, "of the host")?;
    fs::write(films.join("index.html"), "changed there")?;
    cluster.until_serves(HOST, "changed there")?;
    let checks = "test -c /dev/blank && ! touch /films/new && python3 -c 'import os; os.nice(-1)'";
    cluster.run(&["exec", "--app", "home-site", checks])?.ok()?;

    cluster.run(&["project", "revoke", "home"])?.ok()?;
    cluster.until_containers(0)?;
    cluster.until_problem("grant")
}
