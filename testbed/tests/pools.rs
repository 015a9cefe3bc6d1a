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
#[derive(Clone, Copy)]
struct Place<'a> {
    provider: &'a str,
    region: &'a str,
    size: &'a str,
    image: &'a str,
}

const PLACES: [Place<'static>; 3] = [
    Place { provider: "ec2", region: "eu-central-1", size: "t3.small", image: "ami-12c6146b" },
    Place { provider: "digitalocean", region: "fra1", size: "s-1vcpu-1gb", image: "debian-13-x64" },
    Place { provider: "hetzner", region: "fsn1", size: "cx23", image: "debian-13" },
];

/// Returns its warnings.
fn create(cluster: &Cluster, name: &str, place: &Place<'_>, endpoint: &str, more: &[&str]) -> Result<String> {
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
) -> Result<String> {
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
    Ok(String::from_utf8(output.stderr)?)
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
    create(cluster, "sold-out", &Place { size: "cx33", ..PLACES[2] }, &others.url, &[])?;
    until("the reason", PATIENCE, || {
        let log = cluster.run(&["pool", "logs", "sold-out"])?.ok()?;
        ensure!(log.contains("no such machine at the moment"), "{log}");
        Ok(())
    })?;
    // The session token must also survive `pool resize`.
    let keys = ec2.require_temporary_keys()?;
    let options = [
        ["disk=50", "public_ip=true"],
        ["ssh_key=289794", "vpc=760e09ef-dc84-11e8-981e-3cfdfeaae000"],
        ["network=7", "firewall=8"],
    ];
    for (place, [one, other]) in PLACES.iter().zip(options) {
        let endpoint = if place.provider == "ec2" { &ec2_url } else { &others.url };
        create_with(&keys, cluster, place.provider, place, endpoint, &["--option", one, "--option", other])?;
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
        let log = cluster.json(&["pool", "logs", provider])?.to_string();
        ensure!(log.contains("fewer machines than the minimum") && log.contains("was terminated"), "{log}");
        cluster.run(&["pool", "remove", provider])?.ok()?;
    }
    Ok(())
}

#[test]
fn a_pool_that_would_never_get_a_machine_is_refused_at_once() -> Result<()> {
    if !skip::python_tools_or_skip("checks of pools") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let (moto, others) = (S3::start(folder.path(), "unused")?, Played::start("providers.py", &[])?);
    let (proxy, [ec2, ocean, hetzner]) = (Played::start("ec2_proxy.py", &[&moto.url()])?, PLACES);
    let foreign = if cfg!(target_arch = "aarch64") { "cx23" } else { "cax11" };
    for (place, option, reason) in [
        (Place { image: "ami-00000000", ..ec2 }, "key=a", "ami-00000000"),
        (Place { size: "t3.smal", ..ec2 }, "key=a", "t3.smal"),
        (Place { size: "t4g.small", ..ec2 }, "key=a", "for the image's architecture"),
        (ec2, "disk=1", "needs a disk of at least"),
        (Place { size: "512mb", ..ocean }, "ssh_key=1", "no type 512mb; it has c-2, s-1vcpu-1gb"),
        (Place { size: "c-2", ..ocean }, "ssh_key=1", "no region fra1 for c-2; it has nyc3"),
        (Place { image: "debian-13", ..ocean }, "ssh_key=1", "the image debian-13 cannot be used"),
        (Place { image: "62137902", ..ocean }, "ssh_key=1", "no region fra1 for the image"),
        (ocean, "ssh_key=laptop", "the ID or the MD5 fingerprint"),
        (Place { size: "cx22", ..hetzner }, "ssh_key=a", "no type cx22; it has cax11, cx23, cx33"),
        (Place { region: "fra1", ..hetzner }, "ssh_key=a", "no region fra1 for cx23; it has fsn1"),
        (Place { image: "debian-9", ..hetzner }, "ssh_key=a", "no image debian-9"),
        (Place { size: foreign, ..hetzner }, "ssh_key=a", "of that architecture"),
    ] {
        let endpoint = if place.provider == "ec2" { &proxy.url } else { &others.url };
        let refusal = create(&cluster, "bad", &place, endpoint, &["--option", option]).err().context(reason)?;
        ensure!(refusal.to_string().contains(reason), "{reason}: {refusal}");
    }
    ensure!(cluster.json(&["pool", "list"])? == serde_json::json!([]));

    let keys = [("AWS_ACCESS_KEY_ID", "NARROW".into()), ("AWS_SECRET_ACCESS_KEY", "a secret".into())];
    let warnings = create_with(&keys, &cluster, "narrow", &ec2, &proxy.url, &["--dry-run"])?;
    ensure!(warnings.contains("were not checked") && warnings.contains("no balancer in ec2"), "{warnings}");
    drop(proxy);
    cluster.run(&["pool", "resize", "narrow", "--max", "1"])?.ok()?;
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
        ensure!(calls(&format!("{name} disk"))? == 30);
        ensure!(counted == [1 + u64::from(name == "full"), 1 + u64::from(name == "limited")], "{name}: {counted:?}");
    }
    Ok(())
}
