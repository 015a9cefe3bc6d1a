//! Which versions may make requests, and which requests need a higher feature level.

use std::time::Duration;

use http::HeaderMap;
use http::header::USER_AGENT;
use pontoon_core::{State, level};
use pontoon_model::version;
use pontoon_proto::ConnectedMachine;
use tokio::time::timeout;

use super::Cluster;
use super::error::{ApiError, ApiResult};

/// How long to wait for the feature level. A new cluster raises it within seconds.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(8);

/// This is where older clients are refused. Other programs name no version of ours.
pub(super) fn check_client(headers: &HeaderMap) -> ApiResult<()> {
    let client = headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok()?.strip_prefix("pontoon/"));
    match client.filter(|client| version::is_before_previous(client)) {
        None => Ok(()),
        Some(client) => Err(ApiError::invalid(format!(
            "this client is Pontoon {client}, and the cluster needs {} or later; install the client of {}",
            version::PREVIOUS,
            version::VERSION
        ))),
    }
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

    /// The agents and balancers of all controllers that answer.
    pub(crate) async fn connected_machines(&self) -> Vec<ConnectedMachine> {
        self.connected.in_cluster(self.own, &self.peers).await
    }
}
