//! The first deploy in one command, and mending a failed deploy without an upload.

use std::fs;

use anyhow::{Result, ensure};
use pontoon_testbed::{Cluster, Options, skip::docker_or_skip};

#[test]
fn one_command_sets_an_app_up_and_failed_deploys_are_mended_without_an_upload() -> Result<()> {
    if !docker_or_skip("the first deploy") {
        return Ok(());
    }
    let (place, cluster) = (tempfile::tempdir()?, Cluster::start(Options::docker())?);
    let folder = place.path().join("shop");
    fs::create_dir(&folder)?;
    let write = |file: &str, text: &str| fs::write(folder.join(file), text);
    let run = |args: &[&str]| cluster.run_in(Some(&folder), args);
    let serves = |text| cluster.until_serves("shop.localhost", text);
    write("requirements.txt", "")?;
    write("index.html", "first")?;
    write(".env.example", "SECRET_KEY=")?;
    write("pontoon.toml", "[env]\nDATABASE_URL.service = 'postgres'\nOWNER.required = true")?;
    run(&["deploy"])?.failed(2)?;
    ensure!(run(&["deploy", "--yes"])?.failed(1)?.contains("--set start="));
    run(&["app", "show", "shop"])?.failed(1)?;

    let launch = [
        "deploy",
        "--yes",
        "--set",
        "start=echo ${SECRET_KEY:?} ${DATABASE_URL:?} >/dev/null && python -m http.server $PORT",
    ];
    ensure!(run(&launch)?.failed(1)?.contains("shop needs OWNER"));
    let secret = run(&["env", "get", "SECRET_KEY"])?.ok()?;
    run(&["env", "set", "OWNER=me"])?.ok()?;
    ensure!(run(&launch)?.ok()?.contains("is live: http://shop.localhost"));
    ensure!(run(&["env", "get", "SECRET_KEY"])?.ok()? == secret);
    serves("first")?;

    write("index.html", "second")?;
    ensure!(run(&["deploy", "--set", "release=test -n \"$MAIL\""])?.failed(1)?.contains("deploy --retry"));
    let changed = run(&["env", "set", "MAIL=1"])?;
    ensure!(changed.stderr.contains("the old code still serves"), "{changed:?}");
    let releases = cluster.json(&["release", "list", "--app", "shop"])?;
    ensure!(releases[0]["changes"] == serde_json::json!(["variables added: MAIL"]), "{releases}");
    ensure!(releases[2]["rollback_changes"][0] == "variables removed: MAIL", "{releases}");
    run(&["deploy", "--retry"])?.ok()?;
    serves("second")?;
    run(&["deploy", "--retry"])?.failed(1)?;

    write("index.html", "third")?;
    run(&["deploy", "--set", "start=false"])?.failed(1)?;
    run(&["settings", "set", "start=python -m http.server 3123", "port=3123"])?.ok()?;
    serves("third")?;

    run(&["settings", "set", "volume.uploads=/app/uploads"])?.ok()?;
    run(&["exec", "--", "cp", "index.html", "uploads/kept"])?.ok()?;
    run(&["deploy"])?.ok()?;
    ensure!(cluster.get(0, "shop.localhost", "/uploads/kept")?.1 == "third");
    Ok(())
}
