//! Work on machines while their apps serve.

use std::fs;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::{Cluster, Load, Options, app, binary};
use serde_json::Value;

const APP: &str = "procfile-hello";
const HOST: &str = "procfile-hello.localhost";

/// Stands in for SSH: notes what `pontoon host list` says while a host restarts. Its first argument is `pontoon`.
const SSH: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
pontoon=$1
for word; do host=$line; line=$word; done
case $line in
    *boot_id*) [ -e "$host" ] && echo second || echo first ;;
    *) "$pontoon" host list -o json >"$host" ;;
esac
"#;

fn find<'a>(hosts: &'a Value, name: &str) -> Result<&'a Value> {
    hosts.as_array().context("a list")?.iter().find(|host| host["name"] == name).context("the host is not listed")
}

#[test]
fn machines_restart_one_by_one_without_a_failed_request() -> Result<()> {
    let cluster = Cluster::start(Options::process())?;
    let folder = tempfile::tempdir()?;
    let remote = app::write(folder.path(), "remote", &[("ssh", SSH)])?;
    let ssh = format!("{} {}", remote.join("ssh").display(), binary::pontoon()?.display());
    cluster.run(&["deploy", app::example(APP).to_str().context("path")?])?.ok()?;
    cluster.until_routed(APP, 1)?;

    let load = Load::start(&cluster.listen, HOST, "/");
    let said = cluster.run(&["host", "reboot", "--all", "--ssh", &ssh])?.ok()?;
    load.stop_without_failure()?;
    ensure!(said.contains("restarted 2 hosts"), "{said}");
    let hosts = cluster.json(&["host", "list"])?;
    for host in hosts.as_array().context("a list")? {
        let name = host["name"].as_str().context("name")?;
        let then: Value = serde_json::from_slice(&fs::read(remote.join(name))?)?;
        let (then, others) = (find(&then, name)?, then.as_array().into_iter().flatten());
        ensure!(then["state"] == "drained" && then["servos"] == 0, "{name} restarted like this: {then}");
        ensure!(others.filter(|other| other["state"] == "up").count() == 1, "{name} restarted together with another");
        ensure!(host["state"] == "up", "{host}");
    }

    let name = hosts[0]["name"].as_str().context("name")?;
    let refused = cluster.run(&["host", "reboot", name, "--ssh", "false"])?.failed(1)?;
    ensure!(refused.contains(&format!("`false {name}` failed with")), "{refused}");
    ensure!(find(&cluster.json(&["host", "list"])?, name)?["state"] == "up", "nothing changes where SSH does not work");
    Ok(())
}

#[test]
fn the_last_host_is_not_drained_and_restarts_with_its_servos() -> Result<()> {
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let remote = app::write(folder.path(), "remote", &[("ssh", SSH)])?;
    let ssh = format!("{} {}", remote.join("ssh").display(), binary::pontoon()?.display());
    let hosts = cluster.json(&["host", "list"])?;
    let (first, last) = (hosts[0]["name"].as_str().context("name")?, hosts[1]["name"].as_str().context("name")?);
    cluster.run(&["host", "drain", first])?.ok()?;
    cluster.run(&["deploy", app::example(APP).to_str().context("path")?])?.ok()?;

    for command in [&["host", "drain", last][..], &["host", "reboot", last, "--ssh", &ssh]] {
        let refused = cluster.run(&[command, &["--timeout", "20s"]].concat())?.failed(1)?;
        ensure!(refused.contains("cannot be emptied, and was not changed") && refused.contains(APP), "{refused}");
        ensure!(find(&cluster.json(&["host", "list"])?, last)?["state"] == "up");
    }
    cluster.run(&["host", "reboot", last, "--no-drain", "--ssh", &ssh])?.ok()?;
    let then: Value = serde_json::from_slice(&fs::read(remote.join(last))?)?;
    ensure!(find(&then, last)?["servos"] == 1, "{then}");

    cluster.run(&["host", "remove", first])?.ok()?;
    fs::remove_file(remote.join(last))?;
    let only = cluster.run(&["host", "reboot", last, "--ssh", &ssh, "--timeout", "20s"])?;
    ensure!(only.stderr.contains("are down until it is back"), "{}", only.stderr);
    only.ok()?;
    Ok(())
}
