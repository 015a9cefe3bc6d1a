//! Pontoon beside Nomad and Docker Swarm, each on three machines of the lab that all are servers and hosts: idle memory, starting 20
//! containers, and replacing those of a machine that loses power. Times are those at which Docker has started the containers, so no
//! orchestrator is believed, and asking does not count.

mod peers;

use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::lab::{Installed, Lab, Options, Role, Site};
use pontoon_testbed::{binary, until};

use crate::figure::{self, RUNS};
use crate::usage;

const CONTAINERS: usize = 20;
const COMMAND: &str = "python3 -m http.server $PORT";
const LIMIT: Duration = Duration::from_secs(240);
const SETTLE: Duration = Duration::from_secs(45);
/// Between two questions to Docker, which would otherwise take the processor from what is measured.
const PAUSE: Duration = Duration::from_secs(2);

trait Orchestrator {
    /// On a lab where Pontoon runs. `source` is the app for Pontoon; the others run [`COMMAND`] in its image.
    fn set_up(&self, lab: &Lab, source: &str) -> Result<()>;
    fn scale(&self, lab: &Lab, count: usize) -> Result<()>;
    /// Fails unless all three machines take containers.
    fn leader(&self, lab: &Lab) -> Result<Site>;
}

struct Pontoon;

impl Orchestrator for Pontoon {
    fn set_up(&self, lab: &Lab, source: &str) -> Result<()> {
        Site::THREE.into_iter().try_for_each(|site| lab.join(site, Role::Balancer))?;
        lab.ok(&["deploy", source]).map(drop)
    }

    fn scale(&self, lab: &Lab, count: usize) -> Result<()> {
        lab.ok(&["scale", &count.to_string(), "--app", "web"]).map(drop)
    }

    fn leader(&self, lab: &Lab) -> Result<Site> {
        lab.until_hosts_up()?;
        lab.json(&["status"])?["leader"].as_str().context("no leader")?.parse()
    }
}

pub(crate) fn run() -> Result<()> {
    let nomad = measure(&peers::Nomad::find()?).context("Nomad")?;
    let swarm = measure(&peers::Swarm).context("Swarm")?;
    let ours = measure(&Pontoon).context("Pontoon")?;
    for (name, theirs) in [("nomad", nomad), ("swarm", swarm)] {
        figure::print_beside("idle_pss_with_docker", ours.memory, "MB", name, theirs.memory);
        figure::print_beside("start_20", ours.start, "s", name, theirs.start);
        figure::print_beside("lost_host_replaced", ours.replacement, "s", name, theirs.replacement);
    }
    Ok(())
}

struct Figures {
    memory: f64,
    start: f64,
    replacement: f64,
}

fn measure(orchestrator: &dyn Orchestrator) -> Result<Figures> {
    let source = tempfile::tempdir()?;
    let manifest = format!(
        "name = 'web'\nbuild = {{ runtime = 'procfile-13', packages = ['python3'] }}\nprocesses.web = '{COMMAND}'\n\
         scale.web = {{ count = 1, memory = '64M' }}\n"
    );
    fs::write(source.path().join("pontoon.toml"), manifest)?;
    // Machines that ran the same file would share its pages.
    let installed = Some(Installed::everywhere(binary::pontoon()?));
    let lab = &Lab::start(&Options { sources: vec![source.path().into()], installed, ..Options::measured() })?;
    orchestrator.set_up(lab, &source.path().to_string_lossy())?;
    // Returns how long it has taken.
    let scale = |count| {
        let begun = SystemTime::now();
        orchestrator.scale(lab, count)?;
        until_running(lab, count, begun)
    };
    let until_whole = || until("three machines", LIMIT, || orchestrator.leader(lab));

    until_whole()?;
    scale(3)?;
    thread::sleep(SETTLE);
    let memory = Site::THREE.into_iter().map(|site| memory(lab, site)).collect::<Result<Vec<_>>>()?;

    let (mut starts, mut replacements) = (Vec::new(), Vec::new());
    for _ in 0..RUNS {
        let victim = until_whole()?.others()[1];
        scale(0)?;
        starts.push(scale(CONTAINERS)?);
        thread::sleep(SETTLE / 3);
        ensure!(!start_times(lab, victim)?.is_empty(), "{victim} runs no container");
        let lost = SystemTime::now();
        lab.machines.power_off(&[victim])?;
        replacements.push(until_running(lab, CONTAINERS, lost)?);
        lab.machines.power_on(&[victim])?;
    }
    eprintln!("  MB of each machine: {memory:.0?}; starts: {starts:.1?}; replacements: {replacements:.1?}");
    Ok(Figures {
        memory: figure::median(memory),
        start: figure::median_seconds(&starts),
        replacement: figure::median_seconds(&replacements),
    })
}

/// Returns when the last container was started, counted from `since`.
fn until_running(lab: &Lab, count: usize, since: SystemTime) -> Result<Duration> {
    until(&format!("{count} containers"), LIMIT, || {
        thread::sleep(PAUSE);
        let all = lab.machines.running().into_iter().map(|site| start_times(lab, site));
        let all = all.collect::<Result<Vec<_>>>()?.concat();
        ensure!(all.len() == count, "{} run", all.len());
        Ok(all.into_iter().max().and_then(|last| last.duration_since(since).ok()).unwrap_or_default())
    })
}

fn start_times(lab: &Lab, site: Site) -> Result<Vec<SystemTime>> {
    let script = "all=$(docker ps --quiet); echo $all | xargs -r docker inspect --format '{{.State.StartedAt}}' | date -f - +%s.%N";
    let times = lab.machines.on(site, script)?;
    times.lines().map(|seconds| Ok(UNIX_EPOCH + Duration::from_secs_f64(seconds.parse()?))).collect()
}

/// Docker counts, because Swarm is a part of it. Its shims and the apps do not.
fn memory(lab: &Lab, site: Site) -> Result<f64> {
    let script =
        "for pid in $(pgrep --exact 'dockerd|containerd|pontoon|nomad'); do grep ^Pss: /proc/$pid/smaps_rollup; done";
    lab.machines.on(site, script)?.lines().map(|line| usage::mb_in(line, "Pss")).sum()
}
