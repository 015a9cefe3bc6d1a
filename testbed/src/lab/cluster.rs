//! A Pontoon cluster on the lab's machines, set up with the commands of the manual.

use std::fmt;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use pontoon_api::apps::servos::Servo;
use pontoon_api::endpoint::client::Request;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tempfile::TempDir;

use super::images::Engine;
use super::machines::in_parallel;
use super::{Api, Bucket, Hardware, Home, Machines, Site, images};
use crate::cluster::{Output, PATIENCE, output_of};
use crate::disk::Syncs;
use crate::{binary, until};

const REST_PORT: u16 = 7700;
const GRPC_PORT: u16 = 7710;
const AGENT_DATA: &str = "/var/lib/pontoon/agent";
/// The file that `with_clock.sh` reads.
const CLOCK: &str = "/etc/lab-clock";
/// The longest that a `pontoon` command may take.
const COMMAND_SECONDS: &str = "400";
/// How many lines of each log a failed test prints.
const LOG_LINES: usize = 60;

/// What differs between labs.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Folders of the recipes and Procfile apps that will run. Machines have their run images, and cannot build others.
    pub sources: Vec<PathBuf>,
    /// Further images of the host's Docker that machines have.
    pub images: Vec<String>,
    /// Whether machines also have the image that upgrades PostgreSQL to its newest version.
    pub upgrades_postgres: bool,
    pub engine: Engine,
    /// Whether there are five sites with a controller each, and not three.
    pub five_sites: bool,
    /// Only this many of those sites.
    pub most_sites: Option<usize>,
    /// Whether there is a fourth host, [`Site::D`], which has no controller.
    pub spare_host: bool,
    /// The sites that are a [`Home`]. Not [`Site::A`], through which the others join.
    pub homes: Vec<Site>,
    pub installed: Option<Installed>,
    /// Whether [`Lab::set_clock`] works.
    pub settable_clocks: bool,
    /// Whether syncs take their real time, and a [`super::Database`] has busy clients.
    pub is_measured: bool,
    /// Whether data gets its second copy without asking, as it does for users. Most tests choose their own.
    pub second_copies: bool,
}

impl Options {
    /// For benchmarks.
    pub fn measured() -> Self {
        Self { is_measured: true, ..Self::default() }
    }

    fn syncs(&self) -> Syncs {
        if self.is_measured { Syncs::ToDevice } else { Syncs::ToCache }
    }
}

/// Another binary, of which each machine gets its own copy. Some roles run it until [`Lab::upgrade`].
#[derive(Debug, Clone)]
pub struct Installed {
    pub binary: PathBuf,
    pub roles: Vec<(Site, Role)>,
}

impl Installed {
    /// For all roles of three sites.
    pub fn everywhere(binary: PathBuf) -> Self {
        Self { binary, roles: Site::THREE.into_iter().flat_map(|site| Role::ALL.map(|role| (site, role))).collect() }
    }
}

/// A program of Pontoon on a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Controller,
    Agent,
    /// Runs only after [`Lab::join`].
    Balancer,
}

impl Role {
    pub const ALL: [Self; 3] = [Self::Controller, Self::Agent, Self::Balancer];
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Controller => "controller",
            Self::Agent => "agent",
            Self::Balancer => "balancer",
        })
    }
}

/// A controller and an agent in each site.
pub struct Lab {
    pub machines: Machines,
    controllers: Vec<Site>,
    settable_clocks: bool,
    token: String,
    /// From when the cluster exists.
    api: Option<Api>,
    /// The client avoids this site's controller.
    avoided: Mutex<Option<Site>>,
    /// Has the binary and the client's files.
    folder: TempDir,
}

impl Lab {
    /// A folder that all machines share, and that outlives them.
    pub const SHARE: &str = "/share";

    /// Starts the machines, and waits until all controllers vote and all hosts are up.
    pub fn start(options: &Options) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        // A build may replace the original while machines reboot.
        let (original, program) = (binary::pontoon()?, folder.path().join("pontoon"));
        fs::hard_link(&original, &program).or_else(|_| fs::copy(&original, &program).map(drop))?;
        let (image, share) = (options.engine.machine()?, folder.path().join("share"));
        fs::create_dir(&share)?;
        let upgrader = options.upgrades_postgres.then(images::postgres_upgrader).transpose()?;
        let more = Vec::from_iter(upgrader.iter().chain(&options.images).map(String::as_str));
        let seed = images::seed(&image, &options.sources, options.installed.is_some(), &more)?;
        let volumes = vec![
            format!("{}:/usr/bin/pontoon:ro", program.display()),
            format!("{seed}:/seed:ro"),
            format!("{}:{}", share.display(), Self::SHARE),
            "/var/lib/docker".into(),
        ];
        let mut controllers = if options.five_sites { Site::FIVE.to_vec() } else { Site::THREE.to_vec() };
        controllers.truncate(options.most_sites.unwrap_or(usize::MAX));
        let sites = controllers.iter().copied().chain(options.spare_host.then_some(Site::D)).collect();
        let machines = Machines::start(&Hardware {
            image: image.clone(),
            sites,
            volumes,
            data_folder: "/var/lib/pontoon",
            syncs: options.syncs(),
        })?;
        options.homes.iter().try_for_each(|site| Home::of(&machines, *site).create(&image))?;
        let installed = options.installed.as_ref();
        installed.map(|installed| fs::copy(&installed.binary, share.join("installed"))).transpose()?;
        in_parallel(machines.sites(), |site| {
            let link = |role| {
                let is_installed = installed.is_some_and(|installed| installed.roles.contains(&(site, role)));
                let target = if is_installed { "/opt/pontoon" } else { "/usr/bin/pontoon" };
                format!("mkdir /opt/{role}; ln -s {target} {};", binary_of(role))
            };
            let copy = "[ ! -e /share/installed ] || cp /share/installed /opt/pontoon";
            machines.on(site, &format!("{copy}; {} echo +0 >{CLOCK}", Role::ALL.map(link).concat())).map(drop)
        })?;
        in_parallel(machines.sites(), |site| options.engine.start(&machines, site))?;
        let (settable_clocks, avoided) = (options.settable_clocks, Mutex::default());
        let mut lab = Self { machines, controllers, settable_clocks, token: String::new(), api: None, avoided, folder };
        lab.create_cluster().inspect_err(|_| lab.print_logs())?;
        if !options.second_copies && lab.json(&["status"])?["feature_level"].as_u64() >= Some(8) {
            lab.ok(&["protect", "--cluster", "--off", "--yes"])?;
        }
        Ok(lab)
    }

    fn create_cluster(&mut self) -> Result<()> {
        let machines = &self.machines;
        let init =
            format!("{} controller init --site site-a --base-domain lab.test -o json", binary_of(Role::Controller));
        let init = machines.on(Site::A, &init)?;
        self.token = serde_json::from_str::<Value>(&init)?["token"].as_str().context("no admin token")?.to_owned();
        let authority = machines.on(Site::A, "cat /var/lib/pontoon/controller/tls/ca.pem")?;
        fs::write(self.folder.path().join("ca.pem"), authority)?;
        self.api = Some(self.api()?);
        self.start_first_controller()?;
        self.join_others()
    }

    /// Destroys all that the machines have of Pontoon, and sets them up again from the backups in [`Lab::SHARE`], as the manual says.
    /// Returns what `pontoon backup restore` has printed.
    pub fn destroy_and_restore(&self, passphrase: &str) -> Result<String> {
        let machines = &self.machines;
        for role in [Role::Controller, Role::Agent] {
            in_parallel(&Site::THREE, |site| self.stop_role(site, role))?;
        }
        let destroy = "docker ps --all --quiet | xargs --no-run-if-empty docker rm --force; rm -r /var/lib/pontoon/*";
        in_parallel(&Site::THREE, |site| machines.on(site, destroy).map(drop))?;
        let restore =
            format!("PONTOON_PASSPHRASE={passphrase} pontoon backup restore {} --site site-a 2>&1", Self::SHARE);
        let said = machines.on(Site::A, &restore)?;
        self.start_first_controller()?;
        Site::THREE
            .into_iter()
            .try_for_each(|site| self.ok(&["machine", "revoke", "agent", &site.to_string()]).map(drop))?;
        self.join_others().map(|()| said)
    }

    fn start_first_controller(&self) -> Result<()> {
        self.start_role(Site::A, Role::Controller)?;
        self.until_status("the first controller", |status| !status["leader"].is_null())
    }

    fn join_others(&self) -> Result<()> {
        for (before, site) in self.controllers.iter().enumerate().skip(1) {
            self.join(*site, Role::Controller)?;
            // Two homes have the same address, and `join` only avoids the ports of members.
            until("the controller to be a member", PATIENCE, || {
                let members = self.json(&["controller", "list"])?;
                ensure!(members.as_array().is_some_and(|all| all.len() > before), "{members}");
                Ok(())
            })?;
        }
        // The second of two stays a learner.
        let followers = (self.controllers.len() - 1) / 2 * 2;
        until("all controllers to vote", PATIENCE, || {
            let controllers = self.json(&["controller", "list"])?;
            let voters = controllers.as_array().into_iter().flatten().filter(|one| one["role"] == "voter");
            ensure!(voters.count() == followers, "{controllers}");
            Ok(())
        })?;
        in_parallel(self.machines.sites(), |site| self.join(site, Role::Agent))?;
        self.until_hosts_up()
    }

    /// Adds a role to a machine, and starts it.
    pub fn join(&self, site: Site, role: Role) -> Result<()> {
        let token = self.json(&["token", "create", "--role", &role.to_string()])?;
        let token = token["token"].as_str().context("no join token")?;
        let network = self.machines.network();
        let (first, name) = (network.address(Site::A), site.name());
        let mut script = format!("{} {role} join {first}:{GRPC_PORT} --token {token} --site {name}", binary_of(role));
        if role == Role::Balancer {
            script += " --peer-listen 0.0.0.0:7720 --listen-tls 0.0.0.0:443";
        }
        if role == Role::Agent {
            let (test, config) = (network.test_address(site), format!("{AGENT_DATA}/config.toml"));
            script += &format!(
                " --runtime docker --memory 4G; sed -i '1i allow_from = [\"{test}\"]' {config}; sync {config} {AGENT_DATA}"
            );
        }
        self.machines.on(site, &script)?;
        self.start_role(site, role)
    }

    pub fn start_role(&self, site: Site, role: Role) -> Result<()> {
        let clock = if self.settable_clocks { "sh /lab/with_clock.sh" } else { "" };
        let command = format!(
            "env PONTOON_KEEP_CONNECTIONS=1 {clock} {} {role} --config /var/lib/pontoon/{role}/config.toml",
            binary_of(role)
        );
        self.machines.start_program(site, &role.to_string(), &command)
    }

    /// Restarts a role as a package upgrade does, with the binary under test. Returns once its process has ended.
    pub fn upgrade(&self, site: Site, role: Role) -> Result<()> {
        self.restart_with(site, role, "/usr/bin/pontoon")
    }

    /// The same with the [`Installed`] binary.
    pub fn downgrade(&self, site: Site, role: Role) -> Result<()> {
        self.restart_with(site, role, "/opt/pontoon")
    }

    /// Starts a role that was stopped, with the binary under test.
    pub fn start_upgraded(&self, site: Site, role: Role) -> Result<()> {
        self.install(site, role, "/usr/bin/pontoon")?;
        self.start_role(site, role)
    }

    /// The same with the [`Installed`] binary.
    pub fn start_downgraded(&self, site: Site, role: Role) -> Result<()> {
        self.install(site, role, "/opt/pontoon")?;
        self.start_role(site, role)
    }

    fn install(&self, site: Site, role: Role, binary: &str) -> Result<()> {
        self.machines.on(site, &format!("ln -sf {binary} {}", binary_of(role))).map(drop)
    }

    fn restart_with(&self, site: Site, role: Role, binary: &str) -> Result<()> {
        self.install(site, role, binary)?;
        self.machines.restart_program(site, &role.to_string())
    }

    /// Within a second, the time of day is wrong by `seconds` for the roles of a machine. Its containers keep the right time.
    pub fn set_clock(&self, site: Site, seconds: i32) -> Result<()> {
        ensure!(self.settable_clocks, "the clocks of this lab cannot be set");
        self.machines.on(site, &format!("echo {seconds:+} >{CLOCK}.new; mv {CLOCK}.new {CLOCK}")).map(drop)
    }

    /// Kills a role, which stays down until [`Lab::start_role`].
    pub fn stop_role(&self, site: Site, role: Role) -> Result<()> {
        self.machines.stop_program(site, &role.to_string())
    }

    /// Like `systemctl stop`.
    pub fn stop_role_gently(&self, site: Site, role: Role) -> Result<()> {
        self.machines.on(site, &format!("rm /etc/lab/{role}"))?;
        self.machines.restart_program(site, &role.to_string())
    }

    /// After `SIGKILL`, the role starts again within a second.
    pub fn signal(&self, site: Site, role: Role, signal: Signal) -> Result<()> {
        self.machines.signal(site, &role.to_string(), signal)
    }

    /// Cuts a machine off from all controllers, its own included, until [`Lab::heal`]. Agents still reach each other.
    pub fn cut_from_controllers(&self, site: Site) -> Result<()> {
        self.avoid(site);
        self.machines.block_port(site, GRPC_PORT)
    }

    /// Cuts a site off from the others until [`Lab::heal`]. The client stays with the majority.
    pub fn cut_off(&self, site: Site) -> Result<()> {
        self.avoid(site);
        self.machines.network().cut_off(site)
    }

    /// Keeps the client from a site's controller until [`Lab::heal`].
    pub fn avoid(&self, site: Site) {
        *self.avoided.lock().unwrap() = Some(site);
    }

    /// Ends all cuts.
    pub fn heal(&self) -> Result<()> {
        self.machines.network().heal()?;
        let avoided = self.avoided.lock().unwrap().take();
        let running = avoided.filter(|site| self.machines.running().contains(site));
        running.map_or(Ok(()), |site| self.machines.unblock_ports(site))
    }

    /// Kills an app's containers on a machine.
    pub fn kill_servos(&self, site: Site, app: &str) -> Result<()> {
        // A one-off may end by itself meanwhile, so it is enough that one was killed.
        let script = format!("docker ps --quiet --filter label=pontoon.app={app} | xargs docker kill | grep .");
        self.machines.on(site, &script).map(drop)
    }

    /// Kills an app's containers on a machine, and deletes its volumes there before the agent can react.
    pub fn wipe_volumes(&self, site: Site, app: &str) -> Result<()> {
        self.signal(site, Role::Agent, Signal::SIGSTOP)?;
        self.kill_servos(site, app)?;
        self.machines.on(site, &format!("rm -r {AGENT_DATA}/data/volumes/{app}"))?;
        self.signal(site, Role::Agent, Signal::SIGCONT)
    }

    pub fn delete_volumes(&self, site: Site) -> Result<()> {
        self.machines.on(site, &format!("rm -r {AGENT_DATA}/data/volumes/*")).map(drop)
    }

    /// [`Lab::SHARE`], as the test sees it.
    pub fn share(&self) -> PathBuf {
        self.folder.path().join("share")
    }

    /// The sites whose controllers the client uses.
    fn reachable_controllers(&self) -> Vec<Site> {
        let (avoided, running) = (*self.avoided.lock().unwrap(), self.machines.running());
        self.controllers.iter().copied().filter(|site| running.contains(site) && Some(*site) != avoided).collect()
    }

    /// A client for frequent calls, which starts no process.
    pub fn api(&self) -> Result<Api> {
        self.api_with(&self.token)
    }

    /// Asks the controllers that [`Lab::run`] would. Polling with the CLI takes a quarter of a core from the cluster.
    pub(crate) fn ask<T: DeserializeOwned>(&self, call: impl Into<Request>) -> Result<T> {
        self.api.as_ref().context("there is no cluster yet")?.send_among(&self.reachable_controllers(), call)
    }

    pub fn api_with(&self, token: &str) -> Result<Api> {
        let address = |site: &Site| (*site, (self.machines.network().address(*site), REST_PORT).into());
        let authority = fs::read_to_string(self.folder.path().join("ca.pem"))?;
        Api::new(self.controllers.iter().map(address).collect(), &authority, token)
    }

    /// Where a test reaches a servo. In a home, that is not the address that the cluster knows.
    pub fn address_of(&self, servo: &Servo) -> Result<(Site, SocketAddr)> {
        let site = servo.host.as_str().parse()?;
        let known: SocketAddr = servo.address.as_deref().context("the servo has no address")?.parse()?;
        Ok((site, (self.machines.network().address(site), known.port()).into()))
    }

    /// The exit code of a command that has taken too long.
    pub(crate) const TIMED_OUT: i32 = 124;

    /// Runs `pontoon ARGS` as the cluster's admin.
    pub fn run(&self, args: &[&str]) -> Result<Output> {
        self.run_with(&self.folder.path().join("pontoon"), args)
    }

    /// The same with another version's client.
    pub fn run_with(&self, client: &Path, args: &[&str]) -> Result<Output> {
        let sites = self.reachable_controllers().into_iter();
        let url = |site| format!("https://{}:{REST_PORT}", self.machines.network().address(site));
        let folder = self.folder.path();
        output_of(
            Command::new("timeout")
                .arg(COMMAND_SECONDS)
                .arg(client)
                .args(args)
                .env("PONTOON_URL", sites.map(url).collect::<Vec<_>>().join(","))
                .env("PONTOON_TOKEN", &self.token)
                .env("PONTOON_CA", folder.join("ca.pem"))
                .env("XDG_CONFIG_HOME", folder.join("config"))
                .envs(Bucket::KEYS)
                .current_dir(folder)
                .stdin(Stdio::null()),
        )
    }

    /// Runs `pontoon ARGS`, which must succeed, and returns its output.
    pub fn ok(&self, args: &[&str]) -> Result<String> {
        self.run(args)?.ok().with_context(|| format!("pontoon {}", args.join(" ")))
    }

    /// Runs `pontoon ARGS -o json` and reads its output.
    pub fn json(&self, args: &[&str]) -> Result<Value> {
        let text = self.ok(&[args, &["-o", "json"]].concat())?;
        serde_json::from_str(&text).with_context(|| format!("not JSON: {text}"))
    }

    fn until_status(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Result<()> {
        until(what, PATIENCE * 2, || {
            let status = self.json(&["status"])?;
            ensure!(holds(&status), "{status}");
            Ok(())
        })
    }

    pub fn until_hosts_up(&self) -> Result<()> {
        let hosts = self.machines.sites().len();
        self.until_status("a leader and all hosts", |status| !status["leader"].is_null() && status["hosts_up"] == hosts)
    }

    /// Makes a site's controller the Raft leader.
    pub fn move_leader(&self, site: Site) -> Result<()> {
        let name = site.to_string();
        until(&format!("{site} to lead"), PATIENCE, || {
            if self.json(&["status"])?["leader"] != name {
                self.ok(&["controller", "transfer-leader", &name])?;
            }
            Ok(())
        })
    }

    /// Prints the end of the roles' logs, for a failed test. `PONTOON_LAB_LOGS` names a folder that gets all of them.
    pub fn print_logs(&self) {
        for &site in self.machines.sites() {
            for role in Role::ALL {
                let Ok(log) = fs::read_to_string(self.machines.logs(site).join(format!("{role}.log"))) else {
                    continue;
                };
                print_log(&format!("{role}-{site}"), &log);
            }
        }
    }
}

/// A link on each machine.
fn binary_of(role: Role) -> String {
    format!("/opt/{role}/pontoon")
}

/// See [`Lab::print_logs`].
pub(super) fn print_log(name: &str, log: &str) {
    let lines: Vec<&str> = log.lines().collect();
    eprintln!("--- {name}\n{}", lines[lines.len().saturating_sub(LOG_LINES)..].join("\n"));
    if let Some(folder) = std::env::var_os("PONTOON_LAB_LOGS").map(PathBuf::from)
        && let Err(error) =
            fs::create_dir_all(&folder).and_then(|()| fs::write(folder.join(format!("{name}.log")), log))
    {
        eprintln!("cannot write to {}: {error}", folder.display());
    }
}
