//! The real apps of `benches/volume_apps` as compose projects with a replica, and the clients that write to them.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;
use std::{fmt, fs, thread};

use anyhow::{Context, Result, ensure};
use pontoon_api::call;
use pontoon_api::data::volumes::{AppData, StreamState};
use serde::Deserialize;
use tempfile::TempDir;

use super::{Lab, Site, images};
use crate::api::parsed;
use crate::cluster::output_of;
use crate::until;

/// For the first copy of all apps on a busy machine.
const SYNC_TIMEOUT: Duration = Duration::from_secs(300);

pub struct RealApps {
    image: String,
    /// Has a folder for each project.
    projects: TempDir,
    clients: Mutex<Option<Child>>,
}

/// By app.
#[derive(Deserialize)]
pub struct Writes(pub BTreeMap<String, OfApp>);

#[derive(Deserialize)]
pub struct OfApp {
    pub answered: usize,
    pub lost: usize,
    /// The longest time without an answer since the last look, in seconds.
    pub pause: f64,
}

fn bench(command: &str) -> Command {
    let mut python = Command::new("python3");
    python.args(["-Bm", "benches.volume_apps", command]).current_dir(images::in_repository(""));
    python
}

impl RealApps {
    /// The first time, that builds their image.
    pub fn prepare() -> Result<Self> {
        let projects = tempfile::tempdir()?;
        let image = output_of(bench("compose").arg(projects.path()))?.ok()?.trim().to_owned();
        Ok(Self { image, projects, clients: Mutex::default() })
    }

    /// The lab's machines need it.
    pub fn image(&self) -> String {
        self.image.clone()
    }

    fn names(&self) -> Result<Vec<String>> {
        fs::read_dir(self.projects.path())?.map(|entry| Ok(entry?.file_name().display().to_string())).collect()
    }

    /// Also starts the clients. Each site must have a balancer.
    pub fn deploy(&self, lab: &Lab) -> Result<()> {
        for name in self.names()? {
            lab.ok(&["deploy", &self.projects.path().join(name).join("compose.yaml").to_string_lossy()])?;
        }
        let balancers = lab.machines.sites().iter().map(|site| lab.machines.network().address(*site).to_string());
        let (mut visit, status) = (bench("visit"), lab.json(&["status"])?);
        let domain = status["base_domain"].as_str().context("the cluster has no base domain")?;
        visit.arg(domain).args(balancers).stdin(Stdio::piped()).stdout(Stdio::piped());
        *self.clients.lock().unwrap() = Some(visit.spawn()?);
        self.until_in_sync(lab)?;
        self.writes(lab, Site::A)?.check()
    }

    /// Returns the sites of each app's volumes and of its replica.
    pub fn until_in_sync(&self, lab: &Lab) -> Result<BTreeMap<String, [Site; 2]>> {
        let sites_of = |name: String| {
            let data: AppData = lab.ask(call::show_data(&parsed(format!("{name}-web"))).linearizable())?;
            let in_sync = data.replica.as_ref().filter(|replica| replica.stream == StreamState::InSync);
            let replica = in_sync.and_then(|replica| replica.host.as_ref()).filter(|_| data.task.is_none());
            let replica = replica.with_context(|| format!("{name} has {:?} and {:?}", data.replica, data.task))?;
            Ok((name, [data.volumes[0].host.as_str().parse()?, replica.as_str().parse()?]))
        };
        until("all replicas to be in sync", SYNC_TIMEOUT, || {
            thread::sleep(Duration::from_millis(500));
            self.names()?.into_iter().map(sites_of).collect()
        })
    }

    /// Waits until each app answers a write at that site's balancer, and then asks it for all that it has answered.
    pub fn writes(&self, lab: &Lab, site: Site) -> Result<Writes> {
        let mut clients = self.clients.lock().unwrap();
        let pipes = clients.as_mut().and_then(|clients| clients.stdin.as_mut().zip(clients.stdout.as_mut()));
        let (input, output) = pipes.context("the apps are not deployed")?;
        writeln!(input, "{}", lab.machines.network().address(site))?;
        // Each of their waits has a limit.
        let line = BufReader::new(output).lines().next().context("the clients have failed, and said why above")??;
        Ok(serde_json::from_str(&line)?)
    }
}

impl Drop for RealApps {
    fn drop(&mut self) {
        // That closes their input, so they end.
        if let Ok(Some(clients)) = self.clients.get_mut()
            && let Err(error) = clients.wait()
        {
            eprintln!("the clients of the real apps may be left: {error}");
        }
    }
}

impl Writes {
    pub fn check(&self) -> Result<()> {
        ensure!(self.0.values().all(|app| app.lost == 0), "answered writes are lost: {self}");
        Ok(())
    }
}

impl fmt::Display for Writes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = |(name, app): (_, &OfApp)| {
            format!("{name} lost {} of {}, and paused {:.1} s", app.lost, app.answered, app.pause)
        };
        f.write_str(&Vec::from_iter(self.0.iter().map(line)).join("; "))
    }
}
