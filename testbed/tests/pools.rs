//! Pools of machines at EC2, played by moto and `ec2_proxy.py`, and at DigitalOcean and Hetzner, played by `providers.py`.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::ports::free_ports;
use pontoon_testbed::s3::{S3, python_tools};
use pontoon_testbed::{Cluster, Options, http, skip, until};
use serde_json::Value;

/// What `providers.py` accepts.
const TOKEN: &str = "a-token";

/// A script that plays a provider.
struct Played {
    url: String,
    process: Child,
}

impl Played {
    fn start(name: &str, more: &[&str]) -> Result<Self> {
        let port = free_ports(1)?[0].port();
        let process = script(name)?.arg(port.to_string()).args(more).spawn()?;
        let played = Self { url: format!("http://127.0.0.1:{port}"), process };
        until(name, PATIENCE, || http::send(|client| client.get(&played.url)))?;
        Ok(played)
    }
}

impl Drop for Played {
    fn drop(&mut self) {
        // Fails if it has ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn script(name: &str) -> Result<Command> {
    let mut command = Command::new(python_tools()?.join("python"));
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(name));
    Ok(command)
}

/// Where a pool rents its machines.
struct Place<'a> {
    provider: &'a str,
    region: &'a str,
    size: &'a str,
    image: &'a str,
}

const PLACES: [Place<'static>; 3] = [
    Place { provider: "ec2", region: "eu-central-1", size: "t3.small", image: "ami-12c6146b" },
    Place { provider: "digitalocean", region: "fra1", size: "s-1vcpu-1gb", image: "debian-12-x64" },
    Place { provider: "hetzner", region: "fsn1", size: "cx22", image: "debian-12" },
];

fn create(cluster: &Cluster, name: &str, place: &Place<'_>, endpoint: &str, more: &[&str]) -> Result<()> {
    let keys = [("AWS_ACCESS_KEY_ID", "AKID".into()), ("AWS_SECRET_ACCESS_KEY", "a secret".into())];
    create_with(&keys, cluster, name, place, endpoint, more)
}

fn create_with(
    keys: &[(&str, String)],
    cluster: &Cluster,
    name: &str,
    place: &Place<'_>,
    endpoint: &str,
    more: &[&str],
) -> Result<()> {
    let Place { provider, region, size, image } = place;
    let template = ["--provider", provider, "--site", provider, "--region", region, "--type", size, "--image", image];
    let pool = ["--min", "1", "--max", "2", "--endpoint", endpoint];
    let token: &[&str] = if *provider == "ec2" { &[] } else { &["--token-stdin"] };
    let mut command = cluster.command(&[&["pool", "create", name], &template[..], &pool, token, more].concat())?;
    command.env_remove("AWS_SESSION_TOKEN").envs(keys.iter().cloned());
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("token");
    std::fs::write(&path, TOKEN)?;
    let output = command.stdin(File::open(path)?).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()));
    Ok(())
}

fn pool(cluster: &Cluster, name: &str) -> Result<Value> {
    let pools = cluster.json(&["pool", "list"])?;
    let found = pools.as_array().and_then(|pools| pools.iter().find(|pool| pool["name"] == name)).cloned();
    found.with_context(|| format!("no pool {name} in {pools}"))
}

fn until_one_starts(cluster: &Cluster, name: &str) -> Result<()> {
    until("a machine", PATIENCE * 2, || {
        let pool = pool(cluster, name)?;
        let machines = pool["machines"].as_array().context("no machines")?;
        ensure!(machines.len() == 1 && machines[0]["stage"] == "starting" && machines[0]["id"].is_string(), "{pool}");
        Ok(())
    })
}

fn until_empty(cluster: &Cluster, name: &str) -> Result<()> {
    until("the machine to be given back", PATIENCE * 2, || {
        let pool = pool(cluster, name)?;
        ensure!(pool["machines"].as_array().is_some_and(Vec::is_empty), "{pool}");
        Ok(())
    })
}

#[test]
fn a_pool_rents_a_machine_and_gives_it_back() -> Result<()> {
    if !skip::python_tools_or_skip("machines of providers") {
        return Ok(());
    }
    // The clients that the providers publish find what they expect.
    let proof = script("providers.py")?.arg("--prove").stderr(Stdio::piped()).output()?;
    ensure!(proof.status.success(), "{}", String::from_utf8_lossy(&proof.stderr));
    let cluster = Cluster::start(Options::process())?;
    let tried = rented(&cluster);
    if tried.is_err() {
        cluster.print_logs();
    }
    tried
}

fn rented(cluster: &Cluster) -> Result<()> {
    let folder = tempfile::tempdir()?;
    // The same program plays S3 and EC2.
    let (ec2, others) = (S3::start(folder.path(), "unused")?, Played::start("providers.py", &[])?);
    let pool = |name: &str| pool(cluster, name);
    // A dry run rents nothing.
    let ec2_url = ec2.url();
    create(cluster, "ec2", &PLACES[0], &ec2_url, &["--dry-run"])?;
    until("the dry run", PATIENCE, || {
        let pool = pool("ec2")?;
        ensure!(pool["events"].to_string().contains("would provision a machine: there are fewer"), "{pool}");
        ensure!(pool["machines"].as_array().is_some_and(Vec::is_empty), "{pool}");
        Ok(())
    })?;
    // Nobody listens on the lowest port.
    create(cluster, "ec2", &PLACES[0], "http://127.0.0.1:1", &[])?;
    until("the reason", PATIENCE, || {
        let pool = pool("ec2")?;
        ensure!(pool["error"].as_str().is_some_and(|why| why.contains("refused")), "{pool}");
        Ok(())
    })?;
    // The session token must also survive `pool resize`.
    let keys = ec2.require_temporary_keys()?;
    for place in &PLACES {
        create_with(
            &keys,
            cluster,
            place.provider,
            place,
            if place.provider == "ec2" { &ec2_url } else { &others.url },
            &[],
        )?;
    }
    for Place { provider, .. } in &PLACES {
        // A lost answer brings no second machine: the next list shows the first one.
        until_one_starts(cluster, provider)?;
        let refused = cluster.run(&["pool", "remove", provider])?.failed(1)?;
        ensure!(refused.contains("still has 1 machines"), "{refused}");
        cluster.run(&["pool", "resize", provider, "--min", "0", "--max", "0"])?.ok()?;
    }
    for Place { provider, .. } in &PLACES {
        until_empty(cluster, provider)?;
        let log = cluster.json(&["pool", "log", provider])?.to_string();
        ensure!(log.contains("fewer machines than the minimum") && log.contains("was terminated"), "{log}");
        cluster.run(&["pool", "remove", provider])?.ok()?;
    }
    Ok(())
}

/// Takes four minutes, mostly of waiting, so it is one of the slow tests.
#[test]
fn no_fault_of_ec2_and_no_killed_leader_makes_a_second_machine() -> Result<()> {
    if !skip::python_tools_or_skip("faults of EC2") {
        return Ok(());
    }
    let (mut cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let moto = S3::start(folder.path(), "unused")?;
    let proxy = Played::start("ec2_proxy.py", &[&moto.url()])?;
    let calls = |what: &str| -> Result<u64> {
        let calls: Value = serde_json::from_str(&http::send(|client| client.get(&proxy.url))?.1)?;
        Ok(calls[what].as_u64().unwrap_or_default())
    };
    let names = ["full", "limited", "slow", "lost", "hanging"];
    for name in &names[..4] {
        create(&cluster, name, &PLACES[0], &proxy.url, &[])?;
    }
    cluster.until_problem("pool full cannot provision a host: InsufficientInstanceCapacity")?;
    // Otherwise it would wait for two minutes.
    cluster.run(&["pool", "resize", "full"])?.ok()?;
    names[..4].iter().try_for_each(|name| until_one_starts(&cluster, name))?;

    create(&cluster, "hanging", &PLACES[0], &proxy.url, &[])?;
    until("a request for a machine", PATIENCE, || {
        Some(()).filter(|()| calls("hanging RunInstances").is_ok_and(|n| n > 0)).context("none")
    })?;
    let leader = cluster.leader()?;
    cluster.controllers[leader].kill()?;
    for name in names {
        until_one_starts(&cluster, name)?;
        cluster.run(&["pool", "resize", name, "--min", "0", "--max", "0"])?.ok()?;
    }
    cluster.until_problem("requests to the provider of pool limited fail: cannot terminate")?;
    for name in names {
        until_empty(&cluster, name)?;
        let counted = [calls(&format!("{name} RunInstances"))?, calls(&format!("{name} TerminateInstances"))?];
        ensure!(counted == [1 + u64::from(name == "full"), 1 + u64::from(name == "limited")], "{name}: {counted:?}");
    }
    Ok(())
}
