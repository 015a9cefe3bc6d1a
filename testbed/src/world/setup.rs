//! Starts the lab of a [`World`], and deploys its apps.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context, Result, ensure};

use super::operator::newest_snapshot;
use super::valkey::{self, ValkeyWriter};
use super::{LabelWriter, Observer, Operator, RELEASED, SHOP, Settings, Timeline, Visitors, WEB, World, check, notes};
use crate::cluster::{PATIENCE, output_of};
use crate::lab::ledger::{self, Ledger};
use crate::lab::{Bucket, Database, Installed, Internet, Journal, Lab, Options, RealApps, Role, Site, images};
use crate::until;

const JOURNAL_PACE: Duration = Duration::from_millis(200);
/// What one server cannot give, with the file that asks for it.
const IN_SEVERAL_SITES: (&str, &str) = ("ledger/pontoon.toml", ", site-b = 1, site-c = 1");
const ASKING_FOR_REPLICAS: [(&str, &str); 2] = [
    ("journal/pontoon.toml", "replicas = 2\nfailover = \"auto\""),
    ("shop/compose.yaml", "x-pontoon: { replicas: 2, failover: auto }"),
];

impl World {
    pub(super) fn start(settings: &Settings) -> Result<Self> {
        // Logs of an earlier run would mislead.
        let _ = fs::remove_dir_all(&settings.folder);
        fs::create_dir_all(&settings.folder)?;
        let timeline = Timeline::create(&settings.folder.join("timeline.txt"))?;
        let roles = vec![(RELEASED, Role::Agent), (RELEASED, Role::Balancer)];
        let mut sources = vec![images::in_repository("images/services/postgres"), ledger::app(), Journal::source()];
        sources.extend(settings.more_databases.then(|| images::in_repository("images/services/valkey")));
        let real_apps = settings.real_apps.then(RealApps::prepare).transpose()?;
        let lab = Arc::new(Lab::start(&Options {
            sources,
            images: Vec::from_iter(real_apps.as_ref().map(RealApps::image)),
            upgrades_postgres: settings.more_databases,
            engine: settings.engine,
            five_sites: true,
            most_sites: Some(settings.sites),
            homes: Vec::from_iter(settings.home),
            installed: settings.released.clone().map(|binary| Installed { binary, roles }),
            settable_clocks: true,
            second_copies: settings.second_copies,
            ..Options::default()
        })?);
        timeline.note(format_args!("the lab is up: {settings:?}"));
        let world = Self {
            real_apps,
            database: Database { ledger: Ledger::new(settings.pace), lab: Arc::clone(&lab) },
            journal: Journal::new(Arc::clone(&lab), settings.pace.pause(JOURNAL_PACE)),
            internet: Internet::start(&lab.machines)?,
            bucket: Bucket::start(&lab.machines)?,
            api: lab.api()?,
            lab,
            observer: Observer::default(),
            timeline,
            settings: settings.clone(),
            operator: Mutex::new(Operator::new(settings)),
            visitors: Visitors::default(),
            labels: LabelWriter::default(),
            valkey: ValkeyWriter::default(),
            folder: tempfile::tempdir()?,
        };
        world.copy_sources().map(|()| world)
    }

    fn copy_sources(&self) -> Result<()> {
        let own = [WEB, SHOP, notes::APP].map(|app| (app, images::in_repository("testbed/src/world/apps").join(app)));
        for (app, source) in own.into_iter().chain([("ledger", ledger::app()), (Journal::NAME, Journal::source())]) {
            output_of(Command::new("cp").arg("-r").arg(source).arg(self.path(app)))?.ok()?;
        }
        let of_replicas = ASKING_FOR_REPLICAS.iter().filter(|_| !self.has_replicas() || self.settings.second_copies);
        for (file, text) in of_replicas.chain((!self.has_replicas()).then_some(&IN_SEVERAL_SITES)) {
            fs::write(self.path(file), fs::read_to_string(self.path(file))?.replace(text, ""))?;
        }
        let busybox = self.path("shop/busybox");
        self.lab.machines.on(Site::A, &format!("cp /usr/bin/busybox {}", Lab::SHARE))?;
        fs::copy(self.lab.share().join("busybox"), &busybox)?;
        Ok(fs::set_permissions(busybox, fs::Permissions::from_mode(0o755))?)
    }

    pub(super) fn deploy(&self) -> Result<()> {
        let (lab, settings) = (&self.lab, &self.settings);
        let set = lab.json(&["backup", "set", Bucket::URL, "--endpoint", &self.bucket.endpoint])?;
        lab.ok(&["backup", "kit", "--saved"])?;
        fs::write(self.path("passphrase"), set["passphrase"].as_str().context("no passphrase")?)?;
        let with_database = || {
            self.database
                .create((!settings.second_copies).then_some(settings.replicas), self.path("ledger").as_ref())?;
            if settings.ledger_moves {
                lab.ok(&["scale", "3", "--site=site-a=0", "--site=site-b=0", "--site=site-c=0", "--app", "ledger"])?;
            }
            lab.ok(&["app", "create", WEB])?;
            lab.ok(&["db", "attach", Database::NAME, "--app", WEB])?;
            if settings.more_databases {
                lab.ok(&["app", "create", "reports"])?;
                lab.ok(&["db", "attach", Database::NAME, "--app", "reports", "--read-only"])?;
                valkey::create(self)?;
            }
            lab.ok(&["deploy", &self.path(WEB)])
        };
        let others = || {
            lab.machines.sites().iter().try_for_each(|site| lab.join(*site, Role::Balancer))?;
            self.internet.turn_name_servers_on(lab)?;
            self.internet.delegate(lab, settings.sites - usize::from(settings.home.is_some()))?;
            lab.ok(&["deploy", &self.path(Journal::NAME)])?;
            lab.ok(&["deploy", &self.path("shop/compose.yaml")])?;
            notes::deploy(self)
        };
        thread::scope(|scope| {
            let others = scope.spawn(others);
            with_database().and(others.join().expect("no panic"))
        })?;
        self.real_apps.iter().try_for_each(|apps| apps.deploy(lab))?;
        self.timeline.note(format_args!("all apps are deployed"));
        Ok(())
    }

    pub(super) fn until_settled(&self) -> Result<()> {
        if self.has_replicas() {
            until("a replica of the journal", 2 * PATIENCE, || self.observer.has_prediction())?;
        }
        // Without one, the loss of a single copy would be within the guarantees.
        for database in [Database::NAME, notes::DATABASE] {
            until(&format!("the first backup of {database}"), 2 * PATIENCE, || {
                ensure!(newest_snapshot(self, database)? > 0, "there is none");
                Ok(())
            })?;
        }
        check::until_healthy(self, PATIENCE * 2)
    }
}
