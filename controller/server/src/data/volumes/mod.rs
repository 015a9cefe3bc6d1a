//! Snapshots, WAL archives, moves, restores and failovers. The leader streams all data from one host to another, or to the backup target: hosts need
//! not reach each other, and never get the credentials of the target.

pub(crate) mod adoption;
mod archive;
mod attempt;
mod chunks;
pub(crate) mod describe;
mod failover;
pub(crate) mod files;
pub(crate) mod handlers;
mod in_sync;
pub(crate) mod losses;
pub(crate) mod older;
pub(crate) mod owner;
pub(crate) mod problems;
mod recovery;
pub(crate) mod replica;
mod repository;
mod streams;
mod task;
mod update;
mod upgrade;

use std::io;
use std::time::Duration;

use pontoon_consensus::{Peers, Proposer, Reads, StateFeed};
use pontoon_core::command::TaskStep;
use pontoon_core::data::volumes;
use pontoon_core::{Command, Reply, State};
use pontoon_model::{AppName, ControllerId, Servo, VolumeTask, VolumesRow};
use tokio::time::{sleep, timeout};

use crate::rest::Api;
use crate::sealing::SealingKeys;
use crate::sessions::usage::{UsageReports, volume_size};
use crate::sessions::{Terminals, Tunnels};
use archive::OwnSeries;
use attempt::Attempt;

/// Attempts if connections break, and the pause between them: enough for an agent to restart, or to find another controller.
const ATTEMPTS: u32 = 3;
const RETRY: Duration = Duration::from_secs(4);
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest error that is stored, in bytes.
const MAX_ERROR: usize = 1000;

#[derive(Clone)]
pub(crate) struct Copier {
    pub(crate) own: ControllerId,
    pub(crate) feed: StateFeed,
    pub(crate) proposer: Proposer,
    pub(crate) reads: Reads,
    pub(crate) peers: Peers,
    pub(crate) sealing: SealingKeys,
    pub(crate) usage: UsageReports,
    pub(crate) terminals: Terminals,
    pub(crate) tunnels: Tunnels,
    pub(crate) own_series: OwnSeries,
}

impl Copier {
    pub(crate) fn of(api: &Api) -> Self {
        Self {
            own: api.consensus.id(),
            peers: api.consensus.peers(),
            reads: api.consensus.reads().clone(),
            feed: api.cluster.feed.clone(),
            proposer: api.cluster.proposer.clone(),
            sealing: api.cluster.sealing.clone(),
            usage: api.usage.clone(),
            terminals: api.terminals.clone(),
            tunnels: api.tunnels.clone(),
            own_series: Default::default(),
        }
    }

    /// Works on a task from its beginning, and records how it ended.
    pub(crate) async fn run(self, app: AppName, task: VolumeTask) {
        tracing::info!(%app, "{}", task.action);
        let mut attempt = Attempt { copier: &self, app: &app, number: task.attempt };
        for left in (0..ATTEMPTS).rev() {
            // A tunnel to a lost host may take long to fail.
            let ended = tokio::select! {
                ended = attempt.run(&task.action) => ended,
                host = self.until(|state| volumes::missing_host(state, &app).cloned()) => {
                    Err(io::Error::other(format!("{host} is lost")))
                }
            };
            let Err(error) = ended else { return };
            tracing::warn!(%app, %error, "{} failed", task.action);
            if left == 0 || error.kind() != io::ErrorKind::ConnectionAborted {
                // If this fails, too, the task was cancelled or will start over.
                let _ = attempt.step(TaskStep::Fail(shortened(&error))).await;
                return;
            }
            sleep(RETRY).await;
        }
    }

    /// The state with everything that has been committed, also by another leader.
    async fn newest_state(&self) -> io::Result<std::sync::Arc<State>> {
        let index =
            self.reads.index().await.map_err(|error| io::Error::new(io::ErrorKind::ConnectionAborted, error))?;
        Ok(timeout(APPLY_TIMEOUT, self.feed.at(index)).await?)
    }

    /// Waits for a state in which `check` finds something.
    async fn until<T>(&self, check: impl Fn(&State) -> Option<T>) -> T {
        let mut feed = self.feed.clone();
        let mut state = feed.snapshot();
        loop {
            if let Some(found) = check(&state) {
                return found;
            }
            state = feed.changed().await;
        }
    }

    /// The bytes in all volumes, as far as their host has reported them.
    async fn size_of(&self, row: &VolumesRow) -> u64 {
        let usage = self.usage.of_all(self.own, &self.peers).await;
        row.volumes.keys().filter_map(|name| volume_size(&usage, row, name)).map(|size| size.0).sum()
    }

    /// Returns what the command has printed. The inner error says how it has failed.
    pub(super) async fn run_in(
        &self,
        servo: &Servo,
        command: &str,
        limit: Duration,
    ) -> io::Result<Result<String, String>> {
        let lost = |why| io::Error::new(io::ErrorKind::ConnectionAborted, why);
        let printed = self.terminals.run(servo, command, limit).await.map_err(lost)?;
        Ok(match printed.code {
            0 => Ok(String::from_utf8_lossy(&printed.output).trim().to_owned()),
            _ => Err(printed.failure()),
        })
    }

    /// Proposes a command, and waits until this controller has applied it. Returns the reply and the index.
    pub(crate) async fn commit(&self, command: impl Into<Command>) -> io::Result<(Reply, u64)> {
        let (reply, index) = self.proposer.propose(command.into()).await.map_err(io::Error::other)?;
        timeout(APPLY_TIMEOUT, self.feed.at(index)).await?;
        Ok((reply, index))
    }
}

fn shortened(error: &io::Error) -> String {
    let text = error.to_string();
    text[..text.floor_char_boundary(MAX_ERROR)].to_owned()
}
