//! Apps whose number of servos follows their load: by a number of their own, and to zero and back.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::{Cluster, Options, app, http, skip::docker_or_skip, until};

const APP: &str = "procfile-hello";
/// A rule waits for a minute in which all servos have served.
const SOON: Duration = Duration::from_secs(120);
/// Who ask a sleeping app at the same time.
const VISITORS: usize = 100;

#[test]
fn an_app_gets_servos_as_its_queue_grows_and_sleeps_until_somebody_needs_it() -> Result<()> {
    let cluster = Cluster::start(Options::process())?;
    let refused = cluster.run(&["autoscale", "set", "--max", "3", "--app", APP])?.failed(2)?;
    ensure!(refused.contains("has no target"), "{refused}");
    cluster.run(&["deploy", app::example(APP).to_str().context("path")?])?.ok()?;
    cluster.until_routed(APP, 1)?;
    cluster.run(&["autoscale", "set", "--max", "3", "--metric", "queue=10", "--app", APP])?.ok()?;
    let refused = cluster.run(&["autoscale", "report", "length=5", "--app", APP])?.failed(1)?;
    ensure!(refused.contains("no rule"), "{refused}");
    cluster.run(&["autoscale", "report", "queue=25", "--app", APP])?.ok()?;
    // One of them leads, and the others ask it.
    for rest in cluster.rest_of_all() {
        until("the reason why there is one servo", PATIENCE, || {
            let shown = cluster.command(&["autoscale", "show", "--app", APP])?.env("PONTOON_URL", &rest).output()?;
            let shown = String::from_utf8(shown.stdout)?;
            ensure!(shown.contains("queue 25") && shown.contains("stays at 1: 3 are needed (queue is 25.0"), "{shown}");
            Ok(())
        })?;
    }
    until("three servos", SOON, || cluster.until_routed(APP, 3))?;
    let log = cluster.json(&["autoscale", "logs", "--app", APP])?;
    ensure!(log[0]["to"] == 3 && log[0]["text"].as_str().is_some_and(|why| why.contains("queue is 25.0")), "{log}");

    cluster.run(&["autoscale", "set", "--max", "3", "--sleep-after", "60s", "--app", APP])?.ok()?;
    until("the app to sleep", SOON, || {
        let servos = cluster.json(&["ps", "--app", APP])?;
        ensure!(servos.as_array().is_some_and(Vec::is_empty), "{servos}");
        Ok(())
    })?;
    until("the reason why there is no servo", PATIENCE, || {
        let shown = cluster.json(&["autoscale", "show", "--app", APP])?;
        ensure!(shown["status"]["web"]["hold"] == "asleep", "{shown}");
        Ok(())
    })?;
    let begun = Instant::now();
    let balancers = &cluster.listen;
    let visit = |balancer: usize| http::get(balancers[balancer], &format!("{APP}.localhost"), "/");
    thread::scope(|scope| {
        let visits: Vec<_> = (0..VISITORS).map(|n| scope.spawn(move || visit(n % 2))).collect();
        visits.into_iter().try_for_each(|visit| {
            let (status, body) = visit.join().expect("a request does not panic")?;
            ensure!(status == 200, "{status}: {body}");
            Ok(())
        })
    })?;
    eprintln!("{VISITORS} requests were answered within {:?}", begun.elapsed());
    let log = cluster.json(&["autoscale", "logs", "--app", APP])?;
    let starts = log.as_array().into_iter().flatten().filter(|decision| decision["text"] == "a request arrived");
    ensure!(starts.count() == 1, "{log}");
    until("one start", PATIENCE, || cluster.until_routed(APP, 1))
}

#[test]
fn a_deploy_brings_a_process_with_its_rules_and_a_preview_changes_none() -> Result<()> {
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let source = app::copy_of(APP, folder.path())?;
    let deploy = |rules: &str, more: &[&str]| {
        let manifest = std::fs::read_to_string(app::example(APP).join("pontoon.toml"))?;
        std::fs::write(source.join("pontoon.toml"), manifest + rules)?;
        cluster.run_in(Some(&source), &[&["deploy"], more].concat())
    };
    deploy("", &[])?.ok()?;
    let rules = |max: u32| format!("[autoscale.worker]\nmax = {max}\ncpu = 50\n");
    let refused = deploy(&rules(2), &[])?.failed(1)?;
    ensure!(refused.contains("worker is not a process of the app; it has: web"), "{refused}");
    std::fs::write(source.join("Procfile"), "web: perl server.pl\nworker: sleep 600\n")?;
    deploy(&rules(2), &[])?.ok()?;
    deploy(&rules(9), &["--preview"])?.ok()?;
    let shown = cluster.json(&["autoscale", "show", "--app", APP])?;
    ensure!(shown["rules"]["worker"]["max"] == 2, "{shown}");
    Ok(())
}

#[test]
fn commands_in_a_servo_print_the_metrics_of_an_app() -> Result<()> {
    if !docker_or_skip("commands for metrics") {
        return Ok(());
    }
    let cluster = Cluster::start(Options::docker())?;
    cluster.run(&["deploy", app::example(APP).to_str().context("path")?])?.ok()?;
    let metrics = ["--metric", "queue=100", "--command", "queue=echo 25", "--metric", "jobs=1"];
    let broken = ["--command", "jobs=echo no such queue >&2; exit 3"];
    cluster.run(&[&["autoscale", "set", "--app", APP, "--max", "2"], &metrics[..], &broken].concat())?.ok()?;
    until("the metrics", SOON, || {
        let shown = cluster.json(&["autoscale", "show", "--app", APP])?;
        ensure!(shown["metrics"]["queue"]["value"] == 25, "{shown}");
        let why = "jobs is unknown, because its command failed: it exited with code 3: no such queue";
        ensure!(shown["decisions"].to_string().contains(why), "{shown}");
        Ok(())
    })
}
