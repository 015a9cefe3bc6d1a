//! Seals secret values before they are proposed.

use std::sync::Arc;
use std::time::Duration;

use pontoon_core::{Command, Reply, State};
use tokio::time::timeout;

use super::Cluster;
use super::error::{ApiError, ApiResult};
use super::extract::{Key, state_at};
use crate::sealing::SealError;

/// How long to wait for a new cluster's first sealing key. It takes a second or two: an election, the feature level,
/// and a round trip to all controllers.
const FIRST_KEY_TIMEOUT: Duration = Duration::from_secs(5);

/// Number of tries if the sealing key is replaced at the same time.
const TRIES: usize = 3;

impl Cluster {
    /// Proposes the command that `make` builds from a state, whose newest key its values must be sealed with.
    pub(crate) async fn propose_sealed<C: Into<Command>>(
        &self,
        key: Key,
        make: impl Fn(&State) -> ApiResult<C>,
    ) -> ApiResult<(Reply, u64)> {
        let mut tries = 0;
        loop {
            tries += 1;
            let state = self.state_to_seal_by().await?;
            match self.propose(key, make(&state)?).await {
                // The key was replaced meanwhile. Not tried again with an idempotency key, which would get the same
                // answer.
                Err(error) if error.is_conflict() && !key.is_given() && tries < TRIES => {}
                proposed => return proposed,
            }
        }
    }

    /// A state with every change that was acknowledged before, and with the key to seal with.
    pub(crate) async fn state_to_seal_by(&self) -> ApiResult<Arc<State>> {
        let index = self.read_index().await?;
        let state = state_at(&self.feed, index).await?;
        if state.trust().sealing_key().is_some() {
            return Ok(state);
        }
        let mut trust = self.feed.trust();
        let has_key = timeout(FIRST_KEY_TIMEOUT, trust.wait_for(|trust| trust.sealing_key().is_some())).await;
        let state = self.feed.snapshot();
        match has_key {
            Ok(Ok(_)) => Ok(state),
            Ok(Err(_)) | Err(_) => Err(ApiError::unavailable(
                "the cluster has no sealing key yet, which a majority of the controllers must store; see the leader's log for the reason. \
                 Nothing was changed",
            )),
        }
    }
}

impl From<SealError> for ApiError {
    fn from(error: SealError) -> Self {
        match error {
            SealError::Missing { .. } => Self::unavailable(error.to_string()),
            SealError::Damaged { .. } => {
                tracing::error!("{error}");
                Self::new(pontoon_api::ErrorCode::Internal, error.to_string())
            }
            SealError::Record { .. } | SealError::File { .. } | SealError::Exposed { .. } => Self::internal(&error),
        }
    }
}
