//! Deploying from source in Docker: the examples, a change under load, scaling, one-offs, logs.

mod launch;

use std::time::Duration;

use anyhow::{Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use pontoon_testbed::{Cluster, Load, Options, app, cluster::PATIENCE, docker, skip::docker_or_skip, until};

fn path(folder: &std::path::Path) -> &str {
    folder.to_str().expect("test folders are UTF-8")
}

#[test]
fn guestbook_is_deployed_changed_and_deployed_again_without_a_failed_request() -> Result<()> {
    if !docker_or_skip("guestbook under load") {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(Options::docker())?;
    let source = app::copy_of("guestbook", folder.path())?;
    cluster.run(&["deploy", path(&source)])?.ok()?;
    cluster.until_serves("guestbook.localhost", "v1")?;

    let load = Load::start(&cluster.listen, "guestbook.localhost", "/");
    let page = source.join("templates/book.html");
    let text = std::fs::read_to_string(&page)?;
    std::fs::write(&page, text.replace("<body", "<!-- a changed page --><body"))?;
    cluster.run(&["deploy", path(&source)])?.ok()?;
    // `deploy` has returned, so every balancer has the new route: no old page from now on.
    let (_, body) = cluster.get(0, "guestbook.localhost", "/")?;
    ensure!(body.contains("a changed page") && body.contains("v2"), "{body:.400}");
    cluster.until_containers(2)?;
    let named = docker::containers(cluster.name(), &["name=-guestbook.web$"])?;
    ensure!(named.len() == 2, "`docker ps` names the app of {} containers", named.len());
    // Changes of the configuration and rollbacks are deployed in the same way.
    cluster.run(&["env", "set", "COLOR=blue", "--app", "guestbook"])?.ok()?;
    cluster.until_serves("guestbook.localhost", "v3")?;
    let rolled_back = cluster.run(&["rollback", "v1", "--app", "guestbook"])?;
    ensure!(rolled_back.stderr.contains("variables added: COLOR. These stay"), "{}", rolled_back.stderr);
    rolled_back.ok()?;
    cluster.until_serves("guestbook.localhost", "v4")?;
    cluster.run(&["restart", "--app", "guestbook"])?.ok()?;
    cluster.until_containers(2)?;
    let tally = load.stop_without_failure()?;
    ensure!(tally.bodies.iter().any(|body| body.contains("a changed page")), "the load never saw the new page");
    cluster.run(&["app", "remove", "guestbook", "--yes"])?.ok()?;
    cluster.until_containers(0)
}

#[test]
fn a_release_that_cannot_start_leaves_the_one_before_serving() -> Result<()> {
    if !docker_or_skip("a broken release") {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(Options::docker())?;
    let source = app::copy_of("guestbook", folder.path())?;
    let add = |file: &str, before: &str, after: &str| {
        let path = source.join(file);
        std::fs::write(&path, format!("{before}{}{after}", std::fs::read_to_string(&path)?))
    };
    add("pontoon.toml", "", "\n[deploy]\nrelease = \"echo moved the tables\"\n")?;
    let first = cluster.run(&["deploy", path(&source)])?;
    ensure!(first.code == 0 && first.stderr.contains("moved the tables"), "{first:?}");
    cluster.until_serves("guestbook.localhost", "v1")?;

    // gunicorn listens before it loads the app.
    add("app.py", "import teapot\n", "")?;
    let broken = cluster.run(&["deploy", path(&source)])?;
    ensure!(broken.code == 1 && broken.stderr.contains("No module named 'teapot'"), "{broken:?}");
    let (status, body) = cluster.get(0, "guestbook.localhost", "/")?;
    ensure!(status == 200 && body.contains("v1"), "{status} {body:.400}");
    let releases = cluster.json(&["release", "list", "--app", "guestbook"])?;
    ensure!(releases[0]["state"] == "failed" && releases[0]["failure"].is_string(), "{releases}");
    ensure!(releases[1]["state"] == "live" && releases[1]["failure"].is_null(), "{releases}");

    let text = std::fs::read_to_string(source.join("pontoon.toml"))?;
    std::fs::write(source.join("pontoon.toml"), text.replace("echo moved", "exit 3; echo moved"))?;
    let refused = cluster.run(&["deploy", path(&source)])?;
    ensure!(refused.code == 1 && refused.stderr.contains("release command exited with code 3"), "{refused:?}");
    web_is_removed_only_on_purpose(&cluster, folder.path())
}

fn web_is_removed_only_on_purpose(cluster: &Cluster, folder: &std::path::Path) -> Result<()> {
    let on = |args: &[&str]| cluster.run(&[args, &["--app", "procfile-hello"]].concat());
    let source = app::copy_of("procfile-hello", folder)?;
    cluster.run(&["deploy", path(&source)])?.ok()?;
    std::fs::write(source.join("Procfile"), "worker: sleep 1000")?;
    std::fs::remove_file(source.join("pontoon.toml"))?;
    let refused = on(&["deploy", path(&source)])?.failed(1)?;
    ensure!(refused.contains("has no web process") && refused.contains("scale web=0"), "{refused}");

    std::fs::write(source.join("pontoon.toml"), "[scale]\nweb = 0")?;
    on(&["deploy", path(&source)])?.ok()?;
    on(&["rollback", "v1"])?.ok()?;
    let refused = on(&["rollback", "v2"])?.failed(1)?;
    ensure!(refused.contains("v2 has no web process"), "{refused}");
    on(&["scale", "web=0"])?.ok()?;
    on(&["rollback", "v2"])?.ok()?;
    workers_do_not_stop_silently(cluster, &source)
}

fn workers_do_not_stop_silently(cluster: &Cluster, source: &std::path::Path) -> Result<()> {
    let on = |args: &[&str]| cluster.run(&[args, &["--app", "procfile-hello"]].concat());
    std::fs::write(source.join("Procfile"), "worker: echo no queue; exit 3")?;
    on(&["deploy", path(source)])?.ok()?;
    let crashed = on(&["scale", "worker=1"])?.failed(1)?;
    ensure!(crashed.contains("no queue") && crashed.contains("keeps crashing"), "{crashed}");
    cluster.until_problem("procfile-hello: 0 of 1 worker servos are ready")?;
    std::fs::write(source.join("Procfile"), "release: true")?;
    let refused = on(&["deploy", path(source)])?.failed(1)?;
    ensure!(refused.contains("has only a release command"), "{refused}");
    Ok(())
}

#[test]
fn every_example_is_deployed_from_source() -> Result<()> {
    if !docker_or_skip("examples") {
        return Ok(());
    }
    let cluster = Cluster::start(Options::docker())?;
    for name in ["node-hello", "static-site", "built-site", "procfile-hello"] {
        cluster.run(&["deploy", path(&app::example(name))])?.ok()?;
        cluster.until_serves(&format!("{name}.localhost"), "")?;
    }
    ensure!(cluster.get(0, "nobody.localhost", "/")?.0 == 404, "an unknown host is a 404");
    cluster.run(&["app", "create", "empty"])?.ok()?;
    until("the empty app's 503", PATIENCE, || {
        let (status, body) = cluster.get(1, "empty.localhost", "/")?;
        ensure!(status == 503 && body.contains("deployed"), "{status} {body}");
        Ok(())
    })
}

#[test]
fn scale_logs_run_and_ps_do_what_they_say() -> Result<()> {
    if !docker_or_skip("scale, logs, run") {
        return Ok(());
    }
    let cluster = Cluster::start(Options::docker())?;
    let on = |args: &[&str]| cluster.run(&[args, &["--app", "procfile-hello"]].concat());
    cluster.run(&["deploy", path(&app::example("procfile-hello"))])?.ok()?;
    on(&["scale", "4", "--memory", "64M"])?.ok()?;
    until("four servos that take traffic", PATIENCE, || {
        let servos = cluster.json(&["ps", "--app", "procfile-hello"])?;
        let routed = servos.as_array().into_iter().flatten().filter(|servo| servo["routed"] == true);
        let sites: std::collections::BTreeSet<_> = routed.clone().map(|servo| servo["site"].to_string()).collect();
        ensure!(routed.count() == 4 && sites.len() == 2, "{servos}");
        Ok(())
    })?;
    // The larger servos that were replaced are gone.
    cluster.until_containers(4)?;
    let memory = docker::docker(&[
        "inspect",
        "--format",
        "{{.HostConfig.Memory}} {{.HostConfig.CapDrop}} {{.HostConfig.PidsLimit}} {{.Config.User}}",
        &docker::containers(cluster.name(), &["status=running"])?[0],
    ])?;
    ensure!(memory.starts_with("67108864 [ALL] ") && memory.contains("10001"), "limits: {memory}");
    let hello = cluster.run(&[
        "run",
        "--app",
        "procfile-hello",
        "--",
        "sh",
        "-c",
        "echo to stdout; echo release $PONTOON_RELEASE; exit 7",
    ])?;
    ensure!(hello.code == 7, "{hello:?}");
    ensure!(hello.stdout.contains("to stdout") && hello.stdout.contains("release v1"), "{hello:?}");
    cluster.get(0, "procfile-hello.localhost", "/")?;
    let logs = on(&["logs", "--tail", "50"])?;
    ensure!(logs.code == 0 && !logs.stdout.trim().is_empty(), "{logs:?}");
    let mut sleeper = cluster.command(&["run", "--app", "procfile-hello", "--", "sleep", "600"])?.spawn()?;
    let running = cluster.until_running(5);
    kill(Pid::from_raw(sleeper.id() as i32), Signal::SIGINT)?;
    ensure!(sleeper.wait()?.code() == Some(130), "Ctrl-C is said by the exit code");
    running?;
    cluster.until_running(4)?;
    on(&["scale", "0"])?.ok()?;
    until("503 when scaled to zero", PATIENCE, || {
        let (status, body) = cluster.get(0, "procfile-hello.localhost", "/")?;
        ensure!(status == 503 && body.contains("scaled to zero"), "{status} {body}");
        Ok(())
    })?;
    until("its servos to end", Duration::from_secs(90), || {
        let left = docker::containers(cluster.name(), &["status=running"])?.len();
        ensure!(left == 0, "{left} still run");
        Ok(())
    })
}
