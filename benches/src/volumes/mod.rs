//! Snapshots of volumes beside restic, and the failover to a replica.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::lab::{self, Journal};
use pontoon_testbed::process::Process;
use pontoon_testbed::{Cluster, Options, app, until};

use crate::figure::{self, RUNS, median, median_seconds};

const WRITER: &str = include_str!("writer.py");
/// For the first copy to a replica.
const COPY_TIMEOUT: Duration = Duration::from_secs(3600);

fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn megabytes(folder: &Path) -> Result<f64> {
    let listed = run(Command::new("find").arg(folder).args(["-type", "f", "-printf", "%s\n"]))?;
    Ok(listed.lines().filter_map(|size| size.parse::<f64>().ok()).sum::<f64>() / 1e6)
}

/// Watches the anonymous memory of some processes. The pages of the program's file are left out: all roles share them, and the kernel can
/// drop them.
struct PeakMemory(Arc<AtomicU64>);

impl PeakMemory {
    fn watch(processes: &[Process]) -> Self {
        let (peak, pids) = (Arc::new(AtomicU64::new(0)), processes.iter().filter_map(Process::pid).collect::<Vec<_>>());
        let kibibytes = |pid: &u32| {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
            status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.trim_end_matches("kB").trim().parse().ok())
        };
        let weak = Arc::downgrade(&peak);
        thread::spawn(move || {
            while let Some(peak) = weak.upgrade() {
                peak.fetch_max(pids.iter().filter_map(kibibytes).max().unwrap_or(0), Ordering::Relaxed);
                sleep(Duration::from_millis(20));
            }
        });
        Self(peak)
    }

    /// The most that one of them has had.
    fn megabytes(&self) -> f64 {
        self.0.load(Ordering::Relaxed) as f64 * 1024.0 / 1e6
    }
}

/// An app that writes all the time, and two repositories of its volume.
struct Scene {
    cluster: Cluster,
    kind: &'static str,
    folder: tempfile::TempDir,
    volume: PathBuf,
}

impl Scene {
    fn start(kind: &'static str) -> Result<Self> {
        let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
        let mut scene = Self { cluster, kind, folder, volume: PathBuf::new() };
        fs::create_dir(scene.path("ours"))?;
        scene.cluster.run(&["backup", "set", &scene.path("ours").to_string_lossy()])?.ok()?;
        scene.deploy(100)?;
        let shown = scene.cluster.json(&["volume", "show", "--app", kind])?;
        let path =
            |data: PathBuf| Some(data.join(shown["volumes"][0]["folder"].as_str()?)).filter(|path| path.exists());
        scene.volume = scene.cluster.agent_data().into_iter().find_map(path).context("no volume")?;
        scene.change("fill")?;
        run(Command::new("chown").arg("-R").arg("--reference").args([&scene.volume; 2]))?;
        fs::write(scene.volume.join("go"), "")?;
        scene.restic(&["init"])?;
        Ok(scene)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn deploy(&self, keep: u8) -> Result<()> {
        let manifest = format!(
            "name = \"{0}\"\n[processes]\nworker = \"python3 writer.py /data {0} serve\"\n[scale]\nworker = {{ count = 1 }}\n\
             [snapshots]\nevery = 0\nkeep = {keep}\n[volumes]\ndata = {{ path = \"/data\" }}\n",
            self.kind
        );
        let files = [("requirements.txt", ""), ("writer.py", WRITER), ("pontoon.toml", &manifest)];
        let source = app::write(self.folder.path(), "app", &files)?;
        self.cluster.run(&["deploy", &source.to_string_lossy()])?.ok().map(drop)
    }

    fn change(&self, step: &str) -> Result<()> {
        let scale = std::env::var("PONTOON_VOLUME_SCALE").unwrap_or_else(|_| "1".into());
        run(Command::new("python3").arg(self.path("app/writer.py")).arg(&self.volume).args([self.kind, step, &scale]))?;
        run(&mut Command::new("sync")).map(drop)
    }

    fn restic(&self, args: &[&str]) -> Result<()> {
        let mut restic = Command::new("restic");
        restic
            .env("RESTIC_PASSWORD", "bench")
            .env("RESTIC_CACHE_DIR", self.path("cache"))
            .env("RESTIC_REPOSITORY", self.path("restic"));
        run(restic.args(args)).map(drop)
    }

    /// The longest time between two writes of the app since the last call, in seconds.
    fn pause(&self) -> Result<f64> {
        let gaps =
            self.cluster.run(&["exec", "--app", self.kind, "touch /tmp/gaps; cat /tmp/gaps; : >/tmp/gaps"])?.ok()?;
        Ok(gaps.lines().filter_map(|gap| gap.parse().ok()).fold(0.0, f64::max))
    }

    fn take_snapshot(&self) -> Result<()> {
        self.cluster.run(&["volume", "snapshot", "--app", self.kind])?.ok().map(drop)
    }

    /// The seconds and the megabytes of one snapshot each, ours first, and our pause.
    fn snapshot(&self) -> Result<[f64; 5]> {
        let measure = |repository, take: &dyn Fn() -> Result<()>| {
            let (before, begun) = (megabytes(&self.path(repository))?, Instant::now());
            take()?;
            anyhow::Ok((begun.elapsed().as_secs_f64(), megabytes(&self.path(repository))? - before))
        };
        self.pause()?;
        let ours = measure("ours", &|| self.take_snapshot())?;
        let pause = self.pause()?;
        let restic = measure("restic", &|| self.restic(&["backup", &self.volume.to_string_lossy()]))?;
        Ok([ours.0, restic.0, ours.1, restic.1, pause])
    }

    fn measure(&self, step: &str, runs: usize) -> Result<()> {
        let one = |_| if step == "first" { self.snapshot() } else { self.change(step).and_then(|()| self.snapshot()) };
        let all = (0..runs).map(one).collect::<Result<Vec<_>>>()?;
        eprintln!("{all:.2?}");
        let column = |index: usize| all.iter().map(|run| run[index]).collect::<Vec<_>>();
        let (name, percent) = (format!("snapshot_{}_{step}", self.kind), megabytes(&self.volume)? / 100.0);
        figure::print_beside(&name, median(column(0)), "s", "restic", median(column(1)));
        figure::print_beside(
            &format!("{name}_stored"),
            median(column(2)) / percent,
            "%",
            "restic",
            median(column(3)) / percent,
        );
        figure::print(&format!("{name}_longest_pause"), column(4).into_iter().fold(0.0, f64::max), "s");
        Ok(())
    }

    fn with_memory(&self, step: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let peaks = [("agent", &self.cluster.agents), ("controller", &self.cluster.controllers)]
            .map(|(role, processes)| (role, PeakMemory::watch(processes)));
        work()?;
        for (role, peak) in peaks {
            figure::print(&format!("snapshot_{}_{step}_{role}_memory", self.kind), peak.megabytes(), "MB");
        }
        Ok(())
    }
}

fn snapshots(kind: &'static str, steps: &[(&str, usize)]) -> Result<()> {
    let scene = Scene::start(kind)?;
    // With restic, larger data would need three times its size on the disk.
    let only_memory = std::env::var_os("PONTOON_VOLUME_SCALE").is_some();
    for (step, runs) in &steps[..if only_memory { 2 } else { steps.len() }] {
        scene.with_memory(step, || match (only_memory, *step) {
            (true, "first") => scene.take_snapshot(),
            (true, _) => scene.change(step).and_then(|()| scene.take_snapshot()),
            (false, _) => scene.measure(step, *runs),
        })?;
    }
    scene.deploy(1)?;
    scene.take_snapshot()?;
    scene.with_memory("prune", || scene.take_snapshot())
}

pub fn sqlite() -> Result<()> {
    snapshots("sqlite", &[("first", 1), ("change", RUNS), ("scatter", 1)])
}

pub fn files() -> Result<()> {
    snapshots("files", &[("first", 1), ("change", RUNS)])
}

/// The site with the volume and the Raft leader loses power.
pub fn failover() -> Result<()> {
    Journal::run(lab::Options::measured(), |journal| {
        let (lab, mut down, mut lost) = (&journal.lab, Vec::new(), Vec::new());
        for _ in 0..RUNS {
            let (site, _) = journal.sites()?;
            lab.move_leader(site)?;
            journal.until_in_sync()?;
            let begun = Instant::now();
            lab.machines.power_off(&[site])?;
            journal.until_left(site)?;
            down.push(journal.longest_pause(begun));
            lost.push(journal.check()?);
            eprintln!("down for {down:.1?}, lost {lost:.1?}");
            lab.machines.power_on(&[site])?;
            lab.until_hosts_up()?;
            until("a new replica", COPY_TIMEOUT, || {
                let data = journal.data()?;
                ensure!(data.volumes[0].host.as_str() != site.to_string(), "the controller there has not caught up");
                data.replica.and_then(|replica| replica.synced_at).context("there is none")
            })?;
        }
        figure::print("volume_failover_downtime", median_seconds(&down), "s");
        figure::print("volume_failover_writes_lost", median_seconds(&lost), "s");
        Ok(())
    })
}
