//! Carries connections to internal names, such as `shop-db.internal`.
//!
//! Each name is in the servo's `/etc/hosts` with a virtual address, and iptables redirects all ports of these addresses to a listener on
//! the Docker bridge. The source address of a connection identifies the servo, and its original destination the name. The agent opens a
//! tunnel to the agent of a servo behind that name, which connects to the container.

mod addresses;
mod carry;
mod dial;
mod gates;
mod listen;

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pontoon_kit::file;
use pontoon_model::{AppName, HostName, InternalTable, MemberUse, ServoId, wire};
use pontoon_proto::{Tunnel, TunnelPart};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

pub(crate) use addresses::AddressBlock;
pub(crate) use carry::InFlight;
pub(crate) use gates::Gates;

use crate::config::Config;
use crate::controllers::Controllers;
use crate::runtime::{Endpoint, Runtime};

/// For a container on this host, and for Docker to list the containers.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Internal {
    host: HostName,
    runtime: Arc<dyn Runtime>,
    controllers: Arc<Controllers>,
    table: watch::Sender<InternalTable>,
    /// Has the table for a start without controllers.
    file: PathBuf,
    in_flight: InFlight,
    pub(crate) gates: Gates,
    /// Limits the connections that each app opens.
    permits: Mutex<HashMap<AppName, Arc<Semaphore>>>,
    /// Agents that could not be reached directly, and when.
    unreachable: Mutex<HashMap<SocketAddr, Instant>>,
    /// Held while Docker is asked for the containers, so that many new connections cause one request.
    listing: tokio::sync::Mutex<()>,
}

impl Internal {
    pub(crate) fn new(
        config: &Config,
        runtime: Arc<dyn Runtime>,
        controllers: Arc<Controllers>,
        in_flight: InFlight,
    ) -> Self {
        let file = config.data_dir.join("internal");
        // If it is damaged, a controller sends it again.
        let table = std::fs::read(&file).ok().and_then(|bytes| wire::decode(&bytes).ok()).unwrap_or_default();
        Self {
            host: config.name.clone(),
            runtime,
            controllers,
            table: watch::Sender::new(table),
            file,
            in_flight,
            gates: Gates::default(),
            permits: Mutex::default(),
            unreachable: Mutex::default(),
            listing: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) fn set_table(&self, table: InternalTable) {
        self.table.send_replace(table);
    }

    pub(crate) async fn run(self: Arc<Self>, shutdown: CancellationToken) {
        shutdown.run_until_cancelled(async { tokio::join!(self.listen(), self.save_tables()) }).await;
    }

    async fn save_tables(&self) {
        let mut tables = self.table.subscribe();
        while tables.changed().await.is_ok() {
            let (path, bytes) = (self.file.clone(), wire::encode(&*tables.borrow_and_update()));
            let saving =
                tokio::task::spawn_blocking(move || file::replace(&path, &bytes.map_err(io::Error::other)?, 0o600));
            if let Ok(Err(error)) = saving.await {
                tracing::warn!(%error, "cannot save the internal names; after a restart they need a controller");
            }
        }
    }

    async fn endpoint(&self, is_wanted: impl Fn(&Endpoint) -> bool) -> io::Result<Endpoint> {
        let find = || self.runtime.endpoints().iter().find(|endpoint| is_wanted(endpoint)).cloned();
        if let Some(known) = find() {
            return Ok(known);
        }
        let listing = async {
            let _listing = self.listing.lock().await;
            if find().is_none() {
                self.runtime.list().await.map_err(io::Error::other)?;
            }
            find().ok_or_else(|| io::Error::other(format!("no such servo runs on host {}", self.host)))
        };
        timeout(LOCAL_TIMEOUT, listing).await?
    }

    /// Connects a tunnel from the host `from` to a servo of this host.
    pub(crate) async fn serve(
        self: Arc<Self>,
        from: HostName,
        servo: ServoId,
        port: u16,
        member: Option<MemberUse>,
        mut tunnel: Tunnel,
    ) {
        let serving = async {
            let endpoint = self.endpoint(|endpoint| endpoint.servo == servo).await?;
            let activity = self.in_flight.add(servo);
            admit(&self.table.borrow(), &from, &endpoint)?;
            // A released agent does not say what it connects for.
            let wanted = is_member(&self.table.borrow(), &endpoint).then(|| member.unwrap_or(MemberUse::Write));
            let closed = self.gates.pass(servo, wanted)?;
            let stream = timeout(LOCAL_TIMEOUT, TcpStream::connect((endpoint.ip, port))).await??;
            tunnel.sender.send(TunnelPart::Accepted).await?;
            tokio::select! {
                biased;
                error = closed => Err(error),
                result = carry::carry(stream, &mut tunnel, Some(&activity)) => result,
            }
        };
        let result = serving.await;
        tunnel.close(result).await;
    }
}

/// The caller's table may be older than this host's, or its host may not be entitled at all.
fn admit(table: &InternalTable, from: &HostName, to: &Endpoint) -> io::Result<()> {
    let routes = table.apps.get(&to.app).filter(|routes| routes.callers.contains(from));
    let routes =
        routes.ok_or_else(|| io::Error::other(format!("host {from} runs no app with a link to {}", to.app)))?;
    match routes.names.values().flatten().any(|target| target.servo == to.servo && target.rank.is_some()) {
        true => Ok(()),
        false => Err(io::Error::other(format!("servo {} takes no new connections", to.servo))),
    }
}

fn is_member(table: &InternalTable, to: &Endpoint) -> bool {
    let mut targets = table.apps.get(&to.app).into_iter().flat_map(|routes| routes.names.values().flatten());
    targets.any(|target| target.servo == to.servo && target.member.is_some())
}

#[cfg(test)]
mod tests {
    use pontoon_model::{InternalRoutes, InternalTarget};

    use super::*;

    #[test]
    fn only_hosts_of_linked_apps_reach_a_servo_and_only_while_it_is_ready() {
        let (linked, other): (HostName, HostName) = ("a".parse().unwrap(), "b".parse().unwrap());
        let to = Endpoint { servo: ServoId(1), app: "db".parse().unwrap(), ip: [127, 0, 0, 1].into(), names: vec![] };
        let table = |rank| {
            let target =
                InternalTarget { servo: to.servo, host: linked.clone(), agent: None, rank, port: None, member: None };
            let routes = InternalRoutes {
                names: [("server.internal".into(), vec![target])].into(),
                callers: [linked.clone()].into(),
            };
            InternalTable { apps: [(to.app.clone(), routes)].into() }
        };
        assert!(admit(&table(Some(0)), &linked, &to).is_ok());
        assert!(admit(&table(Some(0)), &other, &to).is_err());
        assert!(admit(&table(None), &linked, &to).is_err());
    }
}
