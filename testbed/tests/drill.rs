//! `pontoon drill` on the lab, with a database under load and an app in every site.

use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use pontoon_api::operations::Operation;
use pontoon_model::operations::drill::Drill;
use pontoon_testbed::cluster::{Output, PATIENCE};
use pontoon_testbed::lab::{Database, Journal, Lab, Options, Role, Site, images};
use pontoon_testbed::{skip, until};

fn in_lab(test: impl FnOnce(&Database) -> Result<()>) -> Result<()> {
    if !skip::lab_or_skip("drills") {
        return Ok(());
    }
    let app = images::in_repository("testbed/tests/nat/app");
    Database::run(Options { sources: vec![app.clone(), Journal::source()], ..Options::default() }, 3, |database| {
        Site::THREE.into_iter().try_for_each(|site| database.lab.join(site, Role::Balancer))?;
        database.lab.ok(&["deploy", &app.to_string_lossy()])?;
        database.lab.ok(&["scale", "3", "--app", "echo"])?;
        test(database)
    })
}

/// Whether the machine of another site can connect to a port of this one.
fn is_open(lab: &Lab, site: Site, port: u16) -> bool {
    let address = lab.machines.network().address(site);
    lab.machines.on(site.others()[0], &format!("timeout 1 bash -c '</dev/tcp/{address}/{port}'")).is_ok()
}

/// Runs a drill as soon as it is accepted, and `meanwhile` once the site is isolated.
pub fn drill(lab: &Lab, site: Site, meanwhile: impl FnOnce() -> Result<()>) -> Result<Output> {
    let name = site.name();
    until("the drill to be safe", 2 * PATIENCE, || {
        let asked = lab.run(&["drill", &name])?;
        ensure!(asked.code == 2 && asked.stderr.contains("add --yes"), "{}", asked.stderr);
        Ok(())
    })?;
    thread::scope(|scope| {
        let drilling = scope.spawn(|| lab.run(&["drill", &name, "--yes"]));
        let isolated = until("the isolation", PATIENCE, || {
            ensure!(!is_open(lab, site, 7710) || drilling.is_finished(), "its controller is still reached");
            Ok(())
        });
        let done = isolated.and_then(|()| if drilling.is_finished() { Ok(()) } else { meanwhile() });
        let output = drilling.join().expect("no panic")?;
        eprintln!("{}{}", output.stderr, output.stdout);
        done.map(|()| output)
    })
}

#[test]
fn the_site_of_the_primary_and_the_leader_is_drilled_and_ssh_stays_open() -> Result<()> {
    in_lab(|database| {
        let (lab, site) = (&database.lab, database.until_healthy()?.primary()?);
        lab.move_leader(site)?;
        for port in [22, 2222] {
            lab.machines.start_program(site, &format!("ssh{port}"), &format!("busybox httpd -f -p {port}"))?;
        }
        let output = drill(lab, site, || {
            let open = [22, 2222, 80, 7700].map(|port| is_open(lab, site, port));
            ensure!(open == [true, true, false, false], "{open:?}");
            until("`status` to name the drill", PATIENCE, || {
                let status = lab.ok(&["status"])?;
                ensure!(
                    status.contains("is lost") && status.contains("on purpose") && !status.contains("machine remove"),
                    "{status}"
                );
                Ok(())
            })?;
            database.until_served(&site.others())
        })?;
        ensure!(output.ok()?.contains("has survived"));

        let operations: Vec<Operation> = serde_json::from_value(lab.json(&["operation", "list"])?)?;
        let report = operations.into_iter().find_map(|operation| operation.drill).context("no drill is listed")?;
        let probe = |name: &str| report.probes.iter().find(|probe| probe.to_string() == name).context(name.to_owned());
        let (commits, requests) = (probe("commits in db")?, probe("requests to echo")?);
        ensure!(commits.lost == Some(0) && commits.longest_pause_ms > 2_000 && requests.sent > 200, "{report:?}");
        ensure!(
            report.isolated_secs == 120 && report.predicted.iter().any(|gap| gap.starts_with("db pauses")),
            "{report:?}"
        );
        ensure!(lab.ok(&["status", "--sites"])?.contains(&format!("survived a drill of {}", site.name())));
        ensure!(database.until_healthy()?.primary()? != site);
        database.check()?;

        lab.ok(&["deploy", &Journal::source().to_string_lossy()])?;
        let volume: Site = serde_json::from_value(
            lab.json(&["volume", "show", "--app", Journal::NAME])?["volumes"][0]["host"].take(),
        )?;
        until("a replica that is in sync", 2 * PATIENCE, || {
            let shown = lab.json(&["volume", "show", "--app", Journal::NAME])?;
            ensure!(shown["replica"]["loses_nothing"] == true, "{shown}");
            Ok(())
        })?;
        drill(lab, volume, || Ok(()))?.ok()?;
        let shown = lab.ok(&["volume", "show", "--app", Journal::NAME])?;
        ensure!(shown.contains("took over, with every answered write"), "{shown}");
        Ok(())
    })
}

#[test]
fn a_drill_stops_if_it_is_worse_than_predicted_and_its_isolation_ends_without_anybody() -> Result<()> {
    in_lab(|database| {
        let (lab, primary) = (&database.lab, database.until_healthy()?.primary()?);
        let (site, other) = (primary.others()[0], primary.others()[1]);
        lab.move_leader(primary)?;
        let begun = Instant::now();
        let said = drill(lab, site, || database.take_down_member(other))?.failed(1)?;
        ensure!(
            said.contains("stopped early") && is_open(lab, site, 7710) && begun.elapsed() < Drill::DURATION,
            "{said}"
        );
        let refused = lab.run(&["drill", &site.name(), "--yes"])?.failed(1)?;
        ensure!(refused.contains("the cluster is degraded"), "{refused}");
        lab.start_role(other, Role::Agent)?;
        ensure!(lab.ok(&["status", "--sites"])?.contains(&format!("The last drill of {} failed", site.name())));

        let said = drill(lab, site, || lab.signal(primary, Role::Controller, Signal::SIGKILL))?.failed(1)?;
        ensure!(said.contains("the leader has changed") && is_open(lab, site, 7710), "{said}");

        let mut isolated_at = Instant::now();
        let said = drill(lab, site, || {
            isolated_at = Instant::now();
            lab.stop_role(site, Role::Agent)
        })?;
        ensure!(said.failed(1)?.contains(&format!("the connection to the agent of {site} has ended")));
        ensure!(!is_open(lab, site, 7710), "nobody can have removed the rules");
        sleep((Drill::DURATION + Duration::from_secs(12)).saturating_sub(isolated_at.elapsed()));
        ensure!(is_open(lab, site, 7710), "the kernel has not ended the isolation");
        lab.start_role(site, Role::Agent)?;
        database.until_healthy()?;
        ensure!(!lab.machines.on(site, "iptables -t mangle -S")?.contains("DRILL"));
        database.check()
    })
}
