//! Clusters of controllers only, as separate processes on loopback: for tests of the replicated state under faults.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use pontoon_api::call;
use pontoon_api::endpoint::client::Request;
use pontoon_cli::dev::provision::{self, ControllerLayout, Layout, RoleFile};
use serde_json::Value;
use tempfile::TempDir;

use crate::api;
use crate::cluster::PATIENCE;
use crate::disk::{Disk, Syncs};
use crate::ports::free_ports;
use crate::process::Process;
use crate::proxy::{Link, Proxy};
use crate::until::until;

const NAMES: [&str; 5] = ["north", "east", "west", "south", "centre"];

/// Timeout of the test's own requests: a paused controller does not answer, and one without a majority takes ten
/// seconds to say so.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Configuration of a cluster of controllers.
#[derive(Debug, Clone, Default)]
pub struct Kind {
    /// At most five.
    pub count: usize,
    /// Whether they connect to each other through proxies, so that links can be cut.
    pub proxied: bool,
    /// Size of each controller's own disk in MiB, if they are to have one.
    pub disk_mib: Option<u64>,
    /// Text that is appended to each configuration file.
    pub config: String,
    /// Whether the last one joins the cluster of the others, as a learner.
    pub last_joins: bool,
}

impl Kind {
    /// `count` controllers without special configuration.
    pub fn of(count: usize) -> Self {
        Self { count, ..Self::default() }
    }
}

/// The controllers. When dropped, they are ended and their disks unmounted.
pub struct Controllers {
    /// In the order of their names, see [`Controllers::name`].
    pub processes: Vec<Process>,
    /// The disk of each, if they have their own.
    pub disks: Vec<Disk>,
    data: Vec<PathBuf>,
    rest: Vec<String>,
    token: String,
    /// By the index of the connecting and of the called controller.
    proxies: BTreeMap<(usize, usize), Proxy>,
    passed: bool,
    // Removed last.
    folder: TempDir,
}

impl Controllers {
    /// Starts them and waits until all agree on a leader.
    pub fn start(kind: &Kind) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let layout = layout(folder.path(), kind.count)?;
        let files = provision::provision(&layout)?;
        let mut disks = Vec::new();
        for (at, file) in files.controllers.iter().enumerate() {
            if let Some(mib) = kind.disk_mib {
                disks.push(Disk::mount(
                    &folder.path().join(format!("disk-{at}")),
                    mib,
                    &file.data_dir,
                    Syncs::ToDevice,
                )?);
            }
        }
        let proxies = if kind.proxied { proxies(&layout)? } else { BTreeMap::new() };
        for (at, file) in files.controllers.iter().enumerate() {
            let mut config = fs::read_to_string(&file.config)?;
            for (&(_, to), proxy) in proxies.iter().filter(|((from, _), _)| *from == at) {
                // The address of another controller is only in the list of members.
                config = config.replace(&layout.controllers[to].grpc.to_string(), &proxy.address().to_string());
            }
            if kind.proxied {
                // Otherwise controllers would find each other's real address, past a cut link.
                config.insert_str(0, "fixed_addresses = true\n");
            }
            config.push_str(&kind.config);
            fs::write(&file.config, config)?;
        }
        let mut controllers = Self {
            processes: Vec::new(),
            disks,
            data: files.controllers.iter().map(|file| file.data_dir.clone()).collect(),
            rest: files.context.url.clone(),
            token: files.context.token,
            proxies,
            passed: false,
            folder,
        };
        if kind.last_joins {
            controllers.start_and_join_the_last(&files.controllers)?;
        } else {
            files.controllers.iter().try_for_each(|file| controllers.spawn(file))?;
        }
        controllers.until_whole()?;
        Ok(controllers)
    }

    fn spawn(&mut self, file: &RoleFile) -> Result<()> {
        let path = file.config.to_str().context("a path that is not UTF-8")?;
        let log = self.folder.path().join(format!("{}.log", file.name));
        self.processes.push(Process::start(&file.name, &["controller", "--config", path], log)?);
        Ok(())
    }

    /// First the others form a cluster without the last one. Then they are restarted with their final configuration,
    /// which has the address at which each of them reaches it: another proxy for each.
    fn start_and_join_the_last(&mut self, files: &[RoleFile]) -> Result<()> {
        let (last, first) = files.split_last().context("no controller")?;
        let whole = first.iter().map(|file| Ok(fs::read_to_string(&file.config)?)).collect::<Result<Vec<_>>>()?;
        for (file, config) in first.iter().zip(&whole) {
            fs::write(&file.config, config_without_member(config, &last.name)?)?;
            self.spawn(file)?;
        }
        let all: Vec<usize> = (0..first.len()).collect();
        self.until_led(&all)?;
        self.kill(&all)?;
        for (file, config) in first.iter().zip(whole) {
            fs::write(&file.config, config)?;
        }
        self.restart(&all)?;
        self.until_led(&all)?;
        let config = fs::read_to_string(&last.config)?;
        fs::write(&last.config, format!("join = true\nvoter = false\n{config}"))?;
        self.spawn(last)
    }

    /// Call this after the last one was removed and has ended, so that it is not asked any more.
    pub fn forget_the_last(&mut self) {
        self.processes.pop();
        self.data.pop();
        self.rest.pop();
    }

    /// The names of all members, as `one` knows them, each with whether it is a voter.
    pub fn membership_seen_by(&self, one: usize) -> Result<BTreeMap<String, bool>> {
        let listed = self.get(one, call::list_controllers())?;
        let rows = listed.as_array().context("not a list")?.iter();
        let text = |row: &Value, field: &str| row[field].as_str().map(str::to_owned).context("not text");
        let seen = rows.map(|row| Ok((text(row, "name")?, text(row, "role")?))).collect::<Result<Vec<_>>>()?;
        Ok(seen.into_iter().map(|(name, role)| (name, role == "leader" || role == "voter")).collect())
    }

    /// Waits until all know the same membership, and returns it: true for voters.
    pub fn until_one_membership(&self) -> Result<BTreeMap<String, bool>> {
        until("one membership that all know", PATIENCE, || {
            let first = self.membership_seen_by(0)?;
            for one in self.all().skip(1) {
                let seen = self.membership_seen_by(one)?;
                ensure!(seen == first, "{} knows {first:?}, {} knows {seen:?}", self.name(0), self.name(one));
            }
            Ok(first)
        })
    }

    /// Requests a change from `one` in the background; the thread returns the answer, or an error
    /// after a timeout.
    pub fn change_and_go_on(&self, one: usize, call: impl Into<Request>) -> JoinHandle<Result<(u16, String)>> {
        let (rest, token, call) = (self.rest[one].clone(), self.token.clone(), call.into());
        std::thread::spawn(move || api::send(&rest, &token, call))
    }

    /// Requests a change from `one`; returns status and body.
    pub fn change(&self, one: usize, call: impl Into<Request>) -> Result<(u16, String)> {
        api::send(&self.rest[one], &self.token, call)
    }

    pub fn count(&self) -> usize {
        self.processes.len()
    }

    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.count()
    }

    /// All controllers except `one`.
    pub fn others(&self, one: usize) -> Vec<usize> {
        self.all().filter(|other| *other != one).collect()
    }

    pub fn name(&self, one: usize) -> &'static str {
        NAMES[one]
    }

    /// The URLs of their REST APIs.
    pub fn rest(&self) -> &[String] {
        &self.rest
    }

    pub fn token(&self) -> &str {
        &self.token
    }

    /// The folder with the log, vote and snapshots of `one`.
    pub fn raft_folder(&self, one: usize) -> PathBuf {
        self.data[one].join("raft")
    }

    pub fn data_folder(&self, one: usize) -> &Path {
        &self.data[one]
    }

    /// Status and JSON body of a read.
    pub fn ask(&self, one: usize, call: impl Into<Request>) -> Result<(u16, Value)> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let client = pontoon_kit::tls::http_client().timeout(REQUEST_TIMEOUT).no_proxy().build()?;
            let answer = api::request(&client, &self.rest[one], call).bearer_auth(&self.token).send().await?;
            let status = answer.status().as_u16();
            let text = answer.text().await?;
            Ok((status, serde_json::from_str(&text).with_context(|| format!("{status}, not JSON: {text}"))?))
        })
    }

    /// The JSON body of a read, which must answer 200.
    pub fn get(&self, one: usize, call: impl Into<Request>) -> Result<Value> {
        let call = call.into();
        let (status, body) = self.ask(one, call.clone())?;
        ensure!(status == 200, "{} answers {status} to {call}: {body}", self.name(one));
        Ok(body)
    }

    /// The leader according to `one`.
    pub fn leader_seen_by(&self, one: usize) -> Result<usize> {
        let status = self.get(one, call::show_status())?;
        let leader = status["leader"].as_str().with_context(|| format!("{} sees no leader", self.name(one)))?;
        NAMES.iter().position(|name| *name == leader).with_context(|| format!("unknown leader {leader}"))
    }

    /// The leader according to all of `among`.
    pub fn leader_among(&self, among: &[usize]) -> Result<usize> {
        let mut leader = None;
        for &one in among {
            let seen = self.leader_seen_by(one)?;
            ensure!(leader.is_none_or(|leader| leader == seen), "{} follows {}", self.name(one), self.name(seen));
            leader = Some(seen);
        }
        leader.context("nobody was asked")
    }

    /// Waits until all of `among` follow the same leader, which is one of them, and returns it.
    pub fn until_led(&self, among: &[usize]) -> Result<usize> {
        until("controllers that agree on a leader", PATIENCE, || {
            let leader = self.leader_among(among)?;
            ensure!(among.contains(&leader), "{} leads", self.name(leader));
            Ok(leader)
        })
    }

    /// Creates an app through `one` without waiting for the answer, so that a write is in flight there.
    pub fn write_and_go_on(&self, one: usize, app: &str) {
        self.change_and_go_on(one, api::create_app(app));
    }

    /// Waits until all are running, agree on a leader and have applied what it had.
    pub fn until_whole(&mut self) -> Result<usize> {
        for one in self.all() {
            let (name, running) = (self.name(one), self.processes[one].is_running()?);
            ensure!(running, "{name} has ended by itself:\n{}", self.processes[one].log_tail());
        }
        let leader = self.until_led(&self.all().collect::<Vec<_>>())?;
        let index = self.get(leader, call::show_status())?["index"].as_u64().context("index")?;
        until("all controllers to have caught up", PATIENCE, || {
            for one in self.all() {
                let at = self.get(one, call::show_status())?["index"].as_u64().context("index")?;
                ensure!(at >= index, "{} is at {at} of {index}", self.name(one));
            }
            Ok(leader)
        })
    }

    /// Kills `these` with SIGKILL, one right after the other.
    pub fn kill(&mut self, these: &[usize]) -> Result<()> {
        these.iter().try_for_each(|one| self.processes[*one].kill())
    }

    /// Restarts `these`.
    pub fn restart(&mut self, these: &[usize]) -> Result<()> {
        these.iter().try_for_each(|one| self.processes[*one].restart())
    }

    /// Drops everything that `from` sends to `to`, both requests and responses.
    pub fn cut(&self, from: usize, to: usize) -> Result<()> {
        self.link(from, to)?.change(|link| link.to_target.cut = true);
        self.link(to, from)?.change(|link| link.from_target.cut = true);
        Ok(())
    }

    /// Cuts all links between `these` and the others, in both directions.
    pub fn isolate(&self, these: &[usize]) -> Result<()> {
        let others: Vec<_> = self.all().filter(|one| !these.contains(one)).collect();
        for &one in these {
            for &other in &others {
                self.cut(one, other)?;
                self.cut(other, one)?;
            }
        }
        Ok(())
    }

    /// Delays everything between any two controllers by `delay` in each direction.
    pub fn delay(&self, delay: Duration) {
        for proxy in self.proxies.values() {
            proxy.change(|link| (link.to_target.delay, link.from_target.delay) = (delay, delay));
        }
    }

    /// Ends all cuts and delays.
    pub fn heal(&self) {
        for proxy in self.proxies.values() {
            proxy.change(|link| *link = Link::default());
        }
    }

    fn link(&self, caller: usize, called: usize) -> Result<&Proxy> {
        self.proxies.get(&(caller, called)).context("these controllers have no proxies between them")
    }

    /// Marks the test as passed, so that the logs are not printed.
    pub fn pass(&mut self) {
        self.passed = true;
    }

    /// Prints the newest log lines of every controller to stderr, for a failed test.
    pub fn print_logs(&self) {
        for process in &self.processes {
            eprintln!("--- {}\n{}", process.name(), process.log_tail());
        }
    }
}

impl Drop for Controllers {
    fn drop(&mut self) {
        if !self.passed {
            self.print_logs();
        }
        // Before their disks are unmounted.
        self.processes.clear();
    }
}

fn layout(folder: &Path, count: usize) -> Result<Layout> {
    ensure!(count <= NAMES.len(), "at most {} controllers", NAMES.len());
    let ports = free_ports(2 * count)?;
    let (rest, grpc) = ports.split_at(count);
    let controller = |((name, rest), grpc): ((&&str, &SocketAddr), &SocketAddr)| -> Result<ControllerLayout> {
        let site = format!("test.{name}").parse()?;
        Ok(ControllerLayout { name: name.parse()?, site, rest: *rest, grpc: *grpc })
    };
    Ok(Layout {
        data_dir: folder.to_owned(),
        cluster_prefix: "test".into(),
        controllers: NAMES.iter().zip(rest).zip(grpc).map(controller).collect::<Result<_>>()?,
        agents: Vec::new(),
        balancers: Vec::new(),
        runtime: "process".into(),
        base_domain: "localhost".into(),
        stop_servos_on_exit: false,
        source_networks: Vec::new(),
    })
}

/// The configuration without one of its members.
fn config_without_member(config: &str, name: &str) -> Result<String> {
    const SECTION: &str = "[[members]]";
    let mut parts = config.split(SECTION);
    let mut text = parts.next().context("an empty configuration")?.to_owned();
    for part in parts {
        match part.contains(&format!("name = \"{name}\"")) {
            // The section of the last member is followed by other sections.
            true => text.push_str(part.find("\n[").map_or("", |at| &part[at..])),
            false => text.extend([SECTION, part]),
        }
    }
    ensure!(text.len() < config.len(), "{name} is not in the configuration");
    Ok(text)
}

fn proxies(layout: &Layout) -> Result<BTreeMap<(usize, usize), Proxy>> {
    let mut proxies = BTreeMap::new();
    for from in 0..layout.controllers.len() {
        for (to, called) in layout.controllers.iter().enumerate().filter(|(to, _)| *to != from) {
            if proxies.insert((from, to), Proxy::start(called.grpc)?).is_some() {
                bail!("two proxies between the same controllers");
            }
        }
    }
    Ok(proxies)
}
