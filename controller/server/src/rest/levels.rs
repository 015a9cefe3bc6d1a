//! Requests that need a higher feature level: a new feature waits for it, and an [`EarlyRaise`] raises it.
//!
//! The handler of the latter marks its [`Key`], and prepares its commands on [`Cluster::state_for`]. Proposing them
//! does the rest.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use pontoon_api::machines::early_raise::{EarlyRaise, RAISED_HEADER};
use pontoon_core::{Entry, KeyedCommand, State, level};
use pontoon_model::MachineRole;
use pontoon_proto::ConnectedMachine;
use tokio::time::timeout;

use super::Cluster;
use super::error::{ApiError, ApiResult};
use super::extract::{Key, state_at};
use crate::peers::connected_all;

/// How long to wait for the feature level. A new cluster raises it within seconds.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(8);

/// For hosts to register again at a new level, which takes one commit, also on a busy machine.
const HOSTS_TIMEOUT: Duration = Duration::from_secs(8);

tokio::task_local! {
    /// The level to which the current request has raised the cluster.
    static RAISED: Cell<Option<u32>>;
}

/// Adds the header to the response of a handler that raises the level, also if it fails afterwards.
pub(super) async fn reporting_raise(handler: impl Future<Output = Response>) -> Response {
    let answering = async {
        let mut answer = handler.await;
        if let Some(level) = RAISED.with(Cell::get) {
            answer.headers_mut().insert(RAISED_HEADER, level.into());
        }
        answer
    };
    RAISED.scope(Cell::new(None), answering).await
}

impl Cluster {
    /// Waits a little for the feature level that `what`, a new feature, needs.
    pub(crate) async fn require_level(&self, level: u32, what: &str) -> ApiResult<()> {
        let mut feed = self.feed.clone();
        let rising = async {
            while feed.look(State::feature_level) < level {
                feed.changed().await;
            }
        };
        let refused = |_| ApiError::conflict(format!("{}. Nothing was changed", level::refusal(what, level)));
        // The level of a copy does not rise.
        timeout(if self.is_dry_run() { Duration::ZERO } else { LEVEL_TIMEOUT }, rising).await.map_err(refused)
    }

    /// The state to prepare and seal a request's commands on, at the level at which they will be applied.
    pub(crate) async fn state_for(&self, key: Key) -> ApiResult<Arc<State>> {
        let state = self.state_to_seal_by().await?;
        let Some(raise) = key.raise.filter(|raise| state.feature_level() < raise.needed_level()) else {
            return Ok(state);
        };
        if raise.applies_at(state.feature_level()) {
            return Ok(Arc::new(state.at_level(raise.needed_level())));
        }
        self.require_level(raise.needed_level(), raise.name()).await?;
        self.state_to_seal_by().await
    }

    /// Raises the level if `commands` would then be accepted, and if every machine can follow.
    pub(super) async fn raise_for(&self, raise: EarlyRaise, commands: &[KeyedCommand]) -> ApiResult<()> {
        let (state, level) = (self.newest_state().await?, raise.needed_level());
        if !raise.applies_at(state.feature_level()) {
            return Ok(());
        }
        let entry = Entry { time: self.feed.now(), commands: commands.to_vec() };
        for outcome in state.at_level(level).apply(state.index() + 1, &entry) {
            outcome?;
        }
        let machines = self.connected_machines().await;
        let outdated = machines.iter().filter(|machine| is_before_1_0(machine));
        let outdated = outdated.map(|machine| format!("{} {} (older than 1.0)", machine.role.label(), machine.name));
        let index = self.levels.raise_to(level, outdated.collect()).await?;
        tracing::warn!(level, command = raise.name(), "a command raised the feature level before --finalize");
        // A leader task has no response.
        let _ = RAISED.try_with(|raised| raised.set(Some(level)));
        state_at(&self.feed, index).await?;
        self.until_hosts_registered(&machines, level).await
    }

    /// The agents and balancers of all controllers that answer. Others cannot hold the level back: a restore is needed
    /// when a host is down, and a machine that returns gets its messages in the formats of its version.
    pub(crate) async fn connected_machines(&self) -> Vec<ConnectedMachine> {
        let of_others = connected_all(self.own, &self.peers.others()).await;
        of_others.into_iter().chain([self.connected.list()]).flat_map(|reply| reply.machines).collect()
    }

    /// Until then, the planner takes their agents for older ones. It is no error if one has left meanwhile.
    async fn until_hosts_registered(&self, machines: &[ConnectedMachine], level: u32) -> ApiResult<()> {
        let mut feed = self.feed.clone();
        let registering = async {
            while !feed.look(|state| unregistered(state, machines, level)).is_empty() {
                feed.changed().await;
            }
        };
        if timeout(HOSTS_TIMEOUT, registering).await.is_ok() {
            return Ok(());
        }
        let late = unregistered(&self.feed.snapshot(), &self.connected_machines().await, level);
        if late.is_empty() {
            return Ok(());
        }
        Err(ApiError::conflict(format!(
            "the feature level is {level} now, but these hosts have not registered for it within {} s: {}. Nothing \
             else was changed; check them with `pontoon status`, and run the command again",
            HOSTS_TIMEOUT.as_secs(),
            late.join(", ")
        )))
    }
}

/// The hosts among `machines` that the state does not know at this level.
fn unregistered(state: &State, machines: &[ConnectedMachine], level: u32) -> Vec<String> {
    let is_connected = |name: &str| machines.iter().any(|one| one.role == MachineRole::Agent && one.name == name);
    let late = state.hosts_that_belong().filter(|host| match level {
        ..5 => host.facts.architecture.is_none(),
        5 => !host.has_level_5(),
        _ => !host.has_level_6(),
    });
    late.map(|host| host.name.to_string()).filter(|name| is_connected(name)).collect()
}

/// Those versions all call themselves 0.1.0, or name none.
fn is_before_1_0(machine: &ConnectedMachine) -> bool {
    machine.version.as_ref().is_none_or(|version| version.starts_with("0."))
}
