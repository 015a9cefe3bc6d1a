//! The backup of each release is restored by this version, on a new controller.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::ports::free_ports;
use pontoon_testbed::process::Process;
use pontoon_testbed::{binary, skip, until};
use serde_json::Value;

use super::stored::{output_of, released_file};

const SINCE_0_2: &str = "cache db db-standby notes shop stack-back stack-front";

#[test]
fn each_is_restored_with_its_apps_and_their_variables() -> Result<()> {
    restore("1532e10", "procfile-hello static-site")?;
    restore("1291371d", SINCE_0_2)?;
    restore("83b32897", &format!("{SINCE_0_2} ledger wiki"))?;
    restore("9fcff054", &format!("{SINCE_0_2} ledger wiki pair"))?;
    restore("a4ae9b20", &format!("{SINCE_0_2} ledger wiki pair aged queue forgetful"))
}

fn restore(commit: &str, apps: &str) -> Result<()> {
    let file = || released_file(commit, "backup.age");
    if !skip::released_data_or_skip(&format!("the backup of {commit}"), file().map(drop)) {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let [grpc, rest] = free_ports(2)?[..] else { bail!("no ports") };
    let run = |token: &str, line: &str| {
        let mut command = Command::new(binary::pontoon()?);
        command.args(line.split(' ')).current_dir(&folder).env("XDG_CONFIG_HOME", folder.path());
        command.env("PONTOON_URL", format!("http://{rest}")).env("PONTOON_TOKEN", token);
        output_of(command.env("PONTOON_PASSPHRASE", "released-main-2026"))?.ok().context(line.to_owned())
    };
    let json =
        |token: &str, line: &str| anyhow::Ok(serde_json::from_str::<Value>(&run(token, &format!("{line} -o json"))?)?);
    fs::copy(file()?, folder.path().join("backup.age"))?;
    let (grpc, rest) = (grpc.port(), rest.port());
    let own = format!("--name restored --advertise 127.0.0.1 --grpc-port {grpc} --rest-port {rest} --plain-http");
    run("none", &format!("backup restore backup.age --data-dir data {own}"))?;
    let config = folder.path().join("data/config.toml");
    let args = ["controller", "--config", config.to_str().context("path")?];
    let mut controller = Process::start("controller", &args, folder.path().join("log"))?;

    let token =
        until("an admin's token", PATIENCE, || json("none", "controller admin-token --config data/config.toml"))?;
    let token = token["token"].as_str().with_context(|| format!("no token in {token}"))?;
    ensure!(json(token, "status")?["feature_level"] == pontoon_model::OLDEST_LEVEL);
    for app in apps.split(' ') {
        ensure!(!json(token, &format!("app show {app}"))?["live"].is_null(), "{app} of {commit} is not live");
        // Its values are sealed with the keys in the backup.
        run(token, &format!("env list --show --app {app}"))?;
    }
    run(token, "app create after-the-restore")?;
    controller.stop()
}
