//! A second machine that is started from a copy of a host's disk.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::process::{self, Process};
use pontoon_testbed::{Cluster, Options, app, until};

const APP: &str = "procfile-hello";

#[test]
fn a_clone_is_refused_even_while_its_host_is_down_and_a_move_works() -> Result<()> {
    let (mut cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    cluster.run(&["deploy", app::example(APP).to_str().context("path")?])?.ok()?;
    cluster.run(&["scale", "2", "--app", APP])?.ok()?;
    cluster.until_routed(APP, 2)?;
    let servos = |cluster: &Cluster| cluster.json(&["http", "routes"]);
    let east = |cluster: &Cluster, state: &str| {
        until(&format!("host-east to be {state}"), PATIENCE, || {
            let hosts = cluster.json(&["host", "list"])?;
            ensure!(hosts[0]["name"] == "host-east" && hosts[0]["state"] == state, "{hosts}");
            Ok(())
        })
    };
    let before = servos(&cluster)?;

    // Without the records of the original's processes, which the copy would find running on this machine.
    let (original, copy) = (cluster.agent_data()[0].clone(), folder.path().join("agent"));
    ensure!(Command::new("cp").arg("-a").args([&original, &copy]).status()?.success());
    fs::remove_dir_all(copy.join("servos"))?;
    let config = fs::read_to_string(cluster.agent_config(0))?;
    let config = config.replace(original.to_str().context("path")?, copy.to_str().context("path")?);
    let file = folder.path().join("agent.toml");
    fs::write(&file, config.replace("127.0.0.1\"", "127.0.0.2\""))?;
    let args = ["agent", "--config", file.to_str().context("path")?];
    let mut clone = Process::start("clone", &args, folder.path().join("clone.log"))?;

    let result = (|| {
        cluster.until_problem("host-east in test.east has a clone at 127.0.0.")?;
        until("the clone to stop its servos and say why", PATIENCE, || {
            ensure!(clone.log().contains("this machine is a clone of host host-east"), "{}", clone.log_tail());
            ensure!(process::servos_below(&copy).is_empty());
            Ok(())
        })?;
        ensure!(servos(&cluster)? == before, "the original keeps its servo");

        cluster.agents[0].kill()?;
        east(&cluster, "lost")?;
        clone.kill()?;
        clone.restart()?;
        let refusals = |cluster: &Cluster| {
            cluster.controllers.iter().map(|one| one.log().matches("is a clone").count()).sum::<usize>()
        };
        let so_far = refusals(&cluster);
        until("another refusal", PATIENCE, || {
            ensure!(refusals(&cluster) > so_far);
            Ok(())
        })?;
        east(&cluster, "lost")?;

        // An operator makes it the host, as its log says.
        clone.kill()?;
        fs::remove_file(copy.join("refused-as-clone"))?;
        clone.restart()?;
        east(&cluster, "up")
    })();
    clone.kill()?;
    process::servos_below(&copy).into_iter().for_each(process::end);
    result
}
