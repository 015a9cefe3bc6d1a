//! A primary and one standby, whose disks lose their last writes, go back in time, or are damaged.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::{Cluster, Options, docker, skip, until};
use serde_json::Value;

use super::everyday::{service, sql};

const FORCE: &str = "`pontoon db failover db --force`";

struct Member {
    host: String,
    agent: usize,
    folder: PathBuf,
}

impl Member {
    fn kill_server(&self, cluster: &Cluster) -> Result<()> {
        let filters = [&*format!("label=pontoon.host={}", self.host), "status=running"];
        docker::containers(cluster.name(), &filters)?.iter().try_for_each(|id| docker::docker(&["kill", id]).map(drop))
    }

    /// Runs a script in its volume.
    fn shell(&self, script: &str) -> Result<()> {
        ensure!(Command::new("sh").args(["-ec", script]).current_dir(&self.folder).status()?.success(), "{script}");
        Ok(())
    }

    fn progress(&self) -> Result<u64> {
        Ok(fs::read_to_string(self.folder.join("progress"))?.parse()?)
    }
}

fn replication(cluster: &Cluster) -> Result<Value> {
    Ok(cluster.json(&["db", "show", "db"])?["service"]["replication"].take())
}

/// The primary and the standby.
fn until_settled(cluster: &Cluster) -> Result<[Member; 2]> {
    until("a primary and a standby", 2 * PATIENCE, || {
        let replication = replication(cluster)?;
        ensure!(replication["settled"] == true, "{replication}");
        let member = |role: &str| -> Result<Member> {
            let found = replication["members"].as_array().into_iter().flatten().find(|member| member["role"] == role);
            let host = found.and_then(|member| member["host"].as_str()).context("no such member")?.to_owned();
            let agent = cluster.agents.iter().position(|agent| agent.name().ends_with(&host)).context("no agent")?;
            let folders = fs::read_dir(cluster.agent_data()[agent].join("volumes/db"))?.flatten();
            let folder = folders.map(|entry| entry.path()).find(|folder| folder.join("epoch").exists());
            Ok(Member { host, agent, folder: folder.context("no volume")? })
        };
        Ok([member("primary")?, member("standby")?])
    })
}

fn power_off(cluster: &mut Cluster, members: [&Member; 2]) -> Result<()> {
    members.iter().try_for_each(|member| cluster.agents[member.agent].kill())?;
    members.iter().try_for_each(|member| member.kill_server(cluster))
}

fn starts_alone_and_waits(cluster: &mut Cluster, first: &Member, second: &Member) -> Result<()> {
    cluster.agents[first.agent].restart()?;
    cluster.until_problem(&format!("it waits for the member on {}", second.host))?;
    cluster.until_problem(FORCE)
}

fn valkey(cluster: &Cluster, line: &str) -> Result<String> {
    let args = Vec::from_iter(["connect", "db", "--", "-e"].into_iter().chain(line.split(' ')));
    Ok(service(cluster, &args)?.ok()?.trim().to_owned())
}

fn with_pair(create: &[&str], test: impl FnOnce(&mut Cluster) -> Result<()>) -> Result<()> {
    if !skip::root_or_skip("a pair of members") {
        return Ok(());
    }
    let mut cluster = Cluster::start(Options::docker())?;
    service(&cluster, &[&["create"], create, &["--replicas", "2"]].concat())?.ok()?;
    test(&mut cluster)
}

#[test]
fn valkey_keeps_the_newer_disk_whichever_member_starts_first() -> Result<()> {
    with_pair(&["valkey", "db", "--stream"], |cluster| {
        let [primary, standby] = until_settled(cluster)?;
        ensure!(valkey(cluster, "CONFIG GET appendfsync")?.ends_with("always"), "WAITAOF would answer too early");
        valkey(cluster, "SET unsynced kept")?;
        power_off(cluster, [&primary, &standby])?;
        standby.shell("truncate --size 0 appendonlydir/*.incr.aof")?;
        starts_alone_and_waits(cluster, &standby, &primary)?;
        cluster.agents[primary.agent].restart()?;
        let [primary, standby] = until_settled(cluster)?;
        ensure!(valkey(cluster, "GET unsynced")? == "kept");

        primary.shell("mkdir image; cp -a appendonlydir progress timeline image")?;
        valkey(cluster, "SET later kept")?;
        let then = until("the primary's progress", PATIENCE, || primary.progress())?;
        until("the standby to store a later offset", PATIENCE, || {
            ensure!(standby.progress()? > then);
            Ok(())
        })?;
        power_off(cluster, [&primary, &standby])?;
        primary.shell("rm -r appendonlydir; mv image/* .")?;
        starts_alone_and_waits(cluster, &primary, &standby)?;
        cluster.agents[standby.agent].restart()?;
        until_settled(cluster)?;
        ensure!(valkey(cluster, "GET later")? == "kept");
        Ok(())
    })
}

#[test]
fn postgres_waits_for_its_partner_until_a_person_says_otherwise() -> Result<()> {
    with_pair(&["postgres", "db"], |cluster| {
        let [primary, standby] = until_settled(cluster)?;
        sql(cluster, "db", "CREATE TABLE kept AS SELECT 7")?;
        power_off(cluster, [&primary, &standby])?;
        starts_alone_and_waits(cluster, &primary, &standby)?;
        cluster.run(&["db", "failover", "db", "--force", "--yes"])?.ok()?;
        ensure!(until("the rows", PATIENCE, || sql(cluster, "db", "TABLE kept"))? == "7");
        Ok(())
    })
}

/// As docs/data/databases.md advises.
#[test]
fn a_member_with_a_damaged_log_is_replaced_without_a_restore() -> Result<()> {
    with_pair(&["valkey", "db", "--stream"], |cluster| {
        let [damaged, _] = until_settled(cluster)?;
        valkey(cluster, "SET before kept")?;
        damaged.shell(r"for log in appendonlydir/*.incr.aof; do printf 'damage\r\n' >>$log; done")?;
        valkey(cluster, "SET after kept")?;
        damaged.kill_server(cluster)?;
        until("a write without it", PATIENCE, || valkey(cluster, "SET newest kept"))?;
        cluster.until_problem("could not fail over")?;

        cluster.run(&["db", "replicas", "db", "1"])?.ok()?;
        cluster.run(&["db", "replicas", "db", "2", "--stream"])?.ok()?;
        ensure!(replication(cluster)?["failover_possible"] == true);
        ensure!(valkey(cluster, "EXISTS before after newest")? == "3");
        Ok(())
    })
}
