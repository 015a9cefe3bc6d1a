//! A PostgreSQL service in the lab, with the ledger's clients writing to it.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_api::apps::servos::Servo;
use pontoon_api::call;
use pontoon_api::states::ServoState;
use serde::Deserialize;
use serde_json::Value;

use super::cluster::print_log;
use super::ledger::{self, Job, Ledger, Url};
use super::{Lab, Options, Pace, Role, Site, images};
use crate::api::parsed;
use crate::cluster::PATIENCE;
use crate::until;

/// How long members may take to rejoin, with a new copy of the data if necessary.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);

/// What `db show` says about the members.
#[derive(Debug, Clone, Deserialize)]
pub struct Replication {
    pub replicas: usize,
    pub epoch: u64,
    pub serving: bool,
    pub failover_possible: bool,
    pub settled: bool,
    pub members: Vec<Member>,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Member {
    pub id: pontoon_model::MemberId,
    pub host: Site,
    pub role: MemberRole,
    pub state: String,
    pub reason: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberRole {
    Primary,
    Standby,
    Joining,
    Leaving,
}

impl Replication {
    pub fn of(lab: &Lab, name: &str) -> Result<Self> {
        let services: Vec<Value> = lab.ask(call::list_services().linearizable())?;
        let service = services.iter().find(|service| service["name"] == name).context("there is no database")?;
        Self::deserialize(&service["replication"]).with_context(|| format!("no members in {service}"))
    }

    pub(super) fn until_healthy(lab: &Lab, name: &str) -> Result<Self> {
        until("a primary with all its standbys", RECOVERY_TIMEOUT, || {
            let replication = Self::of(lab, name)?;
            ensure!(replication.is_healthy(), "{replication:?}");
            Ok(replication)
        })
    }

    pub fn primary(&self) -> Result<Site> {
        let primary = self.members.iter().find(|member| member.role == MemberRole::Primary);
        Ok(primary.with_context(|| format!("no member is primary: {self:?}"))?.host)
    }

    pub fn is_healthy(&self) -> bool {
        let streams = |member: &&Member| member.role == MemberRole::Standby && member.state == "streaming";
        let has_all =
            self.members.len() == self.replicas && self.members.iter().filter(streams).count() + 1 == self.replicas;
        self.serving && self.settled && self.failover_possible && has_all
    }
}

/// The service and its clients.
pub struct Database {
    pub ledger: Ledger,
    pub lab: Arc<Lab>,
}

impl Database {
    /// The name of the service.
    pub const NAME: &str = "db";

    /// Starts a lab with a service of that many `replicas`, and runs `test` on it once all clients are served. Prints the logs if that
    /// fails.
    pub fn run<T>(options: Options, replicas: u8, test: impl FnOnce(&Self) -> Result<T>) -> Result<T> {
        let begun = Instant::now();
        let sources =
            [&options.sources[..], &[images::in_repository("images/services/postgres"), ledger::app()]].concat();
        let ledger = Ledger::new(if options.is_measured { Pace::Busy } else { Pace::Relaxed });
        let database = Self { ledger, lab: Lab::start(&Options { sources, ..options })?.into() };
        eprintln!("the cluster is up after {:.0?}", begun.elapsed());
        let created = database.create(Some(replicas), &ledger::app());
        let created = created.inspect(|()| eprintln!("all clients are served after {:.0?}", begun.elapsed()));
        created.and_then(|()| test(&database)).inspect_err(|_| database.lab.print_logs_with(Self::NAME))
    }

    /// `app` is the folder of the ledger. Without `replicas`, the cluster must add a standby by itself.
    pub(crate) fn create(&self, replicas: Option<u8>, app: &Path) -> Result<()> {
        self.lab.ok(&["app", "create", "ledger"])?;
        let create = ["db", "create", "postgres", Self::NAME, "--attach", "ledger"];
        let mut jobs = vec![Job::Write, Job::ConnectAndWrite, Job::ReadPrimary];
        match replicas {
            Some(1) => self.lab.ok(&create).map(drop),
            Some(count) => self.lab.ok(&[&create[..], &["--replicas", &count.to_string()]].concat()).map(drop),
            None => self.lab.ok(&create).and_then(|_| self.until_healthy()).map(drop),
        }?;
        if replicas != Some(1) {
            self.lab.ok(&["db", "attach", Self::NAME, "--app", "ledger", "--read", "--as", Url::Standby.variable()])?;
            jobs.push(Job::ReadStandby);
        }
        self.lab.ok(&["deploy", &app.to_string_lossy()])?;
        self.find_apps()?;
        self.ledger.create_table()?;
        let sites = self.lab.machines.sites();
        self.ledger.start_clients_in(&Site::THREE[..sites.len().min(3)], &jobs);
        self.until_served(&Site::THREE)
    }

    /// Tells the clients where the app's servos are now.
    pub fn find_apps(&self) -> Result<()> {
        let servos: Vec<Servo> = self.lab.ask(call::list_servos(&parsed("ledger")).linearizable())?;
        for servo in servos.iter().filter(|servo| servo.state == ServoState::Ready) {
            let (site, address) = self.lab.address_of(servo)?;
            self.ledger.set_app(site, address);
        }
        Ok(())
    }

    /// The site of a service without replicas.
    pub fn single_server(&self) -> Result<Site> {
        let shown = self.lab.json(&["db", "show", Self::NAME])?;
        Site::deserialize(&shown["service"]["host"]).with_context(|| format!("no host in {shown}"))
    }

    pub fn replication(&self) -> Result<Replication> {
        Replication::of(&self.lab, Self::NAME)
    }

    /// Waits until all clients in `sites` get answers again, through the servos that they use now. Needs no controller.
    pub fn until_served(&self, sites: &[Site]) -> Result<()> {
        let since = Instant::now();
        until(&format!("the clients in {sites:?} to be served"), PATIENCE, || self.ledger.all_served(sites, since))
    }

    /// Like [`Database::until_served`], but their servos may have been replaced.
    pub fn until_served_by_any_servo(&self, sites: &[Site]) -> Result<()> {
        let since = Instant::now();
        until(&format!("the clients in {sites:?} to be served"), PATIENCE, || {
            self.ledger.all_served(sites, since).or_else(|waiting| self.find_apps().and(Err(waiting)))
        })
    }

    pub fn until_served_everywhere(&self) -> Result<()> {
        self.until_served_by_any_servo(&Site::THREE)
    }

    /// Waits for a primary with all its standbys, and until all clients are served.
    pub fn until_healthy(&self) -> Result<Replication> {
        let healthy = || Replication::until_healthy(&self.lab, Self::NAME);
        self.lab.until_hosts_up()?;
        healthy()?;
        self.until_served_everywhere()?;
        healthy()
    }

    /// Fails unless the primary has every row that was acknowledged or read, and each site's standby gets all that the primary has.
    pub fn check(&self) -> Result<()> {
        self.check_primary()?;
        self.check_standbys()
    }

    pub(crate) fn check_primary(&self) -> Result<()> {
        let loss = self.ledger.loss()?;
        ensure!(loss.is_empty(), "rows are lost: {loss:?}");
        Ok(())
    }

    fn check_standbys(&self) -> Result<()> {
        let stored = until("the ledger's rows", PATIENCE, || self.ledger.stored(Site::A, Url::Primary))?;
        Site::THREE.into_iter().try_for_each(|site| {
            until(&format!("all rows at the read URL in {site}"), PATIENCE, || {
                let missing = &stored - &self.ledger.stored(site, Url::Standby)?;
                ensure!(missing.is_empty(), "it lacks {missing:?}");
                Ok(())
            })
        })
    }
}

impl Lab {
    /// Adds the balancers without which no app survives the loss of a site, and then runs `pontoon protect`.
    pub fn protect(&self, service: &str) -> Result<()> {
        [Site::A, Site::B].into_iter().try_for_each(|site| self.join(site, Role::Balancer))?;
        self.ok(&["protect", service, "--yes"]).map(drop)
    }

    pub(super) fn print_logs_with(&self, service: &str) {
        self.print_logs();
        let commands: [(&str, &[&str]); 3] = [
            ("servos", &["logs", "--app", service, "--tail", "1000"]),
            ("status", &["status"]),
            ("service", &["db", "show", service]),
        ];
        for (name, args) in commands {
            let output = self.run(args).map(|output| output.stdout + &output.stderr);
            print_log(name, &output.unwrap_or_else(|error| format!("{error:#}")));
        }
    }
}
