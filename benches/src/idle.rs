//! What an idle machine with all three roles uses, on the three-site lab with one app, and the size of the binary.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use pontoon_testbed::binary;
use pontoon_testbed::lab::{Installed, Lab, Options, Role, Site, images};

use crate::{figure, usage};

const ROLES: [Role; 3] = [Role::Controller, Role::Agent, Role::Balancer];
/// Until the deployment is no longer watched.
const SETTLE: Duration = Duration::from_secs(45);
/// Long enough for the audits and probes that run every 30 or 60 s.
const WINDOW: Duration = Duration::from_secs(60);

/// A file of /proc/PID for each process of a role. An agent has two.
fn read(lab: &Lab, site: Site, role: Role, file: &str) -> Result<Vec<String>> {
    let pids = lab.machines.on(site, &format!("pgrep --full '^[^ ]*pontoon {role} --config'"))?;
    pids.lines().map(|pid| lab.machines.on(site, &format!("cat /proc/{pid}/{file}"))).collect()
}

/// The processor time that a role and the programs that it has called have used so far.
fn cpu(lab: &Lab, site: Site, role: Role) -> Result<(Instant, Duration)> {
    let of_process = |stat: &String| usage::times_in(stat).map(|(own, children)| own + children);
    let used = read(lab, site, role, "stat")?.iter().map(of_process).sum::<Result<_>>()?;
    Ok((Instant::now(), used))
}

/// Prints each role's highest value, and the highest sum of a machine. `values` has the roles of one machine after the other.
fn print(name: &str, values: &[f64], unit: &str) {
    for (at, role) in ROLES.iter().enumerate() {
        let of_role = values.iter().skip(at).step_by(ROLES.len());
        figure::print(&format!("idle_{name}_{role}"), of_role.copied().fold(0.0, f64::max), unit);
    }
    let machines = values.chunks(ROLES.len()).map(|machine| machine.iter().sum::<f64>());
    figure::print(&format!("idle_{name}_machine"), machines.fold(0.0, f64::max), unit);
}

pub(crate) fn run() -> Result<()> {
    let app = images::in_repository("testbed/tests/nat/app");
    // Machines that ran the same file would share its pages.
    let lab = Lab::start(&Options {
        sources: vec![app.clone()],
        installed: Some(Installed::everywhere(binary::pontoon()?)),
        ..Options::measured()
    })?;
    Site::THREE.into_iter().try_for_each(|site| lab.join(site, Role::Balancer))?;
    lab.ok(&["deploy", app.to_str().context("a path that is not UTF-8")?])?;
    lab.ok(&["scale", "3", "--app", "echo"])?;
    thread::sleep(SETTLE);

    let all = || Site::THREE.into_iter().flat_map(|site| ROLES.map(|role| (site, role)));
    let before = all().map(|(site, role)| cpu(&lab, site, role)).collect::<Result<Vec<_>>>()?;
    thread::sleep(WINDOW);
    let shares = all().zip(before).map(|((site, role), (began, before))| {
        let (ended, after) = cpu(&lab, site, role)?;
        Ok(100.0 * (after - before).div_duration_f64(ended - began))
    });
    let shares = shares.collect::<Result<Vec<_>>>()?;
    eprintln!("  % of a core, by machine and role: {shares:.2?}");
    print("cpu", &shares, "%");

    let memory = all().map(|(site, role)| read(&lab, site, role, "smaps_rollup")).collect::<Result<Vec<_>>>()?;
    for (name, field) in [("pss", "Pss"), ("rss", "Rss"), ("anonymous", "Anonymous")] {
        let of_role = |texts: &Vec<String>| texts.iter().map(|text| usage::mb_in(text, field)).sum();
        print(name, &memory.iter().map(of_role).collect::<Result<Vec<_>>>()?, "MB");
    }
    figure::print("binary_size", std::fs::metadata(binary::pontoon()?)?.len() as f64 / 1e6, "MB");
    Ok(())
}
