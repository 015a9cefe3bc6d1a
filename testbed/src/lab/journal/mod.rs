//! An app with a replicated volume in the lab.

pub(crate) mod history;
mod writers;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_api::apps::servos::Servo;
use pontoon_api::call;
use pontoon_api::data::volumes::{AppData, StreamState};
use pontoon_api::states::ServoState;
use pontoon_kit::clock::unix_millis;
use serde::Deserialize;

use super::{Lab, Options, Site, images};
use crate::api::parsed;
use crate::cluster::PATIENCE;
use crate::until;

pub use history::Written;
pub use writers::{Content, Writers};

const PACE: Duration = Duration::from_millis(50);
/// For the next update of the replica, after one that has failed.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(150);

pub struct Journal {
    pub(crate) writers: Writers,
    /// The first number of each loss that earlier checks have found.
    pub(crate) lost: Mutex<BTreeSet<u64>>,
    pub lab: Arc<Lab>,
}

impl Journal {
    pub const NAME: &str = "journal";

    /// The app's folder.
    pub fn source() -> PathBuf {
        images::in_repository("testbed/src/lab/journal/app")
    }

    pub(crate) fn new(lab: Arc<Lab>, pace: Duration) -> Self {
        Self { writers: Writers::new(pace), lost: Mutex::default(), lab }
    }

    /// Starts a lab, and runs `test` once the app has a replica with some numbers. Prints the logs if that fails.
    pub fn run<T>(options: Options, test: impl FnOnce(&Self) -> Result<T>) -> Result<T> {
        let app = Self::source();
        let lab = Lab::start(&Options { sources: vec![app.clone()], ..options })?;
        let journal = Self::new(lab.into(), PACE);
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
        self.lab.ask(call::show_data(&parsed(Self::NAME)).linearizable())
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
        })?;
        self.until_in_sync()
    }

    /// Waits until answers wait for the replica.
    pub fn until_in_sync(&self) -> Result<()> {
        until("the replica to be in sync", UPDATE_TIMEOUT, || {
            thread::sleep(Duration::from_millis(200));
            let replica = self.data()?.replica.context("there is none")?;
            ensure!(replica.stream == StreamState::InSync, "{replica:?}");
            Ok(())
        })
    }

    /// Waits until a servo that the cluster counts as ready acknowledges a number, and returns its address.
    pub fn until_served(&self) -> Result<SocketAddr> {
        let since = Instant::now();
        until("the app to take numbers", 2 * PATIENCE, || {
            let servos: Vec<Servo> = self.lab.ask(call::list_servos(&parsed(Self::NAME)).linearizable())?;
            let servo = servos.iter().find(|servo| servo.state == ServoState::Ready);
            let (site, address) = self.lab.address_of(servo.with_context(|| format!("none is ready: {servos:?}"))?)?;
            self.writers.add(site, address);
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

    /// Cuts off the site of the volume only until its failover has begun. Returns what [`Self::check`] finds after that failover.
    pub fn fail_over_by_short_cut(&self) -> Result<Duration> {
        let (own, _) = self.sites()?;
        self.lab.cut_off(own)?;
        until("a failover to begin", PATIENCE, || {
            let data = self.data()?;
            let has_ended = data.volumes[0].host.as_str() != own.to_string();
            ensure!(has_ended || data.task.as_ref().is_some_and(|task| task.halted), "{data:?}");
            Ok(())
        })?;
        self.lab.heal()?;
        self.until_left(own)?;
        self.check()
    }

    /// In the order of their acknowledgements.
    pub fn written(&self) -> Vec<Written> {
        self.writers.written()
    }

    /// The longest time without an acknowledgement, from `since` until now.
    pub fn longest_pause(&self, since: Instant) -> Duration {
        self.writers.longest_pause(since)
    }

    /// Fails unless the volume is intact, is a state that once existed, has lost nothing but what the cluster has reported, and no two hosts
    /// have taken turns. Returns the time over which numbers were lost since the last check.
    pub fn check(&self) -> Result<Duration> {
        let (address, written) = (self.until_served()?, self.written());
        let (content, data) = (Content::of(address)?, self.data()?);
        content.check()?;
        history::check_one_writer(&written)?;
        ensure!(content.unfinished <= data.ended.len() + 5, "{} files have no row", content.unfinished);

        let (mut known, mut time) = (self.lost.lock().unwrap(), Duration::ZERO);
        for lost in history::losses(&written, &content.rows)?.into_iter().filter(|lost| known.insert(lost[0].number)) {
            let (first, last) = (lost[0], lost[lost.len() - 1]);
            let reported = data.leftovers.iter().filter_map(|leftover| leftover.has_writes_after).max();
            ensure!(
                reported.is_some_and(|after| after.0 <= first.at),
                "{first:?} is lost, but the cluster says {reported:?}"
            );
            time += last.acknowledged - first.acknowledged;
        }
        Ok(time)
    }
}
