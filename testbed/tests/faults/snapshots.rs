//! SIGKILL while a snapshot is built, sent or received.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use pontoon_api::call;
use pontoon_api::endpoint::client::Request;
use pontoon_testbed::api::{self, create_app, from_json};
use pontoon_testbed::controllers::{Controllers, Kind};
use pontoon_testbed::until;
use serde_json::{Value as Json, json};

use super::workload::{PATIENCE, Workload};
use super::{few, rounds};

/// Small limits, so that snapshots are frequent and a controller that was away needs one.
const CONFIG: &str = "\n[store]\nsnapshot_bytes = 1000000\nkept_bytes = 1000000\n";

/// Apps with enough labels to make building a snapshot slow enough to catch: 3 MB of labels.
const FILL_APPS: usize = 200;
/// Apps in one request: 300 kB, which fit into one entry.
const APPS_PER_REQUEST: usize = 20;
/// Number of labels of each app.
const FILL_LABELS: usize = 60;

/// Interval between checks for a file that exists for only some milliseconds.
const POLL_INTERVAL: Duration = Duration::from_micros(500);

fn compacting() -> Result<(Controllers, Workload)> {
    let controllers = Controllers::start(&Kind { config: CONFIG.into(), ..Kind::of(3) })?;
    // Not within the wait for a snapshot: on a busy machine, these writes take most of its time.
    for app in 0..FILL_APPS {
        until("an app to be created", PATIENCE, || {
            let (status, body) = controllers.change(0, create_app(format!("fill-{app}")))?;
            ensure!(matches!(status, 200..300 | 409), "{status}: {body}");
            Ok(())
        })?;
    }
    let workload = Workload::start(&controllers)?;
    Ok((controllers, workload))
}

#[test]
fn killed_while_it_builds_a_snapshot_it_starts_from_the_one_before() -> Result<()> {
    let (mut controllers, workload) = compacting()?;
    let filling = Filling::start(&controllers);
    for _ in 0..rounds(1, 5) {
        let leader = controllers.until_whole()?;
        let victims = [leader, controllers.others(leader)[0]];
        for &victim in &victims[..rounds(1, 2)] {
            let half = catch(&mut controllers, victim, "tmp", None)?;
            controllers.kill(&[victim])?;
            workload.until_more(few())?;
            controllers.restart(&[victim])?;
            controllers.until_whole()?;
            ensure!(!half.exists(), "{} is left from before the crash", half.display());
        }
        let all: Vec<usize> = controllers.all().collect();
        catch(&mut controllers, leader, "tmp", None)?;
        controllers.kill(&all)?;
        controllers.restart(&all)?;
        controllers.until_whole()?;
        workload.until_more(few())?;
    }
    filling.stop()?;
    workload.finish(&mut controllers).map(drop)
}

#[test]
fn killed_while_it_takes_or_sends_a_snapshot_it_takes_another() -> Result<()> {
    let (mut controllers, workload) = compacting()?;
    for _ in 0..rounds(1, 5) {
        let leader = controllers.until_whole()?;
        let behind = controllers.others(leader)[0];
        controllers.kill(&[behind])?;
        // Read after it has ended: writes continued until then, and it may have more than it reported.
        workload.until_more(few())?;
        let index = controllers.get(leader, call::show_status())?["index"].as_u64().context("index")?;
        let filling = Filling::start(&controllers);
        for one in controllers.others(behind) {
            until_purged(&controllers, one, index)?;
        }
        filling.stop()?;
        controllers.restart(&[behind])?;
        // The first time the sender dies, the second time the receiver.
        let first = catch(&mut controllers, behind, "part", None)?;
        let leader = controllers.until_led(&controllers.others(behind))?;
        controllers.kill(&[leader])?;
        controllers.processes[behind].resume()?;
        catch(&mut controllers, behind, "part", Some(&first))?;
        break_off_until_one_goes_on(&mut controllers, behind)?;
        controllers.restart(&[leader])?;
        workload.until_more(few())?;
        controllers.until_whole()?;
        let log = controllers.processes[behind].log();
        ensure!(log.contains("a snapshot of the leader was installed"), "{} took none", controllers.name(behind));
    }
    workload.finish(&mut controllers).map(drop)
}

/// A half-written snapshot. The extension is `tmp` while it is built, `part` while it is received.
fn half_written(folder: &Path, extension: &str) -> Option<PathBuf> {
    let files = fs::read_dir(folder.join("snapshots")).into_iter().flatten().flatten();
    let mut begun = files.filter(|entry| entry.metadata().is_ok_and(|file| file.len() > 0)).map(|entry| entry.path());
    begun.find(|path| path.extension().is_some_and(|found| found == extension))
}

/// Waits until `one` has a half-written snapshot other than `before`, and pauses it (SIGSTOP) with the file still
/// there.
fn catch(controllers: &mut Controllers, one: usize, extension: &str, before: Option<&Path>) -> Result<PathBuf> {
    let (folder, begun) = (controllers.raft_folder(one), Instant::now());
    let another = || half_written(&folder, extension).filter(|half| Some(half.as_path()) != before);
    while begun.elapsed() < PATIENCE {
        if another().is_some() {
            controllers.processes[one].pause()?;
            if let Some(half) = another() {
                return Ok(half);
            }
            controllers.processes[one].resume()?;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    bail!("{} was never caught with a half-written snapshot ({extension})", controllers.name(one))
}

/// Kills `behind`, which is paused in the middle of a transfer, until a transfer continues where the last one broke
/// off. Only one other controller is alive, so nothing is written meanwhile; but it may still take a new snapshot,
/// whose transfer starts from the beginning.
fn break_off_until_one_goes_on(controllers: &mut Controllers, behind: usize) -> Result<()> {
    const TRIES: usize = 5;
    let (_, before) = transfers(controllers);
    for _ in 0..TRIES {
        let (begun, _) = transfers(controllers);
        controllers.kill(&[behind])?;
        controllers.restart(&[behind])?;
        let went_on = until("a transfer of a snapshot", PATIENCE, || {
            let (now, went_on) = transfers(controllers);
            ensure!(now > begun, "none has begun");
            Ok(went_on)
        })?;
        if went_on > before {
            return Ok(());
        }
        catch(controllers, behind, "part", None)?;
    }
    bail!("{TRIES} transfers began anew")
}

/// How many transfers leaders have started, and how many of them continued an earlier one.
fn transfers(controllers: &Controllers) -> (usize, usize) {
    let logs: Vec<String> = controllers.all().map(|one| controllers.processes[one].log()).collect();
    let begun = logs.iter().flat_map(|log| log.lines()).filter(|line| line.contains("a snapshot is being sent"));
    let from = begun.filter_map(|line| line.rsplit_once(" from=")).map(|(_, from)| from.trim() != "0");
    from.fold((0, 0), |(all, went_on), goes_on| (all + 1, went_on + usize::from(goes_on)))
}

/// Waits until `one` has purged the entries up to `index`.
fn until_purged(controllers: &Controllers, one: usize, index: u64) -> Result<()> {
    until("the log to be purged", PATIENCE, || {
        let log = controllers.processes[one].log();
        let upto = log.lines().filter(|line| line.contains("log behind the snapshot was purged"));
        let upto = upto.filter_map(|line| line.rsplit_once("upto=")?.1.split_whitespace().next()?.parse::<u64>().ok());
        let upto = upto.max().context("nothing was purged")?;
        ensure!(upto > index, "only up to {upto} of {index}");
        Ok(())
    })
}

/// Rewrites all labels of all filling apps continuously, so that there is log to compact.
struct Filling {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Result<()>>,
}

impl Filling {
    fn start(controllers: &Controllers) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let (rest, token) = (controllers.rest().to_vec(), controllers.token().to_owned());
        let stopped = stop.clone();
        let thread = std::thread::spawn(move || fill(&stopped, &rest, &token));
        Self { stop, thread }
    }

    fn stop(self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().ok().context("filling panicked")?
    }
}

fn fill(stop: &AtomicBool, rest: &[String], token: &str) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let client = pontoon_kit::tls::http_client().timeout(Duration::from_secs(5)).no_proxy().build()?;
    let mut at = 0;
    // Tries one controller after the other until one accepts the request. That it was done by an earlier attempt is no
    // fault here.
    let mut send = |change: &Request| {
        while !stop.load(Ordering::Relaxed) {
            let request = api::request(&client, &rest[at], change.clone()).bearer_auth(token);
            match runtime.block_on(async { request.send().await }) {
                Ok(answer) if answer.status().is_success() || answer.status() == 409 => return,
                _ => at = (at + 1) % rest.len(),
            }
        }
    };
    for round in 0_u64.. {
        for first in (0..FILL_APPS).step_by(APPS_PER_REQUEST) {
            if stop.load(Ordering::Relaxed) {
                return Ok(());
            }
            let labels: serde_json::Map<String, Json> =
                (0..FILL_LABELS).map(|label| (format!("label-{label}"), json!(format!("{round:0>250}")))).collect();
            let item = |app: usize| json!({ "app": format!("fill-{app}"), "set": labels });
            let items: Vec<Json> = (first..first + APPS_PER_REQUEST).map(item).collect();
            send(call::change_many_labels(&from_json(items.into())).request());
        }
    }
    Ok(())
}
