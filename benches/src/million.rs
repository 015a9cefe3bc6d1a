//! Controllers with a million servos: how soon after a start they serve reads, how much memory they use, and how writes
//! are affected while a snapshot is built.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_cli::dev::provision::ClusterFiles;
use pontoon_consensus::{Compaction, Member, seed};
use pontoon_core::State;
use pontoon_kit::{Credentials, Identity};
use pontoon_testbed::until;

use crate::controllers::{Controllers, Shape};
use crate::figure::{self, RUNS};
use crate::heartbeats::Heartbeats;
use crate::newcomer::Newcomer;
use crate::settled::{self, Extent};
use crate::timeline::{self, CatchUpLatency, Timeline};
use crate::usage;
use crate::workload::{self, Sharing};

const LIMIT: Duration = Duration::from_secs(120);
/// Clients whose latency is measured while snapshots are built.
const CLIENTS: usize = 16;
/// A snapshot is taken after 64 MiB of log, which these clients fill in about a minute.
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(400);
/// How long clients write before a controller joins; the second half of it is the baseline.
const BEFORE_JOIN: Duration = Duration::from_secs(10);
/// Labels in a request that fills the log, and the size of each in the log.
const BATCH: usize = 100;
const LABEL_BYTES: usize = 260;
/// Interval between checks whether a snapshot is being written.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(crate) fn run() -> Result<()> {
    let (mut cluster, _heartbeats) = start()?;
    restarts(&mut cluster)?;
    let folders: Vec<PathBuf> = cluster.data_dirs().map(|data| data.join("raft").join("snapshots")).collect();
    snapshots(&cluster, &folders)?;
    write_until_the_next_is_due(&cluster, &folders)?;
    let (times, _, _) = restart_followers(&mut cluster)?;
    figure::print("million_restart_with_log_to_reads", figure::median_seconds(&times), "s");
    Ok(())
}

/// Lets a fourth controller with an empty store join as a learner, and measures the time from its start until it serves
/// the state. It cannot become a voter here, since the state's bundles do not exist.
pub(crate) fn join() -> Result<()> {
    let (mut cluster, _heartbeats) = start()?;
    let mut times = Vec::new();
    for round in 0..RUNS {
        // Each joins with a key of its own, and so needs a new name.
        let newcomer = Newcomer::start(&cluster, &format!("south-{round}"))?;
        let started = Instant::now();
        let path = format!("/v1/apps/{}", settled::app_name(500));
        until("reads to be served", LIMIT, || newcomer.get(&path).map(drop))?;
        times.push(started.elapsed());
        newcomer.remove(&mut cluster)?;
    }
    figure::print("million_join_to_reads", figure::median_seconds(&times), "s");
    writes_while_one_joins(&mut cluster)
}

/// How writes are affected while the snapshot of a million servos is sent to a new controller and installed there, and
/// while it catches up with the writes since then.
fn writes_while_one_joins(cluster: &mut Controllers) -> Result<()> {
    let (mut before, mut during) = (Vec::new(), Vec::new());
    for round in 0..RUNS {
        let leader = cluster.leader()?;
        let load = Timeline::start(cluster.rest()[leader], cluster.token(), CLIENTS);
        std::thread::sleep(BEFORE_JOIN);
        let started = Instant::now();
        let newcomer = Newcomer::start(cluster, &format!("centre-{round}"))?;
        let path = format!("/v1/apps/{}", settled::app_name(500));
        until("reads to be served", LIMIT, || newcomer.get(&path).map(drop))?;
        let served = Instant::now();
        let goal = cluster.get(leader, "/v1/status")?["index"].as_u64().context("no index")?;
        // One request that is answered when it has caught up: polling would burden the processors that are measured.
        until("the newcomer to catch up", LIMIT, || newcomer.get(&format!("{path}?at_index={goal}")).map(drop))?;
        let CatchUpLatency { before: (p99_before, most_before), meanwhile: (p99, most), took, writes } =
            CatchUpLatency::measure(load, cluster, leader, BEFORE_JOIN, started)?;
        // First the snapshot is sent and installed, then the entries since then follow.
        let (installing, following) =
            (timeline::within(&writes, started, served).0, timeline::within(&writes, served, started + took).0);
        eprintln!(
            "  join {round}: reads after {:.1} s, p99 {installing:.1} ms until then and {following:.1} ms after it",
            (served - started).as_secs_f64()
        );
        eprintln!(
            "  join {round}: {:.1} s; p99 {p99:.1} ms, longest {most:.1} ms; before: {p99_before:.1} and {most_before:.1} ms",
            took.as_secs_f64()
        );
        before.push(p99_before);
        during.push(p99);
        newcomer.remove(cluster)?;
    }
    let (before, during) = (figure::median(before), figure::median(during));
    figure::print_beside("million_join_write_p99", during, "ms", "before", before);
    Ok(())
}

fn start() -> Result<(Controllers, Heartbeats)> {
    with_state(&settled::state(Extent::MILLION)?)
}

/// Starts three controllers with this state, and the heartbeats of their hosts.
pub(crate) fn with_state(state: &State) -> Result<(Controllers, Heartbeats)> {
    let (mut identity, mut grpc) = (None, Vec::new());
    let cluster = Controllers::start_on(Shape::LAN, |files| {
        let members = members(files)?;
        for file in &files.controllers {
            seed(&file.data_dir, &members, state)?;
        }
        identity = Some(Identity::load(&files.controllers[0].config.with_file_name("tls"))?);
        grpc = members.iter().map(|member| member.grpc).collect();
        Ok(())
    })?;
    let identity = identity.context("no identity")?;
    let heartbeats = Heartbeats::start(state, grpc, Credentials::new(identity)?)?;
    Ok((cluster, heartbeats))
}

/// The members in the configuration files.
fn members(files: &ClusterFiles) -> Result<Vec<Member>> {
    let config = pontoon_controller::Config::load(&files.controllers[0].config)?;
    let member = |member: pontoon_controller::config::MemberConfig| Member {
        id: member.id,
        name: member.name,
        grpc: member.grpc,
    };
    Ok(config.members.into_iter().map(member).collect())
}

/// Writes almost as much log as triggers the next snapshot; a restart has to apply it again.
fn write_until_the_next_is_due(cluster: &Controllers, folders: &[PathBuf]) -> Result<()> {
    let leader = cluster.leader()?;
    let snapshot = std::fs::metadata(folders[leader].join("current.snapshot"))?.len();
    let wanted = snapshot.max(Compaction::default().snapshot_bytes) as usize * 9 / 10;
    let mut written = 0;
    let to = [cluster.rest()[leader]];
    while written < wanted {
        let batches = workload::ours(&to, cluster.token(), CLIENTS, BATCH, Sharing::Few, Duration::from_secs(1));
        written += workload::runtime()?.block_on(batches)?.writes * BATCH * LABEL_BYTES;
    }
    eprintln!("  {} MB of log behind a snapshot of {} MB", written / 1_000_000, snapshot / 1_000_000);
    Ok(())
}

/// Kills and restarts a follower several times. Returns the times until it served reads, its memory then, and its peak
/// memory.
fn restart_followers(cluster: &mut Controllers) -> Result<(Vec<Duration>, Vec<f64>, Vec<f64>)> {
    let (mut times, mut sizes, mut peaks) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..RUNS {
        let follower = (cluster.leader()? + 1) % cluster.rest().len();
        cluster.process(follower).kill()?;
        let started = Instant::now();
        cluster.process(follower).restart()?;
        let path = format!("/v1/apps/{}", settled::app_name(500));
        until("reads to be served", LIMIT, || {
            let app = cluster.get(follower, &path)?;
            ensure!(app["live"].is_object() || !app["release"].is_null() || app["name"].is_string(), "{app}");
            Ok(())
        })?;
        times.push(started.elapsed());
        cluster.until_whole()?;
        let pid = cluster.process(follower).pid().context("it does not run")?;
        sizes.push(usage::memory_mb(pid, "VmRSS")?);
        peaks.push(usage::memory_mb(pid, "VmHWM")?);
    }
    Ok((times, sizes, peaks))
}

fn restarts(cluster: &mut Controllers) -> Result<()> {
    let (times, sizes, peaks) = restart_followers(cluster)?;
    figure::print("million_restart_to_reads", figure::median_seconds(&times), "s");
    figure::print("million_rss_follower", figure::median(sizes), "MB");
    figure::print("million_rss_peak_of_start", figure::median(peaks), "MB");
    let leader = cluster.leader()?;
    let pid = cluster.process(leader).pid().context("it does not run")?;
    figure::print("million_rss_leader", usage::memory_mb(pid, "VmRSS")?, "MB");
    Ok(())
}

/// Keeps the load running until the leader has built a snapshot.
fn snapshots(cluster: &Controllers, folders: &[PathBuf]) -> Result<()> {
    let leader = cluster.leader()?;
    let load = Timeline::start(cluster.rest()[leader], cluster.token(), CLIENTS);
    let begun = Instant::now();
    let building = || -> Result<bool> {
        let files = std::fs::read_dir(&folders[leader])?;
        Ok(files.flatten().any(|file| file.path().extension().is_some_and(|ending| ending == "tmp")))
    };
    let wait_until = |wanted: bool| -> Result<Instant> {
        while building()? != wanted {
            ensure!(begun.elapsed() < SNAPSHOT_LIMIT, "no snapshot in {SNAPSHOT_LIMIT:?}");
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(Instant::now())
    };
    let (from, to) = (wait_until(true)?, wait_until(false)?);
    let writes = load.end()?;
    let before = timeline::within(&writes, from - (to - from).min(from - begun), from);
    let during = timeline::within(&writes, from, to);
    figure::print("million_snapshot_build", (to - from).as_secs_f64(), "s");
    figure::print_beside("million_snapshot_write_p99", during.0, "ms", "before", before.0);
    figure::print_beside("million_snapshot_write_longest", during.1, "ms", "before", before.1);
    Ok(())
}
