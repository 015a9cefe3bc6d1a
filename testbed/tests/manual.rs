//! The samples of output in the manual that need only a local cluster. The tests of `servers` have the others.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use pontoon_testbed::cluster::{PATIENCE, output_of};
use pontoon_testbed::{Cluster, Options, app, manual, skip, until};

/// Runs `commands` in a shell, and returns their standard output and error as a terminal would mix them.
pub(super) fn type_in(cluster: &Cluster, folder: &Path, commands: &str) -> Result<String> {
    let pontoon = cluster.command(&[])?;
    let mut shell = Command::new("bash");
    shell.args(["-ec", &format!("exec </dev/null 2>&1; pontoon() {{ \"$0\" \"$@\"; }}\n{commands}")]);
    shell.arg(pontoon.get_program()).envs(pontoon.get_envs().filter_map(|(name, value)| Some((name, value?))));
    output_of(shell.current_dir(folder))?.ok()
}

fn follow(cluster: &Cluster, folder: &Path, sample: &str) -> Result<()> {
    let printed = type_in(cluster, folder, &manual::commands_before(sample)?)?;
    // The planner may choose either host, and a word with a digit may differ.
    manual::shows(sample, &printed.replace("host-east", "fra-web-1").replace("host-west", "nyc-web-1"))
}

#[test]
fn getting_started_prints_what_its_page_shows() -> Result<()> {
    if !skip::docker_or_skip("the first steps of the manual") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let files = [("pontoon.toml", "name = \"hello\"\n"), ("index.html", "<h1>Hello</h1>\n")];
    let source = app::write(folder.path(), "hello", &files)?;
    let samples = ["hello-deploy", "hello-scale", "hello-env", "hello-rollback"];
    samples.iter().try_for_each(|sample| follow(&cluster, &source, sample))?;
    cluster.until_serves("hello.localhost", "Hello")
}

#[test]
fn rollbacks_and_services_print_what_their_pages_show() -> Result<()> {
    if !skip::root_or_skip("the manual's pages on rollbacks and databases") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let files = [("pontoon.toml", "name = \"shop\"\n"), ("index.html", "first")];
    let source = app::write(folder.path(), "shop", &files)?;
    let history = "pontoon deploy; pontoon env set CURRENCY=EUR; echo second >index.html; pontoon deploy";
    type_in(&cluster, &source, history)?;
    ["release-list", "rollback", "db-create"].iter().try_for_each(|sample| follow(&cluster, &source, sample))?;
    until("a backup", PATIENCE, || type_in(&cluster, &source, "pontoon db backup shop-db"))?;
    follow(&cluster, &source, "db-list")?;
    until("the archive to be listed", PATIENCE, || follow(&cluster, &source, "db-show"))?;
    cluster.until_serves("shop.localhost", "first")
}

#[test]
fn a_test_names_each_sample() -> Result<()> {
    let mut grep = Command::new("grep");
    grep.args(["-rl", "--include=*.rs", "manual::shows", "tests"]).current_dir(env!("CARGO_MANIFEST_DIR"));
    let files = output_of(&mut grep)?.ok()?;
    let read = |file| std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file));
    let tests = files.lines().map(read).collect::<Result<String, _>>()?;
    let names = manual::samples()?.into_iter().map(|sample| sample.name);
    let unchecked = Vec::from_iter(names.filter(|name| !tests.contains(&format!("\"{name}\""))));
    ensure!(unchecked.is_empty(), "no test compares these samples with real output: {unchecked:?}");
    Ok(())
}
