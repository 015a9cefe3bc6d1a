//! Two sites and an app in only one of them: users of the other site reach it, even if the balancer of its site is
//! down.

use anyhow::{Context, Result, ensure};
use pontoon_testbed::{Cluster, Load, Options, app, cluster::PATIENCE, until};

const APP: &str = "procfile-hello";
const HOST: &str = "procfile-hello.localhost";
const EAST: usize = 0;
const WEST: usize = 1;

#[test]
fn an_app_of_another_site_is_reached_through_its_balancer_and_without_it() -> Result<()> {
    let mut cluster = Cluster::start(Options::process())?;
    let source = app::example(APP);
    cluster.run(&["deploy", source.to_str().context("UTF-8")?])?.ok()?;
    cluster.run(&["scale", "0", "--site", "test.east=1", "--app", APP])?.ok()?;
    cluster.until_routed(APP, 1)?;
    let log = cluster.note_requests(EAST)?;
    let through_east = || -> Result<usize> {
        let text = std::fs::read_to_string(&log).unwrap_or_default();
        Ok(text.lines().filter(|line| line.contains("peer/2")).count())
    };
    let until_through_east = |cluster: &Cluster, from: usize| {
        until("requests of west to go through the balancer of east", PATIENCE, || {
            let (status, body) = cluster.get(WEST, HOST, "/")?;
            ensure!(status == 200, "{status} {body:.200}");
            let seen = through_east()?;
            ensure!(seen > from, "{seen} of them");
            Ok(())
        })
    };
    until_through_east(&cluster, 0)?;

    let until_sent = |load: &Load, count: u64| {
        let wanted = load.sent() + count;
        until("more requests to be answered", PATIENCE, || {
            ensure!(load.sent() >= wanted, "{} of {wanted}", load.sent());
            Ok(())
        })
    };
    let load = Load::start(&[cluster.listen[WEST]], HOST, "/");
    until_sent(&load, 200)?;
    cluster.balancers[EAST].kill()?;
    until_sent(&load, 200)?;
    load.stop_without_failure()?;
    until("the tunnel to the host to be shown", PATIENCE, || {
        let network = cluster.run(&["machine", "network"])?.ok()?;
        let has_row = |to: &str, way: &str| {
            let is_it = |line: &&str| line.starts_with("balancer balancer-west") && line.contains(to);
            network.lines().find(is_it).is_some_and(|line| line.contains(way) && !line.contains("ENCRYPTED"))
        };
        ensure!(has_row("host host-east", "direct") && has_row("balancer balancer-east", "unreachable"), "{network}");
        Ok(())
    })?;
    let before = through_east()?;
    cluster.balancers[EAST].restart()?;
    until_through_east(&cluster, before)
}

#[test]
fn status_says_what_the_loss_of_a_site_would_do_and_its_advice_closes_the_gap() -> Result<()> {
    let cluster = Cluster::start(Options::process())?;
    cluster.run(&["deploy", app::example(APP).to_str().context("UTF-8")?])?.ok()?;
    cluster.run(&["scale", "1", "--app", APP])?.ok()?;
    cluster.until_routed(APP, 1)?;
    let outages = || cluster.run(&["status", "--sites"])?.ok();
    let before = outages()?;
    ensure!(before.contains("If site test.north fails, only requests in flight are lost."), "{before}");
    ensure!(before.contains("procfile-hello has no web servo until one has started elsewhere"), "{before}");
    let advice = before.split('`').nth(1).context("no command")?;
    let mut command = Vec::from_iter(advice.split(' ').skip(1));
    let asked = cluster.run(&command)?;
    ensure!(asked.code == 2 && asked.stderr.contains("of memory"), "{asked:?}");
    ensure!(outages()?.contains("has no web servo"), "it did not wait for an answer");
    command.push("--yes");
    cluster.run(&command)?.ok()?;
    cluster.until_routed(APP, 2)?;
    let after = outages()?;
    ensure!(!after.contains("fails:"), "{after}");
    Ok(())
}
