//! An app with a replicated volume in the lab. Clients write numbers to every servo that it has ever had, so a host that should have stopped
//! is noticed.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_api::data::volumes::AppData;
use pontoon_kit::clock::unix_millis;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::{Lab, Options, Site, images};
use crate::cluster::PATIENCE;
use crate::until;

const PACE: Duration = Duration::from_millis(50);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// For the next update of the replica, after one that has failed.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(150);

/// A number that the app has acknowledged.
#[derive(Debug, Clone, Copy)]
pub struct Written {
    pub number: u64,
    pub site: Site,
    pub sent: Instant,
    pub acknowledged: Instant,
    /// The latter in Unix milliseconds, like the cluster's times.
    pub at: u64,
}

#[derive(Default)]
struct Shared {
    servos: Mutex<BTreeMap<SocketAddr, Site>>,
    last_number: AtomicU64,
    written: Mutex<Vec<Written>>,
}

#[derive(Deserialize)]
struct Content {
    integrity: String,
    rows: Vec<u64>,
    files: BTreeSet<u64>,
    /// Files whose row was never written. Each stop of the app can leave one.
    unfinished: usize,
}

pub struct Journal {
    shared: Arc<Shared>,
    /// What earlier checks have found to be lost.
    lost: Mutex<BTreeSet<u64>>,
    pub lab: Lab,
}

impl Journal {
    pub const NAME: &str = "journal";

    /// The app's folder.
    pub fn source() -> PathBuf {
        images::in_repository("testbed/src/lab/journal/app")
    }

    /// Starts a lab, and runs `test` once the app has a replica with some numbers. Prints the logs if that fails.
    pub fn run<T>(options: Options, test: impl FnOnce(&Self) -> Result<T>) -> Result<T> {
        let app = Self::source();
        let lab = Lab::start(&Options { sources: vec![app.clone()], ..options })?;
        let journal = Self { shared: Arc::default(), lost: Mutex::default(), lab };
        let running = || {
            journal.lab.ok(&["deploy", &app.to_string_lossy()])?;
            journal.until_served()?;
            journal.until_updated()?;
            test(&journal)
        };
        running().inspect_err(|_| {
            journal.lab.print_logs();
            for args in [&["status"][..], &["volume", "show", "--app", Self::NAME], &["ps", "--app", Self::NAME]] {
                eprintln!("{:?}", journal.lab.run(args));
            }
        })
    }

    pub fn data(&self) -> Result<AppData> {
        Ok(serde_json::from_value(self.lab.json(&["volume", "show", "--app", Self::NAME])?)?)
    }

    /// The sites of the volume and of its replica.
    pub fn sites(&self) -> Result<(Site, Site)> {
        let data = self.lab.json(&["volume", "show", "--app", Self::NAME])?;
        Ok((Site::deserialize(&data["volumes"][0]["host"])?, Site::deserialize(&data["replica"]["host"])?))
    }

    /// Waits until the replica has what is written now.
    pub fn until_updated(&self) -> Result<()> {
        let now = unix_millis();
        until("an update of the replica", UPDATE_TIMEOUT, || {
            thread::sleep(Duration::from_millis(500));
            let replica = self.data()?.replica.context("there is none")?;
            ensure!(replica.synced_at.is_some_and(|at| at.0 >= now), "{replica:?}");
            Ok(())
        })
    }

    /// Waits until a servo that the cluster counts as ready acknowledges a number, and returns its address.
    pub fn until_served(&self) -> Result<SocketAddr> {
        let since = Instant::now();
        until("the app to take numbers", 2 * PATIENCE, || {
            let servos = self.lab.json(&["ps", "--app", Self::NAME])?;
            let servo = servos.as_array().into_iter().flatten().find(|servo| servo["state"] == "ready");
            let servo = servo.with_context(|| format!("no servo is ready: {servos}"))?;
            let (address, site) =
                (servo["address"].as_str().context("no address")?.parse()?, Site::deserialize(&servo["host"])?);
            if self.shared.servos.lock().unwrap().insert(address, site).is_none() {
                let shared = Arc::downgrade(&self.shared);
                thread::spawn(move || write_numbers(&shared, address, site));
            }
            ensure!(
                self.written().iter().rev().any(|one| one.sent > since && one.site == site),
                "{site} has acknowledged nothing"
            );
            Ok(address)
        })
    }

    /// Waits until the app runs in another site than `old`.
    pub fn until_left(&self, old: Site) -> Result<()> {
        until("a failover", 2 * PATIENCE, || {
            thread::sleep(Duration::from_millis(300));
            let data = self.data()?;
            ensure!(data.volumes[0].host.as_str() != old.to_string(), "{data:?}");
            Ok(())
        })?;
        self.until_served().map(drop)
    }

    /// In the order of their acknowledgements.
    pub fn written(&self) -> Vec<Written> {
        self.shared.written.lock().unwrap().clone()
    }

    /// The longest time without an acknowledgement, from `since` until now.
    pub fn longest_pause(&self, since: Instant) -> Duration {
        let times = self.written().into_iter().map(|one| one.acknowledged).filter(|at| *at > since);
        let times: Vec<_> = [since].into_iter().chain(times).chain([Instant::now()]).collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// Fails unless the volume is intact, is a state that once existed, has lost nothing but what the cluster has reported, and no two hosts
    /// have taken turns. Returns the time over which numbers were lost since the last check.
    pub fn check(&self) -> Result<Duration> {
        let (address, written) = (self.until_served()?, self.written());
        let Content { integrity, rows, files, unfinished } = ask(address, "")?;
        let rows: BTreeSet<_> = rows.into_iter().collect();
        ensure!(integrity == "ok" && rows.is_subset(&files), "{integrity}; rows without files: {:?}", &rows - &files);

        let turns: Vec<_> = written.chunk_by(|one, next| one.site == next.site).collect();
        let stops = self.data()?.ended.len();
        ensure!(
            turns.len() <= stops + 1,
            "hosts took turns: {:?}",
            turns.iter().map(|turn| turn[0]).collect::<Vec<_>>()
        );
        for pair in turns.windows(2) {
            let (last, first) = (pair[0][pair[0].len() - 1], pair[1][0]);
            ensure!(last.acknowledged < first.sent + PACE, "two hosts wrote at once: {last:?}, {first:?}");
        }
        ensure!(unfinished <= stops + 5, "{unfinished} files have no row");

        let mut known = self.lost.lock().unwrap();
        let lost: Vec<_> =
            written.iter().filter(|one| !rows.contains(&one.number) && known.insert(one.number)).collect();
        let Some((first, last)) = lost.first().zip(lost.last()) else { return Ok(Duration::ZERO) };
        let turn = turns.iter().find(|turn| turn.iter().any(|one| one.number == first.number)).context("no turn")?;
        let mut later = turn.iter().filter(|one| one.number >= first.number);
        ensure!(
            later.clone().count() == lost.len() && later.all(|one| !rows.contains(&one.number)),
            "the loss has gaps: {lost:?}"
        );
        let reported = self.data()?.leftovers.iter().filter_map(|leftover| leftover.has_writes_after).max();
        ensure!(
            reported.is_some_and(|after| after.0 <= first.at),
            "{first:?} is lost, but the cluster says {reported:?}"
        );
        Ok(last.acknowledged - first.acknowledged)
    }
}

fn write_numbers(shared: &Weak<Shared>, address: SocketAddr, site: Site) {
    while let Some(shared) = shared.upgrade() {
        let (number, sent) = (shared.last_number.fetch_add(1, Ordering::SeqCst) + 1, Instant::now());
        if ask::<u64>(address, &number.to_string()).is_ok() {
            let mut written = shared.written.lock().unwrap();
            written.push(Written { number, site, sent, acknowledged: Instant::now(), at: unix_millis() });
        }
        thread::sleep(PACE);
    }
}

fn ask<T: DeserializeOwned>(address: SocketAddr, line: &str) -> Result<T> {
    let mut stream = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    stream.write_all(format!("{line}\n").as_bytes())?;
    let mut answer = String::new();
    BufReader::new(stream).read_line(&mut answer)?;
    Ok(serde_json::from_str(&answer)?)
}
