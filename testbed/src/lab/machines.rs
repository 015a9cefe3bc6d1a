//! The lab's machines: their power, their programs and their disks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::signal::Signal;
use tempfile::TempDir;

use super::network::{Addresses, Network};
use super::{Site, freezer, images};
use crate::disk::{Disk, Syncs, unmount_all_in};
use crate::docker::docker;
use crate::until;

/// What Docker inside a container needs. `--privileged` fails where the engine itself lacks a capability.
pub(super) const CAPABILITIES: [&str; 8] = [
    "--device=/dev/fuse",
    "--cap-add=ALL",
    "--cap-drop=SYS_RESOURCE",
    "--cap-drop=SYS_TIME",
    "--cap-drop=SYS_MODULE",
    "--security-opt=seccomp=unconfined",
    "--security-opt=apparmor=unconfined",
    "--volume=/sys/fs/cgroup:/sys/fs/cgroup",
];
/// On a lab's containers and networks. The value is `PID-NUMBER`: the process that owns the lab, and which of its labs it is.
const LABEL: &str = "pontoon.test.lab";
const BOOT_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest that a script may run on a machine.
const SCRIPT_SECONDS: &str = "180";

/// What the machines are made of.
#[derive(Debug, Clone)]
pub struct Hardware {
    /// [`images::machine`], or an image built from it. Servers have their own.
    pub image: String,
    pub sites: Vec<Site>,
    /// As for `docker run --volume`.
    pub volumes: Vec<String>,
    /// The folder that gets a disk of its own on each machine. Only that can be filled, and loses unsynced data in a power cut.
    pub data_folder: &'static str,
    pub syncs: Syncs,
}

/// A machine's first process.
#[derive(Debug, Clone, Copy)]
pub(super) enum Init {
    /// Runs the programs of [`Machines::start_program`].
    Lab,
    Systemd {
        disk_mib: u64,
    },
}

impl Init {
    /// The end of `docker run`.
    fn arguments(self, image: &str) -> Vec<&str> {
        match self {
            Self::Lab => vec!["--init", image, "sh", "/lab/boot.sh"],
            // For a reboot, systemd exits, and Docker starts it again.
            Self::Systemd { .. } => {
                vec!["--cap-drop=SYS_BOOT", "--restart=unless-stopped", image, "sh", "/lab/boot_systemd.sh"]
            }
        }
    }

    /// A script that succeeds once the machine has booted.
    fn boot_check(self) -> &'static str {
        match self {
            Self::Lab => "ls /run/booted",
            Self::Systemd { .. } => "systemctl is-system-running --wait || systemctl is-active multi-user.target",
        }
    }

    /// Only what is written takes space. With systemd, Docker's data is on the disk too.
    fn disk_mib(self) -> u64 {
        match self {
            Self::Lab => 6 * 1024,
            Self::Systemd { disk_mib } => disk_mib,
        }
    }
}

/// Running machines and their router. All are removed on drop; those of a killed test by the next lab that starts.
pub struct Machines {
    // Dropped first, since disks cannot be unmounted while machines use them.
    owner: Owner,
    network: Network,
    hardware: Hardware,
    init: Init,
    off: Mutex<BTreeSet<Site>>,
    disks: BTreeMap<Site, Disk>,
    folder: TempDir,
    pub(super) begun: Instant,
}

/// Removes everything with its label when dropped.
struct Owner(String);

impl Machines {
    pub fn start(hardware: &Hardware) -> Result<Self> {
        Self::start_with(hardware, Init::Lab, Addresses::Private)
    }

    pub(super) fn start_with(hardware: &Hardware, init: Init, addresses: Addresses) -> Result<Self> {
        static LABS: AtomicU32 = AtomicU32::new(0);
        let begun = Instant::now();
        remove_abandoned()?;
        let owner = Owner(format!("{}-{}", std::process::id(), LABS.fetch_add(1, Ordering::Relaxed)));
        let network =
            Network::create(&owner.prefix(), &owner.label(), &images::machine()?, &hardware.sites, addresses)?;
        let (off, disks, folder) = (Mutex::default(), BTreeMap::new(), TempDir::with_prefix(owner.folder_prefix())?);
        let mut machines = Self { owner, network, hardware: hardware.clone(), init, off, disks, folder, begun };
        for &site in &hardware.sites {
            fs::create_dir(machines.logs(site))?;
            let mounted = machines.disk_folder(site);
            fs::create_dir(&mounted)?;
            let disk = Disk::mount(&mounted.with_extension("ext4"), init.disk_mib(), &mounted, hardware.syncs)?;
            machines.disks.insert(site, disk);
        }
        in_parallel(&hardware.sites, |site| machines.create(site))?;
        Ok(machines)
    }

    fn create(&self, site: Site) -> Result<()> {
        let hardware = &self.hardware;
        let mut options = vec![
            format!("--name={}", self.container(site)),
            format!("--hostname={site}"),
            format!("--label={}", self.owner.label()),
            format!("--network={}", self.container(site)),
            format!("--ip={}", self.network.address(site)),
            format!("--env=ROUTER={}", self.network.router_address(site)),
            format!("--volume={}:/lab:ro", images::scripts().display()),
            format!("--volume={}:/var/log/lab", self.logs(site).display()),
        ];
        options.extend(hardware.volumes.iter().map(|volume| format!("--volume={volume}")));
        options.push(format!("--volume={}:{}", self.disk_folder(site).display(), hardware.data_folder));
        // With a control group at the top, a machine gets as much processor time as any other process.
        let mut args = vec!["run", "--detach", "--cgroup-parent=/", "--tmpfs=/run", "--tmpfs=/tmp:exec"];
        args.extend(CAPABILITIES.into_iter().chain(options.iter().map(String::as_str)));
        docker(&[args, self.init.arguments(&hardware.image)].concat())?;
        self.until_booted(site)
    }

    pub(super) fn until_booted(&self, site: Site) -> Result<()> {
        until(&format!("machine {site} to boot"), BOOT_TIMEOUT, || self.on(site, self.init.boot_check()).map(drop))
    }

    pub(super) fn container(&self, site: Site) -> String {
        format!("{}-{site}", self.owner.prefix())
    }

    fn disk_folder(&self, site: Site) -> PathBuf {
        self.folder.path().join(format!("disk-{site}"))
    }

    /// For other containers of this lab, which are removed with it.
    pub(super) fn label(&self) -> String {
        self.owner.label()
    }

    pub fn network(&self) -> &Network {
        &self.network
    }

    pub fn sites(&self) -> &[Site] {
        &self.hardware.sites
    }

    /// The sites whose machines have power.
    pub fn running(&self) -> Vec<Site> {
        let off = self.off.lock().unwrap();
        self.sites().iter().copied().filter(|site| !off.contains(site)).collect()
    }

    /// The folder with `NAME.log` of each of a machine's programs.
    pub fn logs(&self, site: Site) -> PathBuf {
        self.folder.path().join(format!("logs-{site}"))
    }

    /// That of [`Hardware::data_folder`].
    pub fn disk(&self, site: Site) -> Result<&Disk> {
        self.disks.get(&site).with_context(|| format!("this lab has no site {site}"))
    }

    /// Runs a shell script on a machine, and returns its output.
    pub fn on(&self, site: Site, script: &str) -> Result<String> {
        self.with_arguments(site, script, &[])
    }

    fn with_arguments(&self, site: Site, script: &str, arguments: &[&str]) -> Result<String> {
        let shell = ["exec", &self.container(site), "timeout", SCRIPT_SECONDS, "sh", "-ec", script, "sh"];
        docker(&[&shell, arguments].concat())
    }

    pub fn write(&self, site: Site, path: &str, text: &str) -> Result<()> {
        self.with_arguments(site, r#"printf %s "$2" >"$1""#, &[path, text]).map(drop)
    }

    /// Runs `command` from now on: also after it has exited, and after a boot.
    pub fn start_program(&self, site: Site, name: &str, command: &str) -> Result<()> {
        let script = r#"printf %s "$2" >"/etc/lab/$1"; setsid --fork sh /lab/supervise.sh "$1" >/dev/null 2>&1"#;
        self.with_arguments(site, script, &[name, command]).map(drop)
    }

    /// Kills a program with its children, and does not start it again.
    pub fn stop_program(&self, site: Site, name: &str) -> Result<()> {
        self.on(site, &format!("rm /etc/lab/{name}; sh /lab/signal.sh KILL {name} || [ ! -e /run/{name}.lab.pid ]"))
            .map(drop)
    }

    /// Asks a program to end, and waits for that. It then starts again.
    pub fn restart_program(&self, site: Site, name: &str) -> Result<()> {
        let script =
            format!("pid=$(cat /run/{name}.lab.pid); kill $pid; while kill -0 $pid 2>/dev/null; do sleep 0.1; done");
        self.on(site, &script).map(drop)
    }

    /// Also reaches its children, and what an earlier run has left behind.
    pub fn signal(&self, site: Site, name: &str, signal: Signal) -> Result<()> {
        let script = format!("sh /lab/signal.sh {} {name}", signal as i32);
        // It may be between two runs.
        until(&format!("{name} to run on {site}"), Duration::from_secs(5), || self.on(site, &script).map(drop))
    }

    /// Kills all processes of these machines at once. No other site sees a connection close, and what was not synced is lost.
    pub fn power_off(&self, sites: &[Site]) -> Result<()> {
        self.network.set_powered(sites, false)?;
        self.off.lock().unwrap().extend(sites);
        in_parallel(sites, |site| {
            let id = docker(&["container", "inspect", "--format={{.Id}}", &self.container(site)])?;
            freezer::kill_with(&["kill"], &[id.trim()])?;
            self.disk(site)?.unplug()
        })
    }

    pub fn power_on(&self, sites: &[Site]) -> Result<()> {
        in_parallel(sites, |site| docker(&["start", &self.container(site)]).and_then(|_| self.until_booted(site)))?;
        self.off.lock().unwrap().retain(|site| !sites.contains(site));
        self.network.set_powered(sites, true)
    }

    /// Destroys a running machine with all its files, and starts a new one at its address.
    pub(super) fn replace(&self, site: Site) -> Result<()> {
        let id = docker(&["container", "inspect", "--format={{.Id}}", &self.container(site)])?;
        freezer::kill_with(&["rm", "--force", "--volumes"], &[id.trim()])?;
        for entry in fs::read_dir(self.disk_folder(site))? {
            let entry = entry?;
            let remove = if entry.file_type()?.is_dir() { fs::remove_dir_all } else { fs::remove_file };
            remove(entry.path())?;
        }
        self.create(site)
    }

    /// Drops what a machine sends to or receives at a TCP port, also over loopback, until [`Machines::unblock_ports`].
    pub fn block_port(&self, site: Site, port: u16) -> Result<()> {
        self.on(site, &format!("iptables -A LAB -p tcp --dport {port} -j DROP")).map(drop)
    }

    pub fn unblock_ports(&self, site: Site) -> Result<()> {
        self.on(site, "iptables -F LAB").map(drop)
    }

    /// The median of several round trips between two machines.
    pub fn round_trip(&self, from: Site, to: Site) -> Result<Duration> {
        let seconds = self.on(from, &format!("python3 /lab/round_trip.py {}", self.network.address(to)))?;
        Ok(Duration::from_secs_f64(seconds.trim().parse()?))
    }
}

impl Owner {
    fn prefix(&self) -> String {
        format!("pontoon-lab-{}", self.0)
    }

    fn folder_prefix(&self) -> String {
        format!("{}.", self.prefix())
    }

    fn label(&self) -> String {
        format!("{LABEL}={}", self.0)
    }

    fn remove(&self) -> Result<()> {
        let filter = format!("--filter=label={}", self.label());
        let containers = docker(&["ps", "--all", "--quiet", "--no-trunc", &filter])?;
        if !containers.is_empty() {
            freezer::kill_with(&["rm", "--force", "--volumes"], &containers.lines().collect::<Vec<_>>())?;
        }
        let networks = docker(&["network", "ls", "--quiet", &filter])?;
        networks.lines().try_for_each(|network| docker(&["network", "rm", network]).map(drop))
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            eprintln!("parts of {} are left: {error:#}", self.prefix());
        }
    }
}

/// Removes the labs whose process is gone.
fn remove_abandoned() -> Result<()> {
    let format = format!("--format={{{{.Label \"{LABEL}\"}}}}");
    let labs = docker(&["network", "ls", &format!("--filter=label={LABEL}"), &format])?;
    for lab in labs.lines().collect::<BTreeSet<_>>() {
        if lab.split_once('-').is_some_and(|(pid, _)| !Path::new("/proc").join(pid).exists()) {
            let owner = Owner(lab.to_owned());
            let prefix = owner.folder_prefix();
            drop(owner);
            // Another lab may be removing them too.
            if let Err(error) = remove_folders(&prefix) {
                eprintln!("disks of the lab {lab} are left: {error:#}");
            }
        }
    }
    Ok(())
}

fn remove_folders(prefix: &str) -> Result<()> {
    for entry in fs::read_dir(std::env::temp_dir())? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(prefix) {
            unmount_all_in(&entry.path())?;
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// Does something for all `sites` at once.
pub(super) fn in_parallel(sites: &[Site], action: impl Fn(Site) -> Result<()> + Sync) -> Result<()> {
    thread::scope(|scope| {
        let action = &action;
        let threads: Vec<_> = sites.iter().map(|&site| scope.spawn(move || action(site))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("no panic"))
    })
}
