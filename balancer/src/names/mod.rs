//! The authoritative name server of the base domain (docs/decisions/0057). It needs no controller: [`health`] says which addresses
//! the [`answer`]s have, [`sockets`] carries them, and [`limit`] keeps them from being sent to a forged address in numbers.

pub(crate) mod answer;
mod health;
mod limit;
mod sockets;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pontoon_model::{BalancerName, Zone};
use pontoon_proto::PortReport;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::config::Config;
use crate::readiness::Readiness;
use crate::sources;
use crate::table::Table;
use answer::{Records, Transport};
use health::Health;
use sockets::Sockets;

/// Between two rounds of probes.
const INTERVAL: Duration = Duration::from_secs(2);

pub(crate) struct NameServer {
    name: BalancerName,
    /// Of the HTTP port.
    listen: IpAddr,
    table: Arc<Table>,
    readiness: Arc<Readiness>,
    report: watch::Sender<Option<PortReport>>,
}

/// What all sockets share.
struct Responder {
    records: ArcSwap<Records>,
    table: Arc<Table>,
}

impl Responder {
    fn respond(&self, query: &[u8], transport: Transport, response: &mut Vec<u8>) -> Option<()> {
        self.records.load().respond(query, self.table.secrets().challenges(), transport, response)
    }
}

impl NameServer {
    /// Also returns whether it listens, for the controllers.
    pub(crate) fn new(
        config: &Config,
        table: Arc<Table>,
        readiness: Arc<Readiness>,
    ) -> (Self, watch::Receiver<Option<PortReport>>) {
        let (report, reported) = watch::channel(None);
        (Self { name: config.name.clone(), listen: config.listen.ip(), table, readiness, report }, reported)
    }

    /// Opens its port only while there is a zone. Never returns.
    pub(crate) async fn run(self) {
        let mut zone = self.table.watch_zone();
        while zone.wait_for(Option::is_some).await.is_ok() {
            self.serve(&zone).await;
            self.report.send_replace(None);
        }
    }

    async fn serve(&self, zone: &watch::Receiver<Option<Arc<Zone>>>) {
        let responder = Arc::new(Responder { records: ArcSwap::default(), table: self.table.clone() });
        let (mut health, mut sockets) = (Health::default(), Sockets::new(responder.clone(), Zone::PORT));
        while let Some(zone) = { zone.borrow().clone() } {
            health.probe(&zone, &self.name, &self.table.secrets().probes.load_full()).await;
            let healthy = health.addresses(&zone, &self.name, self.readiness.check(None).is_ok());
            responder.records.store(Records::new(&zone, &healthy).into());
            let published = zone.balancers.get(&self.name).map(|own| own.addresses.clone()).unwrap_or_default();
            let problem = sockets.listen_on(&self.addresses(), &published);
            let before = self.report.send_replace(Some(PortReport { port: Zone::PORT, problem: problem.clone() }));
            if let Some(problem) = problem.filter(|_| before.is_none_or(|before| before.problem.is_none())) {
                tracing::warn!("this balancer answers no DNS queries: {problem}");
            }
            sleep(INTERVAL).await;
        }
    }

    /// Each address by itself, since systemd-resolved has the port on loopback. An answer then also comes from the address that was asked.
    fn addresses(&self) -> Vec<IpAddr> {
        match self.listen.is_unspecified() {
            true => sources::own().into_iter().filter(sources::is_source).collect(),
            false => vec![self.listen],
        }
    }
}
