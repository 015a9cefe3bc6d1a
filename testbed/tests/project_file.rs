//! A project as one file: `project export`, `plan` and `apply`.

mod round_trip;
mod schemas;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::{Cluster, Options, app, skip, until};

const FILE: &str = "pontoon-project.toml";
const SECRET: &str = "s3cret-value";
const DOMAIN: &str = "shop.example.org";

fn run(cluster: &Cluster, folder: &Path, line: &str) -> Result<pontoon_testbed::cluster::Output> {
    let output = cluster.run_in(Some(folder), &Vec::from_iter(line.split(' ')))?;
    ensure!(!format!("{output:?}").contains(SECRET), "`{line}` has shown a secret: {output:?}");
    Ok(output)
}

fn edit(folder: &Path, change: impl FnOnce(String) -> String) -> Result<()> {
    Ok(fs::write(folder.join(FILE), change(fs::read_to_string(folder.join(FILE))?))?)
}

/// Passes a new number through the queue and the worker into the database.
fn until_order_is_stored(cluster: &Cluster, host: &str, number: u32) -> Result<()> {
    cluster.until_serves(host, SECRET)?;
    ensure!(cluster.get(0, host, &format!("/order/{number}"))?.0 == 200);
    until("the worker to store the order", PATIENCE, || {
        let (_, stored) = cluster.get(0, host, "/orders")?;
        ensure!(stored.split(' ').any(|one| one == number.to_string()), "{stored}");
        Ok(())
    })
}

fn deployments_that_went_live(cluster: &Cluster) -> Result<BTreeSet<u64>> {
    let all = cluster.json(&["deployment", "list", "--app", "shop"])?;
    let done = all.as_array().into_iter().flatten().filter(|deployment| deployment["state"] == "done");
    Ok(done.filter_map(|deployment| deployment["id"].as_u64()).collect())
}

/// With the usual commands.
fn set_up_and_export(folder: &Path) -> Result<String> {
    let cluster = Cluster::start(Options::docker())?;
    for line in [
        "project create shop",
        "app create shop --project shop",
        "db create postgres shop-db --attach shop",
        "db create valkey shop-queue --attach shop",
        "env import secrets.env --app shop",
        "deploy web",
        "scale worker=1 --app shop",
        "domain create shop.example.org --app shop",
        "cron set report @daily true --app shop",
        "project export shop pontoon-project.toml",
    ] {
        run(&cluster, folder, line)?.ok()?;
    }
    until_order_is_stored(&cluster, DOMAIN, 1)?;
    run(&cluster, folder, "project plan")?.ok()?;
    Ok(fs::read_to_string(folder.join(FILE))?)
}

/// `edited` has a new attachment.
fn failed_changes_are_planned_again(cluster: &Cluster, folder: &Path, edited: &str) -> Result<()> {
    edit(folder, |_| edited.replace("\"LATER\"", "\"CRASH\""))?;
    fs::write(folder.join("crash.env"), "CRASH=1")?;
    run(cluster, folder, "project apply --secrets crash.env")?.failed(1)?;
    let plan = run(cluster, folder, "project plan --secrets crash.env")?.stdout;
    ensure!(plan.contains("attach shop-queue as CACHE_URL") && plan.contains("192M"), "{plan}");
    Ok(())
}

#[test]
fn a_setting_that_has_failed_to_deploy_still_differs() -> Result<()> {
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let folder = folder.path();
    app::write(folder, "web", &[("Procfile", "web: exec python3 -m http.server $PORT\n")])?;
    fs::write(folder.join(FILE), "project = \"default\"\n[apps.shop]\nsource = \"web\"\n")?;
    run(&cluster, folder, "project apply")?.ok()?;
    edit(folder, |text| text + "settings.start = \"false\"\n")?;
    run(&cluster, folder, "project apply")?.failed(1)?;
    run(&cluster, folder, "project apply")?.failed(1)?;
    edit(folder, |text| text.replace("false", "exec python3 -um http.server $PORT"))?;
    run(&cluster, folder, "project apply")?.ok()?;
    run(&cluster, folder, "project export default")?.ok().map(drop)
}

#[test]
fn a_domain_is_served_throughout_a_failed_move_a_rename_and_the_way_back() -> Result<()> {
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let (cluster, folder) = (&cluster, folder.path());
    for name in ["old", "new"] {
        let start = format!("web: echo {name} $PONTOON_DOMAIN >index.html; exec python3 -m http.server $PORT\n");
        app::write(folder, name, &[("Procfile", &start)])?;
    }
    app::write(folder, "broken", &[("Procfile", "web: false\n")])?;
    let apply = |name: &str| {
        let app = format!("[apps.{name}]\nsource = \"{name}\"\ndomains = [\"{DOMAIN}\"]\n");
        fs::write(folder.join(FILE), format!("project = \"shop\"\n{app}"))?;
        run(cluster, folder, "project apply --prune")
    };
    apply("old")?.ok()?;
    cluster.until_serves(DOMAIN, "old")?;
    std::thread::scope(|scope| {
        let moving = scope.spawn(|| {
            apply("broken")?.failed(1)?;
            for name in ["old", "new", "old"] {
                apply(name)?.ok()?;
                cluster.until_serves(DOMAIN, &format!("{name} {DOMAIN}"))?;
            }
            anyhow::Ok(())
        });
        let mut failures = Vec::new();
        while !moving.is_finished() {
            failures.extend(Some(cluster.get(0, DOMAIN, "/")?).filter(|(status, _)| *status != 200));
        }
        moving.join().expect("it does not panic")?;
        ensure!(failures.is_empty(), "{failures:?}");
        Ok(())
    })
}

#[test]
fn an_exported_project_runs_on_another_cluster_and_as_staging() -> Result<()> {
    if !skip::root_or_skip("a project's file") {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    app::copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/project_file/web"), &folder.join("web"))?;
    fs::write(folder.join("secrets.env"), format!("GREETING={SECRET}\nLATER={SECRET}-2\n"))?;
    let exported = set_up_and_export(folder)?;
    println!("{exported}");
    ensure!(exported.contains(&format!("domains = [\"{DOMAIN}\"]")), "{exported}");
    ensure!(!exported.contains(SECRET) && !exported.contains("SECRET_KEY"), "{exported}");
    edit(folder, |text| text.replace(", \"LATER\"", ""))?;

    let cluster = &Cluster::start(Options::docker())?;
    let refused = run(cluster, folder, "project apply")?.failed(1)?;
    ensure!(refused.contains("the secret GREETING is missing"), "{refused}");
    ensure!(cluster.json(&["app", "list"])? == serde_json::json!([]));
    let apply = "project apply --secrets secrets.env";
    println!("{}", run(cluster, folder, "project plan --secrets secrets.env")?.stdout);
    run(cluster, folder, apply)?.ok()?;
    until_order_is_stored(cluster, DOMAIN, 2)?;

    let before = deployments_that_went_live(cluster)?;
    let resized = exported.replace("memory = \"160M\"", "memory = \"192M\"");
    let edited = resized.replace("[apps.shop.attach]", "[apps.shop.attach]\nCACHE_URL = \"shop-queue\"");
    failed_changes_are_planned_again(cluster, folder, &edited)?;
    edit(folder, |_| edited.clone())?;
    ensure!(run(cluster, folder, "project plan --secrets secrets.env")?.code == 3);
    run(cluster, folder, apply)?.ok()?;
    ensure!((&deployments_that_went_live(cluster)? - &before).len() == 1, "the app has not restarted exactly once");
    let seen = run(cluster, folder, "exec --app shop printenv CACHE_URL")?.ok()?;
    ensure!(seen.starts_with("redis://") && cluster.get(0, DOMAIN, "/later")?.1.ends_with("-2"));

    let refused = run(cluster, folder, &format!("{apply} --project shop-staging"))?.failed(1)?;
    ensure!(refused.contains("the domain shop.example.org belongs to shop"), "{refused}");
    let staging = format!("{apply} --project shop-staging --no-domains");
    for started in ["shop-staging-db", "shop-staging-queue", "shop-staging"] {
        let mut command = cluster.command(&Vec::from_iter(staging.split(' ')))?;
        let mut applying = command.current_dir(folder).stderr(Stdio::null()).spawn()?;
        let seen = until(started, 2 * PATIENCE, || cluster.run(&["app", "show", started])?.ok());
        applying.kill().and_then(|()| applying.wait())?;
        seen?;
    }
    run(cluster, folder, &staging)?.ok()?;
    until_order_is_stored(cluster, "shop-staging.localhost", 3)?;
    ensure!(cluster.get(0, DOMAIN, "/orders")?.1 == "2", "staging has written to production");

    edit(folder, |_| "project = \"shop-staging\"".to_owned())?;
    run(cluster, folder, "project apply --prune")?.ok()?;
    ensure!(run(cluster, folder, "app show shop-staging")?.code == 1);
    run(cluster, folder, "db show shop-staging-db")?.ok().map(drop)
}

#[test]
fn a_lack_of_rights_is_named_before_anything_changes() -> Result<()> {
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    fs::write(folder.path().join(FILE), "project = \"shop\"\n[apps.shop]\n")?;
    run(&cluster, folder.path(), "project apply")?.ok()?;
    let token = cluster.json(&["token", "create", "--scope", "deploy:shop"])?;
    edit(folder.path(), |text| text + "http.compress = true\n[apps.new]\n")?;
    let mut command = cluster.command(&["project", "apply"])?;
    let output =
        command.env("PONTOON_TOKEN", token["token"].as_str().unwrap_or_default()).current_dir(&folder).output()?;
    let refused = String::from_utf8(output.stderr)?;
    ensure!(refused.contains("line 4: you may not do this: new: create the app"), "{refused}");
    ensure!(!refused.contains("line 3") && output.status.code() == Some(1), "{refused}");
    ensure!(!run(&cluster, folder.path(), "project export shop")?.ok()?.contains("compress"));
    let mut command = cluster.command(&["project", "export", "shop"])?;
    let output = command.env("PONTOON_TOKEN", token["token"].as_str().unwrap_or_default()).output()?;
    ensure!(String::from_utf8(output.stderr)?.contains("only some apps") && output.stdout.is_empty());
    Ok(())
}
