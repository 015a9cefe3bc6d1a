//! A Valkey service in the lab, with producers and with workers of Celery and BullMQ in each site.

mod producers;

use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Result, ensure};
use pontoon_api::apps::servos::Servo;
use pontoon_api::call;
use pontoon_api::states::ServoState;

use super::{Lab, Options, Replication, Site, images};
use crate::api::parsed;
use crate::cluster::{PATIENCE, output_of};
use crate::until;
pub use producers::{Producers, Way, span};

/// The folder of the app.
pub fn app() -> PathBuf {
    images::in_repository("testbed/src/lab/queue/app")
}

pub struct Queue {
    pub producers: Arc<Producers>,
    pub lab: Lab,
    ways: Vec<Way>,
}

impl Queue {
    /// The name of the service.
    pub const NAME: &str = "jobs";

    /// Starts a lab with a single server, and runs `test` once all producers are served. Prints the logs if that fails.
    pub fn run(options: Options, ways: &[Way], test: impl FnOnce(&Self) -> Result<()>) -> Result<()> {
        let sources = vec![images::in_repository("images/services/valkey"), app()];
        let lab = Lab::start(&Options { sources, ..options })?;
        let queue = Self { producers: Producers::start(ways), lab, ways: ways.into() };
        queue.deploy().and_then(|()| test(&queue)).inspect_err(|_| queue.lab.print_logs_with(Self::NAME))
    }

    fn deploy(&self) -> Result<()> {
        // The lab's machines reach no registry.
        let pack = r#"cp -r "$0" app; PATH=$("$1"); npm install --prefix . --omit optional bullmq@5 ioredis@5
            tar -cf app/bullmq.tar node_modules"#;
        let folder = tempfile::tempdir()?;
        let node = images::in_repository("hack/node.sh");
        output_of(Command::new("sh").args(["-ec", pack]).args([app(), node]).current_dir(&folder))?.ok()?;
        self.lab.ok(&["app", "create", "queue"])?;
        self.lab.ok(&["db", "create", "valkey", Self::NAME, "--attach", "queue"])?;
        self.lab.ok(&["deploy", &folder.path().join("app").to_string_lossy()])?;
        self.until_served(&Site::THREE)
    }

    /// Waits until each way works in `sites`, except the one that needs a standby.
    pub fn until_served(&self, sites: &[Site]) -> Result<()> {
        until(&format!("the producers in {sites:?} to be served"), 2 * PATIENCE, || {
            let servos: Vec<Servo> = self.lab.ask(call::list_servos(&parsed("queue")).linearizable())?;
            for servo in servos.iter().filter(|servo| servo.state == ServoState::Ready) {
                let (site, address) = self.lab.address_of(servo)?;
                self.producers.set_app(site, address);
            }
            let mut ways = self.ways.iter().filter(|way| **way != Way::Confirmed);
            ways.try_for_each(|way| sites.iter().try_for_each(|site| self.producers.write(*site, *way)))
        })
    }

    pub fn until_other_primary(&self, former: Site) -> Result<()> {
        until("another primary", PATIENCE, || {
            let replication = Replication::of(&self.lab, Self::NAME)?;
            ensure!(replication.serving && replication.primary()? != former, "{replication:?}");
            Ok(())
        })
    }

    /// Waits for a primary with its standby, and until all producers are served.
    pub fn until_healthy(&self) -> Result<Replication> {
        self.lab.until_hosts_up()?;
        Replication::until_healthy(&self.lab, Self::NAME)?;
        self.until_served(&Site::THREE)?;
        Replication::until_healthy(&self.lab, Self::NAME)
    }
}
