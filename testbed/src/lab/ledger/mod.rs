//! The set workload: clients in every site insert unique numbers into PostgreSQL and read the newest ones. Every number that was
//! acknowledged or read must be there at the end.
//!
//! The clients are threads of the test, so their records have one clock and outlive the machines. Their SQL goes through an app in
//! their site (`app/ledger.py`), which holds the database connections.

mod history;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
pub use history::{Commit, History, Loss};
pub use session::{Session, Url};

use super::{Pace, Site, images};
use crate::cluster::PATIENCE;
use crate::until;

/// Longer than any test waits for a client, so that a connection that hangs is noticed.
const KEPT_TIMEOUT: Duration = Duration::from_secs(600);
/// A client with a new connection for each insert then tries again. This can lengthen a measured pause by as much.
const NEW_TIMEOUT: Duration = Duration::from_secs(2);
/// After an error, so that clients without a database do not take the processor from its recovery.
const RETRY_PAUSE: Duration = Duration::from_millis(300);
/// Many more than are inserted between two reads.
const READ: &str = "SELECT number FROM ledger ORDER BY number DESC LIMIT 100";

/// The folder of the app.
pub fn app() -> PathBuf {
    images::in_repository("testbed/src/lab/ledger/app")
}

/// What a client does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Job {
    /// Inserts, and keeps its connection until it fails.
    Write,
    /// Inserts, each time on a new connection.
    ConnectAndWrite,
    /// Like `Write`, but does not wait for a standby. This may lose commits.
    WriteAsynchronously,
    ReadPrimary,
    ReadStandby,
}

impl Job {
    /// The pause after a statement that succeeded.
    fn pause(self) -> Duration {
        Duration::from_millis(match self {
            Self::Write | Self::WriteAsynchronously => 100,
            Self::ReadPrimary | Self::ReadStandby => 250,
            Self::ConnectAndWrite => 1000,
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Client {
    site: Site,
    job: Job,
}

/// The clients, which run until this is dropped.
#[derive(Debug, Default)]
pub struct Ledger(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    pace: Pace,
    apps: Mutex<BTreeMap<Site, SocketAddr>>,
    clients: Mutex<Vec<Client>>,
    last_number: AtomicU64,
    history: Mutex<History>,
}

impl Ledger {
    pub fn new(pace: Pace) -> Self {
        Self(Arc::new(Shared { pace, ..Shared::default() }))
    }

    /// Says where a site's app listens.
    pub fn set_app(&self, site: Site, address: SocketAddr) {
        self.0.apps.lock().unwrap().insert(site, address);
    }

    /// A connection from a site, for a test's own statements.
    pub fn session(&self, site: Site, url: Url) -> Result<Session> {
        self.0.open(site, url, PATIENCE)
    }

    pub fn create_table(&self) -> Result<()> {
        let create = "CREATE TABLE IF NOT EXISTS ledger (number bigint PRIMARY KEY)";
        until("the ledger's table", PATIENCE, || self.session(Site::A, Url::Primary)?.query(create).map(drop))
    }

    /// Starts a client for each of `jobs` in each of the three sites.
    pub fn start_clients(&self, jobs: &[Job]) {
        self.start_clients_in(&Site::THREE, jobs);
    }

    pub fn start_clients_in(&self, sites: &[Site], jobs: &[Job]) {
        for client in sites.iter().flat_map(|&site| jobs.iter().map(move |&job| Client { site, job })) {
            self.0.clients.lock().unwrap().push(client);
            let shared = Arc::downgrade(&self.0);
            thread::spawn(move || client.run(&shared));
        }
    }

    /// Each client stops after its current statement.
    pub fn stop_clients(&self) {
        self.0.clients.lock().unwrap().clear();
    }

    pub fn history(&self) -> History {
        self.0.history.lock().unwrap().clone()
    }

    /// Fails unless all clients in `sites` have succeeded with a statement that they sent after `since`.
    pub fn all_served(&self, sites: &[Site], since: Instant) -> Result<()> {
        let (clients, history) = (self.0.clients.lock().unwrap(), self.0.history.lock().unwrap());
        let is_served = |client: &Client| history.last_success.get(client).is_some_and(|sent| *sent > since);
        let waiting = clients.iter().filter(|client| sites.contains(&client.site) && !is_served(client));
        let why = |client| history.last_error.get(client).map_or("it waits for an answer", String::as_str);
        let waiting: Vec<_> =
            waiting.map(|client| format!("{:?} in {}: {}", client.job, client.site, why(client))).collect();
        if !waiting.is_empty() {
            bail!("{}", waiting.join("; "));
        }
        Ok(())
    }

    /// Waits until an insert is acknowledged that was sent after this call.
    pub fn until_commit(&self, limit: Duration) -> Result<()> {
        let last = self.0.last_number.load(Ordering::SeqCst);
        until("a commit", limit, || {
            let history = self.0.history.lock().unwrap();
            match history.commits.iter().rev().any(|commit| commit.number > last) {
                true => Ok(()),
                false => bail!("the last errors are {:?}", history.last_error),
            }
        })
    }

    /// All numbers that a site sees at `url`.
    pub fn stored(&self, site: Site, url: Url) -> Result<BTreeSet<u64>> {
        Ok(self.session(site, url)?.query("SELECT number FROM ledger")?.into_iter().collect())
    }

    /// What the primary has lost so far.
    pub fn loss(&self) -> Result<Loss> {
        let history = self.history();
        Ok(history.loss(&until("the ledger's rows", PATIENCE, || self.stored(Site::A, Url::Primary))?))
    }
}

impl Shared {
    fn open(&self, site: Site, url: Url, timeout: Duration) -> Result<Session> {
        let app = self.apps.lock().unwrap().get(&site).copied();
        Session::open(app.with_context(|| format!("site {site} has no app"))?, url, timeout)
    }
}

impl Client {
    fn run(self, shared: &Weak<Shared>) {
        let mut kept = None;
        while let Some(shared) = shared.upgrade().filter(|shared| shared.clients.lock().unwrap().contains(&self)) {
            let sent = Instant::now();
            let done = self.step(&shared, &mut kept);
            let mut history = shared.history.lock().unwrap();
            let pause = match done {
                Ok(()) => {
                    history.last_success.insert(self, sent);
                    history.last_error.remove(&self);
                    shared.pace.pause(self.job.pause())
                }
                Err(error) => {
                    history.last_error.insert(self, format!("{error:#}"));
                    RETRY_PAUSE
                }
            };
            drop(history);
            thread::sleep(pause);
        }
    }

    fn step(self, shared: &Shared, kept: &mut Option<Session>) -> Result<()> {
        let mut session = kept.take().map_or_else(|| self.connect(shared), Ok)?;
        if matches!(self.job, Job::ReadPrimary | Job::ReadStandby) {
            let numbers = session.query(READ)?;
            shared.history.lock().unwrap().read.extend(numbers);
        } else {
            let number = shared.last_number.fetch_add(1, Ordering::SeqCst) + 1;
            session.query(&format!("INSERT INTO ledger VALUES ({number})"))?;
            // The time is taken under the lock, which keeps the commits in order.
            let mut history = shared.history.lock().unwrap();
            history.commits.push(Commit { number, at: Instant::now() });
        }
        *kept = (self.job != Job::ConnectAndWrite).then_some(session);
        Ok(())
    }

    fn connect(self, shared: &Shared) -> Result<Session> {
        let url = if self.job == Job::ReadStandby { Url::Standby } else { Url::Primary };
        let timeout = if self.job == Job::ConnectAndWrite { NEW_TIMEOUT } else { KEPT_TIMEOUT };
        let mut session = shared.open(self.site, url, timeout)?;
        if self.job == Job::WriteAsynchronously {
            session.query("SET synchronous_commit = local")?;
        }
        Ok(session)
    }
}
