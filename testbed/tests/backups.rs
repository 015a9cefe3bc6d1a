//! A cluster that stores backups of itself, in a folder and in a bucket.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::ports::free_ports;
use pontoon_testbed::process::Process;
use pontoon_testbed::proxy::Proxy;
use pontoon_testbed::s3::S3;
use pontoon_testbed::{Cluster, Options, app, skip, until};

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
    run_with_passphrase(&mut command, passphrase)
}

fn run_with_passphrase(command: &mut Command, passphrase: &str) -> Result<(i32, String)> {
    let output = command.env("PONTOON_PASSPHRASE", passphrase).output()?;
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
    let refused = cluster.run(&["backup", "create"])?.failed(1)?;
    ensure!(refused.contains("pontoon backup set"), "{refused}");
    for (url, why) in [("s3://other/home", "bucket"), ("/not/there", "there is no folder /not/there")] {
        let (code, said) = run(&cluster, &store, "", &["backup", "set", url])?;
        ensure!(code == 1 && said.contains(why), "{code}: {said}");
    }
    let without_scheme = ["backup", "set", "s3://backups/home", "--endpoint", &store.address.to_string()];
    let (code, said) = run(&cluster, &store, "", &without_scheme)?;
    ensure!(code == 1 && said.contains("is not a valid URL"), "{code}: {said}");
    ensure!(cluster.json(&["backup", "show"])?.is_null(), "nothing was changed");

    let (code, said) = run(&cluster, &store, "", &["backup", "set", "s3://backups/home", "--bundles", "-o", "json"])?;
    ensure!(code == 0, "{said}");
    let set: serde_json::Value = serde_json::from_str(&said)?;
    let passphrase = set["passphrase"].as_str().context("a passphrase")?;
    let stored = cluster.json(&["backup", "create"])?;
    let listed = cluster.json(&["backup", "list"])?;
    let is_listed = listed.as_array().is_some_and(|all| all.iter().any(|one| one["name"] == stored["name"]));
    ensure!(is_listed, "{stored} is in {listed}");

    store.kill()?;
    let failed = cluster.run(&["backup", "create"])?.failed(1)?;
    ensure!(failed.contains("s3://backups/home") && failed.contains("tries again"), "{failed}");
    store.restart("backups")?;
    cluster.json(&["backup", "create"])?;

    let restore = |place: &str, from: &str, passphrase: &str| {
        let to = folder.path().join(place);
        let to = to.to_str().context("path")?;
        run(&cluster, &store, passphrase, &["backup", "restore", from, "--data-dir", to])
    };
    let releases = cluster.json(&["release", "list", "--app", APP])?;
    let bundle = releases[0]["bundle"].as_str().context("a bundle")?;
    let has_bundle = |place| folder.path().join(format!("{place}/data/blobs/{}/{bundle}", &bundle[..2])).exists();
    let (code, said) = restore("wrong", "s3://backups/home", "another passphrase")?;
    ensure!(code == 1 && said.contains("the passphrase is wrong"), "{code}: {said}");
    let (code, said) = restore("bucket", "s3://backups/home", passphrase)?;
    ensure!(code == 0 && said.contains("with 1 app,") && has_bundle("bucket"), "{code}: {said}");

    // Another target gets the same passphrase.
    let disk = folder.path().join("disk");
    fs::create_dir(&disk)?;
    let disk = disk.to_str().context("path")?;
    let again = cluster.json(&["backup", "set", disk])?;
    ensure!(again == set, "{again}");
    cluster.json(&["backup", "create"])?;
    let (code, said) = restore("folder", disk, passphrase)?;
    ensure!(code == 0 && said.contains("with 1 app,"), "{code}: {said}");
    temporary_keys_and_a_bucket_with_versioning(&cluster, &store, passphrase)?;
    cluster.run(&["backup", "off"])?.ok()?;
    ensure!(cluster.json(&["backup", "show"])?.is_null(), "it is off");

    // The folder still has the bundles, encrypted with the former passphrase.
    let stored = fs::read_dir(latest_bundles(disk)?)?.flatten().map(|file| file.path());
    let former = stored.map(|path| Ok((fs::read(&path)?, path))).collect::<Result<Vec<_>>>()?;
    let anew = cluster.json(&["backup", "set", disk])?;
    let renewed = anew["passphrase"].as_str().filter(|new| *new != passphrase).context("a new passphrase")?;
    let (code, said) = restore("renewed", disk, renewed)?;
    ensure!(code == 0 && has_bundle("renewed"), "{code}: {said}");

    // As version 1.1 has left them.
    cluster.run(&["backup", "off", "--force"])?.ok()?;
    former.iter().try_for_each(|(content, path)| fs::write(path, content))?;
    let (code, said) = restore("without-builds", disk, renewed)?;
    ensure!(code == 0 && said.contains("with 1 app,") && !has_bundle("without-builds"), "{code}: {said}");
    Ok(())
}

fn latest_bundles(target: &str) -> Result<std::path::PathBuf> {
    let latest = fs::read_dir(target)?.flatten().find(|one| one.file_name().to_string_lossy().ends_with("-latest"));
    Ok(latest.context("the folder of the latest state")?.path().join("bundles"))
}

fn temporary_keys_and_a_bucket_with_versioning(cluster: &Cluster, store: &S3, passphrase: &str) -> Result<()> {
    store.enable_versioning("backups")?;
    let keys = store.require_temporary_keys()?;
    let set = ["backup", "set", "s3://backups/home"];
    let (code, said) = run_with(&keys[..2], cluster, store, "", &set)?;
    ensure!(code == 1 && said.contains("Nothing was changed"), "without the session token: {code}: {said}");
    let (code, said) = run_with(&keys, cluster, store, "", &set)?;
    ensure!(code == 0 && said.contains("keys are temporary") && said.contains("has versioning"), "{code}: {said}");
    cluster.json(&["backup", "create"])?;
    let folder = tempfile::tempdir()?;
    let to = folder.path().join("restored");
    let restore = ["backup", "restore", "s3://backups/home", "--data-dir", to.to_str().context("path")?];
    let (code, said) = run_with(&keys, cluster, store, passphrase, &restore)?;
    ensure!(code == 0 && said.contains("with 1 app,"), "{code}: {said}");
    Ok(())
}

#[test]
fn a_new_target_has_everything_at_once_and_a_check_finds_all_that_it_loses() -> Result<()> {
    let (cluster, target) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let url = target.path().to_str().context("path")?;
    cluster.run(&["deploy", app::example(APP).to_str().context("path")?])?.ok()?;
    cluster.run(&["backup", "set", url])?.ok()?;
    let states = || {
        let shown = cluster.json(&["backup", "show"])?;
        let parts = shown["rescue"].as_array().context("no answer about a rescue")?.iter();
        anyhow::Ok(Vec::from_iter(parts.map(|part| format!("{} {}", part["kind"], part["state"]).replace('"', ""))))
    };
    ensure!(states()? == ["state stored", "kit missing", "build stored"], "{:?}", states()?);
    cluster.until_problem("no rescue is possible without the recovery kit")?;

    let older = cluster.json(&["backup", "show"])?["last"]["name"].as_str().context("a backup")?.to_owned();
    cluster.json(&["backup", "create"])?;
    cluster.run(&["backup", "check"])?.ok()?;
    fs::remove_file(target.path().join(&older))?;
    let found = cluster.run(&["backup", "check"])?.failed(1)?;
    ensure!(found.contains(&format!("has lost {older}")), "{found}");

    // Each round of the latest state stores missing builds again, and may come before the check.
    let cluster_name = older.rsplit_once('-').context("a name")?.0;
    let bundles = target.path().join(format!("{cluster_name}-latest/bundles"));
    until("a check to miss the build", 2 * PATIENCE, || {
        fs::remove_dir_all(&bundles)?;
        let found = cluster.run(&["backup", "check"])?.failed(1)?;
        ensure!(found.contains("has lost the build of"), "{found}");
        Ok(())
    })?;
    until("the build to be stored again", 2 * PATIENCE, || {
        ensure!(states()?.contains(&"build stored".to_owned()) && bundles.exists(), "{:?}", states()?);
        Ok(())
    })?;
    cluster.run(&["backup", "check"])?.ok().map(drop)
}

#[test]
fn an_idle_cluster_reads_its_bucket_less_than_2000_times_a_day() -> Result<()> {
    /// One every 30 s, and one for each check of the target.
    const MARKERS_A_DAY: usize = 2880 + 288;
    /// Five minutes, in which everything that is not hourly or daily happens.
    const MARKERS: usize = 11;
    if !skip::python_tools_or_skip("the requests of an idle cluster") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let store = S3::start(folder.path(), "backups")?;
    let (code, said) = run(&cluster, &store, "", &["backup", "set", "s3://backups/home"])?;
    ensure!(code == 0, "{said}");
    cluster.json(&["backup", "create"])?;
    let requests_during = |markers: usize| {
        let earlier = store.requests()?.len();
        until("the markers", Duration::from_secs(60) * u32::try_from(markers)?, || {
            let requests = store.requests()?.split_off(earlier);
            let written =
                requests.iter().filter(|(method, path)| *method == "PUT" && path.contains(".writer-")).count();
            ensure!(written >= markers, "{written} of {markers} were written");
            Ok(requests)
        })
    };
    // The latest state follows the backup.
    requests_during(3)?;
    let requests = requests_during(MARKERS)?;
    // The state changes when other tests add networks. Storing it reads and raises the serial, and uses its own folder.
    let is_read = |(method, path): &&(&str, String)| ["GET", "HEAD"].contains(method) && !path.contains("-latest/");
    let changes = requests.iter().filter(|(method, path)| *method == "PUT" && path.contains(".serial-")).count();
    let reads = requests.iter().filter(is_read).count().saturating_sub(changes);
    eprintln!("{reads} reads in five minutes, besides those for {changes} changes of the state");
    ensure!(reads > 0 && reads * MARKERS_A_DAY / MARKERS < 2000, "{requests:?}");
    Ok(())
}

#[test]
fn a_copy_for_a_drill_leaves_the_backups_of_the_real_cluster_alone() -> Result<()> {
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let path = |name: &str| folder.path().join(name).display().to_string();
    fs::create_dir(path("target"))?;
    let passphrase =
        cluster.json(&["backup", "set", &path("target")])?["passphrase"].as_str().context("a passphrase")?.to_owned();
    cluster.json(&["backup", "create"])?;
    let said = |command: &mut Command| run_with_passphrase(command, &passphrase).map(|(code, text)| (code == 0, text));
    let ports: Vec<_> = free_ports(2)?.iter().map(|address| address.port().to_string()).collect();
    let restore = |name: &str, more: &[&str]| {
        let listen = ["--advertise", "127.0.0.1", "--rest-port", &ports[0], "--grpc-port", &ports[1], "--plain-http"];
        said(
            cluster
                .command(&["backup", "restore", &path("target"), "--name", name, "--data-dir", &path(name)])?
                .args(listen)
                .args(more),
        )
    };
    let in_drill =
        |args: &[&str]| said(cluster.command(args)?.env("PONTOON_URL", format!("http://127.0.0.1:{}", ports[0])));

    let (restored, text) = restore("drill", &[])?;
    ensure!(restored, "{text}");
    let _drill =
        Process::start("drill", &["controller", "--config", &path("drill/config.toml")], path("drill.log").into())?;
    cluster.run(&["app", "create", "real"])?.ok()?;
    cluster.json(&["backup", "create"])?;
    let before = cluster.json(&["backup", "list"])?;
    for args in [&["app", "create", "first-in-drill"][..], &["app", "create", "second-in-drill"], &["backup", "create"]]
    {
        until("the copy to answer", PATIENCE, || {
            in_drill(args).and_then(|(done, text)| done.then_some(()).context(text))
        })?;
    }
    let after = cluster.json(&["backup", "list"])?;
    ensure!(after.as_array().map(Vec::len) == before.as_array().map(Vec::len), "{before} has become {after}");

    let found = cluster.run(&["backup", "check"])?.failed(1)?;
    ensure!(found.contains("another cluster writes to the backup target"), "{found}");
    cluster.until_problem("another cluster writes to the backup target")?;
    let (taken, text) = in_drill(&["backup", "take-over", "--yes"])?;
    ensure!(!taken && text.contains("--force"), "{text}");
    let (restored, text) = restore("new", &[])?;
    ensure!(!restored && text.contains("--writer original") && text.contains("--writer restored-"), "{text}");
    let (restored, text) = restore("new", &["--writer", "original"])?;
    ensure!(restored && text.contains("with 1 app,"), "{text}");
    Ok(())
}

#[test]
fn the_latest_state_does_not_wait_for_a_slow_bundle() -> Result<()> {
    if !skip::python_tools_or_skip("backups over a slow line") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let store = S3::start(folder.path(), "backups")?;
    let (line, url) = (Proxy::start(store.address)?, "s3://backups/home");
    let endpoint = format!("--endpoint=http://{}", line.address());
    let (_, said) = run(&cluster, &store, "", &["backup", "set", url, &endpoint, "-o", "json"])?;
    let set: serde_json::Value = serde_json::from_str(&said).context(said)?;
    let passphrase = set["passphrase"].as_str().context("a passphrase")?;
    cluster.json(&["backup", "create"])?;

    // The bundle takes 200 s.
    line.change(|link| link.to_target.bytes_per_second = Some(10_000));
    let source = app::copy_of(APP, folder.path())?;
    fs::write(source.join("ballast"), Vec::<u8>::from_iter(rand::random_iter().take(2_000_000)))?;
    cluster.run(&["deploy", source.to_str().context("path")?])?.ok()?;
    until_a_new_app_is_restored(&cluster, |to| {
        Ok(run(&cluster, &store, passphrase, &["backup", "restore", url, "--data-dir", to])?.1)
    })
}

#[test]
fn the_latest_state_does_not_wait_for_a_damaged_bundle() -> Result<()> {
    let (cluster, target) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let url = target.path().to_str().context("path")?;
    cluster.run(&["deploy", app::example(APP).to_str().context("path")?])?.ok()?;
    cluster.until_bundles_everywhere(APP)?;
    let set = cluster.json(&["backup", "set", url])?;
    let passphrase = set["passphrase"].as_str().context("a passphrase")?;
    let latest = until("the first latest state", PATIENCE, || {
        let found =
            Command::new("find").args([url, "-path", "*-latest/*.backup", "-printf", "%h", "-quit"]).output()?;
        ensure!(!found.stdout.is_empty(), "there is none");
        Ok(String::from_utf8(found.stdout)?)
    })?;

    cluster.blob_paths().iter().try_for_each(|path| fs::write(path, "damaged"))?;
    fs::remove_dir_all(format!("{latest}/bundles"))?;
    until_a_new_app_is_restored(&cluster, |to| {
        Ok(run_with_passphrase(&mut cluster.command(&["backup", "restore", url, "--data-dir", to])?, passphrase)?.1)
    })?;
    until("the third failure", 2 * PATIENCE, || cluster.until_problem("is damaged on the leader"))
}

/// `restore` gets an empty folder, and returns all that the command said.
fn until_a_new_app_is_restored(cluster: &Cluster, restore: impl Fn(&str) -> Result<String>) -> Result<()> {
    cluster.run(&["app", "create", "newer"])?.ok()?;
    until("a state with the newer app", 2 * PATIENCE, || {
        let said = restore(&tempfile::tempdir()?.path().to_string_lossy())?;
        ensure!(said.contains("with 2 apps"), "{said}");
        Ok(())
    })
}
