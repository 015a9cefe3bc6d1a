//! Notices disks that have gone back in time, before they replace something newer (docs/decisions/0060).

mod folders;
mod places;
pub(crate) mod problems;

use std::io;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use pontoon_core::State;
use pontoon_core::data::older_volumes::Holder;
use pontoon_model::{HostName, HostState, Incarnation, wire};
use pontoon_proto::Transfer;
use pontoon_proto::volumes::FoundSerial;
use tokio::time::{sleep, timeout};

use super::replica::keep_running;
use super::{Copier, RETRY};

/// The host syncs a folder, which waits for a busy disk.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);

/// What is checked once for each start of an agent, and again when its host has been silent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Check {
    /// Servos wait for this.
    Folders(Holder),
    Copies(HostName),
}

pub(super) async fn check_returning_hosts(copier: &Copier) {
    keep_running(copier, due_checks, |copier, (check, _)| async move {
        let checked = match &check {
            Check::Folders(holder) => copier.check_folders(holder).await,
            Check::Copies(host) => copier.check_copies_on(host).await,
        };
        let Err(error) = checked else { return std::future::pending().await };
        tracing::debug!(?check, %error, "the check of a host has not passed; retrying");
        sleep(RETRY).await;
    })
    .await;
}

fn due_checks(state: &State) -> Vec<(Check, Incarnation)> {
    let start_of = |name: &HostName| {
        let host = state.host(name)?;
        (host.state == HostState::Up && host.facts.privileged).then_some(host.incarnation)
    };
    let mut due = Vec::new();
    for row in state.volumes().filter(|row| state.older_volumes(&row.app).is_none()) {
        for holder in Holder::all(state, &row.app) {
            due.extend(start_of(&holder.host).map(|start| (Check::Folders(holder), start)));
        }
    }
    // Spares a large cluster without volumes a tunnel to each host.
    if state.volumes().next().is_some() {
        due.extend(state.hosts().filter_map(|host| Some((Check::Copies(host.name.clone()), start_of(&host.name)?))));
    }
    due
}

impl Copier {
    /// All that a host sends in answer.
    pub(super) async fn ask_host(&self, host: &HostName, transfer: Transfer) -> io::Result<Vec<u8>> {
        let answer = self.tunnels.open(host, transfer).await?.into_bytes();
        timeout(ANSWER_TIMEOUT, answer.map_ok(Vec::from).try_concat()).await?
    }

    async fn ask_serial(&self, host: &HostName, transfer: Transfer) -> io::Result<FoundSerial> {
        wire::decode(&self.ask_host(host, transfer).await?).map_err(io::Error::other)
    }
}
