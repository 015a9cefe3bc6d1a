//! The lease without which the servos of an app with automatic failover do not run (docs/decisions/0040).
//!
//! The leader and the replica's agent both grant it, so that either is enough. It counts from before it was asked for, and so ends no later
//! than its grantor assumes.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use pontoon_kit::file;
use pontoon_model::{AppName, HostName, Replica};
use pontoon_proto::volumes::{Folders, Grantor};
use pontoon_proto::{Purpose, Tunnel, TunnelPart, TunnelRequest};
use tokio::time::{sleep, timeout};

use super::Volumes;
use super::update::Receiver;
use crate::runtime::FoundState;
use crate::runtime::lease::{self, BootTime};
use crate::traffic::internal::Internal;

/// Between two renewals. The agent may be down for the rest of the lease.
const RENEWAL: Duration = Duration::from_secs(2);
/// For the replica's answer, so that one lost attempt does not use up the lease.
const ASK_TIMEOUT: Duration = Duration::from_secs(4);

impl Volumes {
    fn grantor_file(&self, app: &AppName) -> PathBuf {
        self.root.join(app.as_str()).join("_grantor")
    }

    /// `None` before the first update of a replica.
    fn grantor(&self, app: &AppName) -> io::Result<Option<Grantor>> {
        let path = self.grantor_file(app);
        match std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io::Error::other(format!("cannot read {}: {error}", path.display()))),
            Ok(grantor) => Ok(Some(grantor)),
        }
    }

    pub(super) fn set_grantor(&self, app: &AppName, grantor: &Grantor) -> io::Result<()> {
        match self.grantor(app) {
            Ok(known) if known.as_ref() == Some(grantor) => return Ok(()),
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(%app, %error, "the replica could not renew the lease of an app; repairing that")
            }
        }
        file::replace(&self.grantor_file(app), &serde_json::to_vec(grantor)?, 0o600)
    }

    fn extend(&self, app: &AppName, asked: BootTime) -> io::Result<()> {
        lease::extend(&self.runtime.leases()?, app, asked.plus(Replica::LEASE))
    }

    /// Renews the lease of an app for as long as the leader at the other end answers.
    pub(crate) async fn renew_with_leader(&self, app: &AppName, mut tunnel: Tunnel) {
        let renewing = async {
            tunnel.sender.send(TunnelPart::Accepted).await?;
            loop {
                let asked = BootTime::now();
                tunnel.sender.send(TunnelPart::Data(Bytes::new())).await?;
                if timeout(Replica::LEASE, tunnel.receiver.data()).await??.is_none() {
                    return Ok(());
                }
                self.extend(app, asked)?;
                sleep(RENEWAL).await;
            }
        };
        let ended = self.shutdown.run_until_cancelled(renewing).await;
        tunnel.close(ended.unwrap_or(Ok(()))).await;
    }

    /// Answers the host whose volumes have their replica here.
    pub(crate) async fn grant_lease(self, host: HostName, folders: Folders, tunnel: Tunnel) {
        let checking = pontoon_kit::spawn_blocking(move || Receiver::grants_lease(&self.paths(&folders)?, &host));
        let granted = match checking.await {
            Ok(Ok(true)) => tunnel.sender.send(TunnelPart::Accepted).await,
            _ => Err(io::Error::other("this host is no longer the replica")),
        };
        tunnel.close(granted).await;
    }

    /// Renews the leases of all running apps with their replicas, which needs no controller.
    pub(crate) async fn renew_with_replicas(self, internal: Arc<Internal>) {
        let renewing = async {
            let mut running = BTreeSet::new();
            loop {
                let mut leased = self.runtime.leases().map(|folder| lease::apps(&folder)).unwrap_or_default();
                if !leased.is_empty()
                    && let Ok(Ok(found)) = timeout(RENEWAL, self.runtime.list()).await
                {
                    let found = found.into_iter().filter(|found| found.state == FoundState::Running);
                    running = found.filter_map(|found| Some(found.origin?.data_owner)).collect();
                }
                leased.retain(|app| running.contains(app));
                let renewals = leased.iter().map(async |app| {
                    if let Err(error) = self.ask_replica(app, &internal).await {
                        tracing::debug!(%app, %error, "its replica has not renewed the lease of an app");
                    }
                });
                tokio::join!(join_all(renewals), sleep(RENEWAL));
            }
        };
        self.shutdown.run_until_cancelled(renewing).await;
    }

    async fn ask_replica(&self, app: &AppName, internal: &Internal) -> io::Result<()> {
        // First, so that a grantor that is replaced meanwhile cannot extend it beyond what it could before.
        let asked = BootTime::now();
        let Some(Grantor { host, agent, folders }) = self.grantor(app)? else { return Ok(()) };
        let purpose = Purpose::AskLease { from: self.host.clone(), folders };
        let request = TunnelPart::Request(TunnelRequest { host: host.clone(), purpose });
        timeout(ASK_TIMEOUT, async { internal.direct(&host, agent, request).await?.accepted().await }).await??;
        self.extend(app, asked)
    }
}
