//! A cluster that stores backups of itself, in a folder and in a bucket.

use anyhow::{Context, Result, ensure};
use pontoon_testbed::s3::S3;
use pontoon_testbed::{Cluster, Options, app, skip};

const APP: &str = "procfile-hello";

type Keys = [(&'static str, String)];

/// Runs a command that reaches `store`; returns its exit code, and all that it said.
fn run(cluster: &Cluster, store: &S3, passphrase: &str, args: &[&str]) -> Result<(i32, String)> {
    let keys = [("AWS_ACCESS_KEY_ID", "a key".into()), ("AWS_SECRET_ACCESS_KEY", "a secret".into())];
    run_with(&keys, cluster, store, passphrase, args)
}

fn run_with(keys: &Keys, cluster: &Cluster, store: &S3, passphrase: &str, args: &[&str]) -> Result<(i32, String)> {
    let mut command = cluster.command(args)?;
    command.env("AWS_ENDPOINT_URL", store.url()).env_remove("AWS_SESSION_TOKEN").envs(keys.iter().cloned());
    command.env("PONTOON_PASSPHRASE", passphrase);
    let output = command.output()?;
    let said = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned();
    Ok((output.status.code().context("an exit code")?, said))
}

#[test]
fn a_cluster_stores_backups_of_itself_that_restore_it() -> Result<()> {
    if !skip::python_tools_or_skip("backups in an S3-compatible store") {
        return Ok(());
    }
    let cluster = Cluster::start(Options::process())?;
    let folder = tempfile::tempdir()?;
    let mut store = S3::start(folder.path(), "backups")?;
    cluster.run(&["deploy", app::example(APP).to_str().context("path")?])?.ok()?;
    let refused = cluster.run(&["backups", "now"])?.failed(1)?;
    ensure!(refused.contains("pontoon backups set"), "{refused}");
    for (url, why) in [("s3://other/home", "bucket"), ("/not/there", "there is no folder /not/there")] {
        let (code, said) = run(&cluster, &store, "", &["backups", "set", url])?;
        ensure!(code == 1 && said.contains(why), "{code}: {said}");
    }
    let without_scheme = ["backups", "set", "s3://backups/home", "--endpoint", &store.address.to_string()];
    let (code, said) = run(&cluster, &store, "", &without_scheme)?;
    ensure!(code == 1 && said.contains("is not a valid URL"), "{code}: {said}");
    ensure!(cluster.json(&["backups", "show"])?.is_null(), "nothing was changed");

    let (code, said) = run(&cluster, &store, "", &["backups", "set", "s3://backups/home", "--bundles", "-o", "json"])?;
    ensure!(code == 0, "{said}");
    let set: serde_json::Value = serde_json::from_str(&said)?;
    let passphrase = set["passphrase"].as_str().context("a passphrase")?;
    let stored = cluster.json(&["backups", "now"])?;
    let listed = cluster.json(&["backups", "list"])?;
    let is_listed = listed.as_array().is_some_and(|all| all.iter().any(|one| one["name"] == stored["name"]));
    ensure!(is_listed, "{stored} is in {listed}");

    store.kill()?;
    let failed = cluster.run(&["backups", "now"])?.failed(1)?;
    ensure!(failed.contains("s3://backups/home") && failed.contains("tries again"), "{failed}");
    store.restart("backups")?;
    cluster.json(&["backups", "now"])?;

    let restore = |place: &str, from: &str, passphrase: &str| {
        let to = folder.path().join(place);
        let to = to.to_str().context("path")?;
        run(&cluster, &store, passphrase, &["restore", from, "--data-dir", to])
    };
    let (code, said) = restore("wrong", "s3://backups/home", "another passphrase")?;
    ensure!(code == 1 && said.contains("the passphrase is wrong"), "{code}: {said}");
    let (code, said) = restore("bucket", "s3://backups/home", passphrase)?;
    ensure!(code == 0 && said.contains("with 1 apps") && said.contains("2 bundles here"), "{code}: {said}");

    // Another target gets the same passphrase.
    let disk = folder.path().join("disk");
    std::fs::create_dir(&disk)?;
    let disk = disk.to_str().context("path")?;
    let again = cluster.json(&["backups", "set", disk])?;
    ensure!(again == set, "{again}");
    cluster.json(&["backups", "now"])?;
    let (code, said) = restore("folder", disk, passphrase)?;
    ensure!(code == 0 && said.contains("with 1 apps"), "{code}: {said}");
    temporary_keys_and_a_bucket_with_versioning(&cluster, &store, passphrase)?;
    cluster.run(&["backups", "off"])?.ok()?;
    ensure!(cluster.json(&["backups", "show"])?.is_null(), "it is off");
    Ok(())
}

fn temporary_keys_and_a_bucket_with_versioning(cluster: &Cluster, store: &S3, passphrase: &str) -> Result<()> {
    store.enable_versioning("backups")?;
    let keys = store.require_temporary_keys()?;
    let set = ["backups", "set", "s3://backups/home"];
    let (code, said) = run_with(&keys[..2], cluster, store, "", &set)?;
    ensure!(code == 1 && said.contains("Nothing was changed"), "without the session token: {code}: {said}");
    let (code, said) = run_with(&keys, cluster, store, "", &set)?;
    ensure!(code == 0 && said.contains("keys are temporary") && said.contains("has versioning"), "{code}: {said}");
    cluster.json(&["backups", "now"])?;
    let folder = tempfile::tempdir()?;
    let to = folder.path().join("restored");
    let restore = ["restore", "s3://backups/home", "--data-dir", to.to_str().context("path")?];
    let (code, said) = run_with(&keys, cluster, store, passphrase, &restore)?;
    ensure!(code == 0 && said.contains("with 1 apps"), "{code}: {said}");
    Ok(())
}
