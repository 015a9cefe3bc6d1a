//! Proposes the changes that requests ask for, and answers them.

use std::time::Duration;

use axum::response::{IntoResponse, Response};
use pontoon_api::Changed;
use pontoon_core::command::{ActAs, IfUnchanged};
use pontoon_core::{Command, KeyedCommand, Outcome, Reply, State};
use serde::Serialize;

use super::Cluster;
use super::error::{ApiError, ApiResult};
use super::extract::{Json, Key, state_at};
use super::index_header::{INDEX_HEADER, index_value};

/// The response to a change, with its log index in a header.
pub(crate) struct Applied<T> {
    pub(crate) index: u64,
    pub(crate) body: T,
}

impl<T: Serialize> IntoResponse for Applied<T> {
    fn into_response(self) -> Response {
        let mut response = Json(self.body).into_response();
        response.headers_mut().insert(INDEX_HEADER, index_value(self.index));
        response
    }
}

impl Cluster {
    /// A state with every change that was acknowledged before this call, by any controller.
    pub(crate) async fn newest_state(&self) -> ApiResult<std::sync::Arc<State>> {
        state_at(&self.feed, self.read_index().await?).await
    }

    /// Proposes a command and waits until it is applied by some controller. A rejection becomes an error.
    pub(crate) async fn propose(&self, key: Key, command: impl Into<Command>) -> ApiResult<(Reply, u64)> {
        let (mut outcomes, index) = self.propose_all(key, vec![command.into()]).await?;
        let outcome =
            outcomes.pop().ok_or_else(|| ApiError::unavailable("the command returned no result; try again"))?;
        Ok((outcome?, index))
    }

    /// Proposes commands in one log entry. Each is applied or rejected on its own.
    pub(crate) async fn propose_all(&self, key: Key, commands: Vec<Command>) -> ApiResult<(Vec<Outcome>, u64)> {
        let stamp = |(n, command)| {
            let key = key.of_item(n).unwrap_or_else(|| self.proposer.fresh_key());
            KeyedCommand { key, command }
        };
        let condition = key.revision.map(|revision| IfUnchanged { revision }.into());
        let sender = key.sender.map(|token| ActAs { token, commands: commands.len() }.into());
        let prefix = condition.into_iter().chain(sender);
        let mut stamped =
            Vec::from_iter(prefix.map(|command| KeyedCommand { key: self.proposer.fresh_key(), command }));
        let added = stamped.len();
        stamped.extend((0..).zip(commands).map(stamp));
        if let Some(copy) = &self.copy {
            let (mut outcomes, index) = copy.apply(stamped, self.feed.now());
            return Ok((outcomes.split_off(added), index));
        }
        let (mut outcomes, index) = self.proposer.propose_stamped(stamped).await?;
        outcomes.drain(..added);
        Ok((outcomes, index))
    }

    /// Waits until `find` finds something in the state, for at most `limit`.
    pub(crate) async fn until<T>(&self, limit: Duration, find: impl Fn(&State) -> Option<T>) -> Option<T> {
        /// The state may change thousands of times a second.
        const PAUSE: Duration = Duration::from_millis(100);
        let mut feed = self.feed.clone();
        let finding = async {
            loop {
                if let Some(found) = find(&feed.snapshot()) {
                    return found;
                }
                tokio::join!(feed.changed(), tokio::time::sleep(PAUSE));
            }
        };
        tokio::time::timeout(limit, finding).await.ok()
    }

    /// Proposes a command; the response is [`Changed`].
    pub(crate) async fn change(&self, key: Key, command: impl Into<Command>) -> ApiResult<Applied<Changed>> {
        Ok(self.propose(key, command).await?.into())
    }
}

impl From<(Reply, u64)> for Applied<Changed> {
    fn from((reply, index): (Reply, u64)) -> Self {
        let mut body = Changed { index, ..Changed::default() };
        match reply {
            Reply::Release { number, deployment } => (body.release, body.deployment) = (Some(number), Some(deployment)),
            Reply::Deployment(deployment) => body.deployment = Some(deployment),
            Reply::Operation(operation) => body.operation = Some(operation),
            Reply::Done | Reply::Build(_) | Reply::Servo(_) | Reply::Planned { .. } => {}
        }
        Self { index, body }
    }
}
