//! A server with 1 GB of memory and 10 GB of disk builds real apps while it serves one. It prints the figures of
//! `benches/README.md`.

use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use pontoon_model::MemoryBytes;
use pontoon_testbed::lab::Site::A;
use pontoon_testbed::lab::images::in_repository;
use pontoon_testbed::lab::servers::{Docker, Options, Servers};

use crate::servers::{default_domain, processes};

/// What the kernel leaves of 1 GB.
const MEMORY: MemoryBytes = MemoryBytes::mib(940);
const DEPLOYS: u32 = 10;

#[test]
fn a_small_server_stays_up_while_it_builds() -> Result<()> {
    let docker = Docker::MissingOnDebian13;
    Servers::test(Options { sites: &[A], docker, disk_mib: Some(10 * 1024), ..Options::default() }, |servers| {
        let (laptop, server) = (servers.laptop(), servers.on(A));
        servers.limit_memory(A, MEMORY)?;
        servers.use_mirrors(A)?;
        // In the lab, the operating system is on another disk.
        server.ok("fallocate --length 2G /var/lib/system")?;
        laptop.ok(format!("pontoon machine add --package /srv/release root@{} --site a", servers.address(A)))?;
        print_use(servers, "all roles")?;
        laptop.ok("pontoon db create postgres db")?;
        print_use(servers, "PostgreSQL")?;
        let before = lasting_processes(servers)?;

        deploy_often(servers, "spring-boot", "src/main/java/notes/App.java")?;
        while_it_serves(servers, "spring-boot", || fail_builds_for_memory(servers))?;
        laptop.ok("pontoon scale web=0 --app spring-boot; pontoon db connect db -- -c 'DROP TABLE notes'")?;

        // The first build of Next.js needs about all that is available, and may fail with this remedy.
        servers.add_swap(A, MEMORY, MemoryBytes::mib(1024))?;
        deploy_often(servers, "next", "app/counter.tsx")?;
        server.ok("! journalctl --unit pontoon-agent | grep 'a disk is nearly full'")?;
        while_it_serves(servers, "next", || {
            laptop.ok("pontoon run --app next -- true; pontoon db export db /run/db.dump; pontoon db backup db")?;
            fail_build_for_space(servers)
        })?;
        ensure!(lasting_processes(servers)? == before, "a role, Docker or the database has restarted");
        Ok(())
    })
}

/// PostgreSQL's checkpointer is also new after the crash of any session.
fn lasting_processes(servers: &Servers) -> Result<[String; 2]> {
    let checkpointer = "SELECT backend_start FROM pg_stat_activity WHERE backend_type = 'checkpointer'";
    Ok([
        servers.on(A).output(processes("docker pontoon-controller pontoon-agent pontoon-balancer"))?,
        servers.laptop().output(format!("pontoon db connect db -- -Atc \"{checkpointer}\""))?,
    ])
}

fn deploy_often(servers: &Servers, app: &str, edited: &str) -> Result<()> {
    let laptop = servers.laptop();
    let generated = Command::new("python3")
        .args(["-Bm", "testbed.apps", "--generate", app])
        .current_dir(in_repository(""))
        .output()?;
    ensure!(generated.status.success(), "cannot generate {app}: {generated:?}");
    laptop.copy(String::from_utf8(generated.stdout)?.trim(), &format!("/srv/{app}"))?;
    laptop.ok(format!("pontoon app create {app}; pontoon db attach db --app {app}"))?;
    let deploy = |edition: u32| {
        let began = Instant::now();
        let script =
            format!("cd /srv/{app}; sed -Ei 's/edition-[0-9]+/edition-{edition}/' {edited}; pontoon deploy -a {app}");
        laptop.says(script, &["can spare", "is live"])?;
        print_use(servers, &format!("{app} {edition}, after {} s", began.elapsed().as_secs()))
    };
    deploy(1)?;
    while_it_serves(servers, app, || (2..=DEPLOYS).try_for_each(deploy))
}

/// The app's page reads from the database. No request may fail, neither for it nor for the controller.
fn while_it_serves(servers: &Servers, app: &str, action: impl FnOnce() -> Result<()>) -> Result<()> {
    let (laptop, address) = (servers.laptop(), servers.address(A));
    let visit = format!("curl -sSf -m 60 -H 'Host: {app}.{}' http://{address}/", default_domain(address));
    let round = format!(r"{visit} -o /dev/null -w '%{{time_total}}\n' >>/run/times && sleep 0.3 && pontoon app list");
    laptop.repeats_during(round, action)?;
    let times = laptop.output("echo $(wc -l </run/times) requests, the slowest $(sort -n /run/times | tail -n 1) s")?;
    println!("figure: {app}: {times}");
    laptop.ok("rm /run/times")
}

/// The command that deploys an app with this build script.
fn deploy_with(servers: &Servers, script: &str) -> Result<&'static str> {
    servers.laptop().ok("install -D /dev/null /srv/procfile-hello/bin/build")?;
    servers.laptop().write("/srv/procfile-hello/bin/build", &format!("#!/bin/sh\n{script}\n"))?;
    Ok("pontoon deploy /srv/procfile-hello")
}

fn fail_builds_for_memory(servers: &Servers) -> Result<()> {
    let (laptop, server) = (servers.laptop(), servers.on(A));
    let take_memory = r#"perl -e 'for (1..200) { push @all, "x" x (5 << 20); select undef, undef, undef, 0.1 }'"#;
    laptop.refuses(deploy_with(servers, take_memory)?, "ran out of memory")?;

    // As on a Raspberry Pi, whose kernel enforces no limits.
    let lift_limit = "docker ps -qf label=pontoon.build | xargs docker update --memory 8g --memory-swap 8g";
    server.ok(format!("systemd-run timeout 60 sh -c 'until {lift_limit}; do sleep 0.5; done'"))?;
    laptop.refuses(deploy_with(servers, take_memory)?, "its host almost ran out of memory")
}

fn fail_build_for_space(servers: &Servers) -> Result<()> {
    let (laptop, server) = (servers.laptop(), servers.on(A));
    let fill_cache = "for part in $(seq 200); do fallocate --length 50M /cache/$part; sleep 0.1; done";
    laptop.refuses(deploy_with(servers, fill_cache)?, "disk was nearly full")?;
    server.until("journalctl --unit pontoon-agent | grep 'enough free disk space again'")
}

fn print_use(servers: &Servers, when: &str) -> Result<()> {
    let used = servers.on(A).output(
        r#"awk '/MemAvailable/ { printf "%d MiB available, ", $2 / 1024 }' /proc/meminfo
        df -m /var/lib | awk 'NR == 2 { print $3, "MiB of disk used" }'"#,
    )?;
    println!("figure: {when}: {used}");
    Ok(())
}
